//! Findings of a check of the system that a connector reads or writes, before anything starts.

/// A fact about the other system that keeps a connector from working, or that its user should know.
///
/// ```
/// use klamm_connect_api::Problem;
///
/// let problem = Problem::error("wal_level is replica, and change capture needs logical")
///     .remedy("ALTER SYSTEM SET wal_level = logical; -- then restart the server");
/// assert!(problem.is_error());
/// assert_eq!(problem.remedies().len(), 1);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    is_error: bool,
    message: String,
    remedies: Vec<String>,
}

impl Problem {
    /// Returns a problem with which the connector would fail.
    pub fn error(message: impl Into<String>) -> Self {
        Self {
            is_error: true,
            message: message.into(),
            remedies: Vec::new(),
        }
    }

    /// Returns a problem with which the connector would run, and do less than its user may expect.
    pub fn warning(message: impl Into<String>) -> Self {
        Self {
            is_error: false,
            ..Self::error(message)
        }
    }

    /// Adds a statement or command that would fix the problem. Klamm shows it and never runs it.
    #[must_use]
    pub fn remedy(mut self, statement: impl Into<String>) -> Self {
        self.remedies.push(statement.into());
        self
    }

    /// Whether the connector would fail.
    pub fn is_error(&self) -> bool {
        self.is_error
    }

    /// Returns the description of the problem.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the statements that would fix the problem, in their order.
    pub fn remedies(&self) -> &[String] {
        &self.remedies
    }
}
