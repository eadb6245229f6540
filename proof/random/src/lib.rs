//! The seeded generator of every test and proof.
