"""What all tests with real systems share: the launcher of processes, the way to wait, and the servers."""
