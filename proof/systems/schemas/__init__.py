"""Schemas and their values, judged by other libraries."""
