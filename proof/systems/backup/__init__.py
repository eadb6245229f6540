"""Backups and restores of real clusters."""
