//! Plans for generated clusters, and for a few that are written out.

mod clusters;
mod drains;
mod examples;
mod properties;
