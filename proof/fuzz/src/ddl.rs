//! Input: statements of MySQL or MariaDB, one on each line.

use klamm_capture::unstable::Parsers;

/// Returns whether the statements define a table that can be captured.
pub fn run(input: &[u8]) -> bool {
    let statements = String::from_utf8_lossy(input);
    [false, true]
        .map(|is_mariadb| Parsers::apply_ddl(&statements, is_mariadb))
        .contains(&true)
}
