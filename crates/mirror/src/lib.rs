//! Replication between clusters: MirrorMaker 2, and exact mirrors.
