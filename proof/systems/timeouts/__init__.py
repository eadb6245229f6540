"""How long clients pause when a broker freezes, with their default timeouts and with those of the manual.

Each program in `clients` takes the bootstrap servers, a group id, and `default` or `tuned`. It writes ten records a
second to the topic `written`. It also reads the topic `read` in that group, and commits synchronously after each poll.
It prints a line for each event: `write`, `read`, `commit`, `write-failed ERROR` or `commit-failed ERROR`.
"""
