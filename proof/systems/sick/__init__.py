"""Nodes with full, slow or frozen disks, and nodes that are cut off."""
