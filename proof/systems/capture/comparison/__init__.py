"""The tables, workloads, settings and comparison of `compare.py`."""
