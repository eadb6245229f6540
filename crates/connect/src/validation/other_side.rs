//! Asks a connector to check its database, store or service, without starting it.

use serde_json::{Value, json};
use tokio::time::timeout;

use super::{SubmittedSettings, find_connector, without_nulls};
use crate::config::Secrets;
use crate::limits::CHECK_TIMEOUT;
use crate::unstable::PluginKind;
use crate::worker_settings::WorkerSettings;
use crate::{Plugins, Problem};

/// Returns the problems of valid settings as JSON. A check that cannot be made is a problem too.
pub(crate) async fn check(
    worker: &WorkerSettings,
    plugins: &Plugins,
    class: &str,
    submitted: &SubmittedSettings,
) -> Value {
    let written = without_nulls(submitted);
    let settings = worker.resolve(&written);
    // Valid settings name a source or a sink, so neither of the two empty answers is expected.
    let Ok(plugin) = find_connector(plugins, class.trim()) else {
        return json!([]);
    };
    let definition = plugin.config();
    // A message may quote settings. Passwords and values from config providers are redacted in it.
    let secrets = Secrets::of(&settings, |name| {
        definition.is_password(name) || written.get(name) != settings.get(name)
    });

    let checking = match plugin.kind() {
        PluginKind::Source(factory) => factory.check(settings),
        PluginKind::Sink(factory) => factory.check(settings),
        _ => return json!([]),
    };
    let problems = match timeout(CHECK_TIMEOUT, checking).await {
        Ok(checked) => checked.unwrap_or_else(|error| vec![Problem::error(error.to_string())]),
        Err(_) => vec![Problem::error(format!(
            "the external system did not respond within {CHECK_TIMEOUT:?}"
        ))],
    };

    let shown = |problem: &Problem| {
        json!({
            "severity": if problem.is_error() { "error" } else { "warning" },
            "message": secrets.redact(problem.message()),
            "remedies": problem.remedies(),
        })
    };
    problems.iter().map(shown).collect()
}
