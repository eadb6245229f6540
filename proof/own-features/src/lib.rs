//! Turns on the same features of Klamm's own crates for every test build.
