//! A schema registry with Confluent's REST API, and serdes that use it.
