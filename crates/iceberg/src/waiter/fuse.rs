//! A simulated crash for tests.

use std::sync::{Arc, Mutex};

use klamm_connect_api::Error;

/// Fails every step after a number of them, as if the process had died. By default it never does.
#[derive(Clone, Default)]
pub(crate) struct Fuse(Arc<Mutex<Option<u64>>>);

impl Fuse {
    pub(crate) fn after(steps: u64) -> Self {
        Self(Arc::new(Mutex::new(Some(steps))))
    }

    pub(crate) fn step(&self) -> Result<(), Error> {
        if let Some(left) = &mut *self.0.lock().unwrap() {
            *left = left
                .checked_sub(1)
                .ok_or_else(|| Error::new("the process has crashed"))?;
        }
        Ok(())
    }

    pub(crate) fn is_blown(&self) -> bool {
        *self.0.lock().unwrap() == Some(0)
    }
}
