"""Nodes and commands of the last release beside those of this code. KLAMM_EARLIER names its binary."""
