//! Keeps a panic of the second reader from counting as a finding.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `read`. `None` if it panics.
pub(super) fn contained<T>(read: impl FnOnce() -> T) -> Option<T> {
    // libFuzzer's hook aborts the process before a panic can be caught. It is set before the first input, and stays in
    // force for all other panics.
    static WRAP_HOOK: Once = Once::new();
    WRAP_HOOK.call_once(|| {
        let hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_CONTAINED.get() {
                hook(panic);
            }
        }));
    });

    IS_CONTAINED.set(true);
    let result = panic::catch_unwind(AssertUnwindSafe(read));
    IS_CONTAINED.set(false);
    result.ok()
}
