//! The API for authors of Klamm connectors.
