//! Turns on the same features of other crates for every test build.
