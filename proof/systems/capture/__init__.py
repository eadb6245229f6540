"""Change capture from PostgreSQL, MySQL, MariaDB and MongoDB."""
