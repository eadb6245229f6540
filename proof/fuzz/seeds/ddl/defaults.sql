CREATE TABLE n (a decimal(20,6) DEFAULT -1.5, b bit(11) DEFAULT b'101', c float(7,3) DEFAULT 1e2, d bigint unsigned DEFAULT '18446744073709551615', e boolean DEFAULT TRUE, y year DEFAULT 2155)
CREATE TABLE t (a date DEFAULT '2024-02-29', b time(6) DEFAULT '-838:59:58.000001', c datetime(3) DEFAULT '1000-01-01 00:00:00.999', d timestamp(6) DEFAULT CURRENT_TIMESTAMP(6) ON UPDATE NOW(6))
CREATE TABLE s (a binary(4) DEFAULT x'00ff', b set('p','q') DEFAULT 'p,q', c char(3) CHARSET gbk DEFAULT _gbk'a\n', d json, e int AS (1 + 2) STORED, f point SRID 4326)
