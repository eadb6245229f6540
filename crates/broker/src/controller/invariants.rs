//! Checks the invariants of the quorum, the metadata log, the controller and the image.

use klamm_invariants::Checker;

use super::driver::Driver;
use super::offload::entry_count;

/// Each machine has its own pace, so that a large image does not thin out the quorum's checks.
#[derive(Default)]
pub(super) struct Checkers {
    quorum: Checker,
    controller: Checker,
    image: Checker,
}

impl Driver {
    /// Checks the quorum and its log. The quorum's outputs must have been carried out.
    pub(super) fn check_quorum(&self) {
        self.checkers.quorum.after_step(|| {
            let log = self.parts.log.log();
            self.parts.quorum.check_invariants();
            log.check_invariants();
            log.entry_count()
        });
    }

    /// Checks the active controller, if this node has it.
    pub(super) fn check_controller(&self) {
        let Some(controller) = self.controller.ready() else {
            return;
        };
        self.checkers.controller.after_step(|| {
            controller.check_invariants();
            entry_count(controller.image())
        });
    }

    /// Checks the image of the committed records.
    pub(super) fn check_image(&self) {
        self.checkers.image.after_step(|| {
            let image = self.loader.image();
            image.check_invariants();
            entry_count(image)
        });
    }
}
