//! Decides whether and how often drivers check the invariants of their machines.
//!
//! A driver keeps a [`Checker`] beside each machine, and calls it after the machine's steps. The
//! process's [`Mode`] says what happens then. It is [`Mode::Off`] in every build of a user, and
//! [`Mode::Abort`] in the debug builds of this workspace, which have the feature `own-tests`.
//!
//! The feature alone cannot decide, because `cargo run` and the tests share one binary. So a program
//! can choose another mode with [`set_mode`].

use std::cell::Cell;
use std::io::Write;
use std::sync::Once;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

/// How many entries a check may visit for each step, on average. A smaller machine is checked
/// after every step.
pub const ENTRIES_PER_STEP: usize = 64;

/// Whether invariants are checked, and what a violation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nothing is checked.
    Off,
    /// A violation aborts the process. A runtime would swallow the panic of a task, and a test could
    /// pass without that task.
    Abort,
    /// A violation panics. This is for a program that notices every panic, as the simulation does.
    Panic,
}

const FIRST_MODE: Mode = if cfg!(all(feature = "own-tests", debug_assertions)) {
    Mode::Abort
} else {
    Mode::Off
};

static MODE: AtomicU8 = AtomicU8::new(FIRST_MODE as u8);

thread_local! {
    /// Whether a panic on this thread aborts the process.
    static IS_PANIC_FATAL: Cell<bool> = const { Cell::new(false) };
}

/// Returns the mode of this process.
#[inline]
pub fn mode() -> Mode {
    match MODE.load(Ordering::Relaxed) {
        0 => Mode::Off,
        1 => Mode::Abort,
        _ => Mode::Panic,
    }
}

/// Sets the mode of this process. Call it before the first node or client starts.
pub fn set_mode(mode: Mode) {
    MODE.store(mode as u8, Ordering::Relaxed);
}

/// In [`Mode::Abort`], has every later panic on this thread abort the process. Threads that run
/// drivers call it, so that an assertion or an overflow in a task counts like a violation.
pub fn watch_this_thread() {
    if mode() == Mode::Abort {
        install_hook();
        IS_PANIC_FATAL.set(true);
    }
}

/// Paces the checks of one machine.
///
/// A check visits the whole state, so checking a large machine after every step would take quadratic
/// time. The pace depends only on sizes and steps, so a simulated run repeats.
#[derive(Debug, Default)]
pub struct Checker {
    steps_to_skip: AtomicUsize,
}

impl Checker {
    /// Runs `check` if it is due. `check` panics at a violation, and otherwise returns about how many
    /// entries it has visited.
    #[inline]
    pub fn after_step(&self, check: impl FnOnce() -> usize) {
        if mode() != Mode::Off && self.is_due() {
            self.run(check);
        }
    }

    fn is_due(&self) -> bool {
        self.steps_to_skip
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |steps| {
                steps.checked_sub(1)
            })
            .is_err()
    }

    #[cold]
    fn run(&self, check: impl FnOnce() -> usize) {
        // A client's driver runs on its caller's thread, whose other panics must stay ordinary.
        let was_fatal = IS_PANIC_FATAL.get();
        watch_this_thread();
        let entries = check();
        IS_PANIC_FATAL.set(was_fatal);

        self.steps_to_skip
            .store(entries / ENTRIES_PER_STEP, Ordering::Relaxed);
    }
}

fn install_hook() {
    static INSTALLED: Once = Once::new();

    // The hook cannot be replaced while a thread unwinds, and a destructor may take a step.
    if std::thread::panicking() {
        return;
    }

    INSTALLED.call_once(|| {
        let earlier_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if !IS_PANIC_FATAL.get() {
                return earlier_hook(panic);
            }

            // The test runner captures `eprintln!`, and would lose the text in the abort.
            let thread = std::thread::current();
            let name = thread.name().unwrap_or("without a name");
            let _ = writeln!(
                std::io::stderr(),
                "an invariant is broken, so the process aborts: thread {name} {panic}"
            );
            std::process::abort();
        }));
    });
}
