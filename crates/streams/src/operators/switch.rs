//! A choice of an operator that the DSL makes after the operator was added.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A choice that later calls can still change; tasks read it when they are made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Switch(Arc<AtomicBool>);

impl Switch {
    pub(crate) fn on() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }

    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
