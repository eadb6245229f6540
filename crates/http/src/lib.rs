//! Klamm's one HTTP server and client, and Prometheus' text format.
