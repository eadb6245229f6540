//! The plug-ins that every worker has.

use crate::{Plugins, converters, file_stream, predicates, transforms};

impl Plugins {
    /// Returns the plug-ins that come with Connect itself.
    pub fn built_in() -> Self {
        Self::none()
            .with_all(converters::plugins())
            .with_all(transforms::plugins())
            .with_all(predicates::plugins())
            .with_all(file_stream::plugins())
    }
}
