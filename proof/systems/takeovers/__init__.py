"""Klamm takes over from Kafka Connect and MirrorMaker 2, and hands back."""
