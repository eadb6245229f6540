//! Connectors for files, databases, object stores, HTTP and search indexes.
