//! Keeps the developer's environment variables and disk from affecting a test.
//!
//! `scripts/test-isolation` runs the tests under the conditions that this module guards against.

use std::env;
use std::ffi::OsStr;
use std::process::Command;

/// Settings for a node on the real disk, which may be nearly full or slowed down by other work.
pub const ANY_DISK: [&str; 2] = ["klamm.disk.free.bytes.min=0", "klamm.disk.timeout.ms=0"];

/// The only variables that a child process inherits. None of them configures Klamm.
const INHERITED: [&str; 7] = [
    "DYLD_FALLBACK_LIBRARY_PATH",
    "LD_LIBRARY_PATH",
    "LLVM_PROFILE_FILE",
    "PATH",
    "RUST_BACKTRACE",
    "TMPDIR",
    "TZDIR",
];

/// Returns a command that sees none of the user's profiles, clusters, credentials, proxies or root
/// certificates. Any node that it starts checks its invariants.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear();
    for name in INHERITED {
        command.envs(env::var_os(name).map(|value| (name, value)));
    }

    command
        .env("KLAMM_CHECK_INVARIANTS", "1")
        // Nothing can be read or written below this path.
        .env("KLAMM_CONFIG_DIR", "/dev/null/no-profiles")
        .env("SSL_CERT_FILE", "/dev/null");
    command
}
