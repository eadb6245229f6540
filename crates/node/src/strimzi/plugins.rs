//! The parts of a `Kafka` resource that need a Java plugin or the JVM.
//!
//! A part that only observes the node gets a warning. One that sets a limit or keeps data stops the start, since
//! the cluster would look healthy without it.

use klamm_config::Values;

use crate::error::Error;

/// The port that the operator opens for metrics, in the pod and in its network policy.
const METRICS_PORT: u16 = 9404;
const METRICS_SETTING: &str = "klamm.metrics.listener";
const STORE_SETTING: &str = "klamm.remote.store";

/// Returns the settings of Klamm's own that replace plugins, as `name=value`. `variable` reads the environment.
/// `written` has the settings as the operator wrote them, with their `${...}` variables.
pub(super) fn replace(
    written: &Values,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<String>, Error> {
    let has = |name: &str, part: &str| written.get(name).is_some_and(|value| value.contains(part));
    let is_on = |name: &str| variable(name).as_deref() == Some("true");

    // Older operators use this variable as the password of stores that the image's scripts would make.
    if written
        .values()
        .any(|value| value.contains("CERTS_STORE_PASSWORD"))
    {
        return Err(Error::new(
            "this operator expects the image to create PKCS #12 stores; upgrade to Strimzi 1.0 or later",
        ));
    }
    if has("client.quota.callback.class", "io.strimzi.") {
        return Err(Error::new(
            "spec.kafka.quotas of type strimzi needs a Java plugin, so its limits would not be enforced; use type \
             kafka",
        ));
    }
    if written.contains_key("remote.log.storage.manager.class.name")
        && !written.contains_key(STORE_SETTING)
    {
        return Err(Error::new(format!(
            "spec.kafka.tieredStorage names a Java plugin, whose segments Klamm can neither read nor write; in a \
             new cluster, set {STORE_SETTING} in spec.kafka.config, as `klamm manual tiered-storage` says"
        )));
    }
    if is_on("STRIMZI_JMX_ENABLED") {
        tracing::warn!(
            "spec.kafka.jmxOptions has no effect, since Klamm has no JMX; use spec.kafka.metricsConfig for Prometheus"
        );
    }
    if has("metric.reporters", "CruiseControlMetricsReporter") {
        tracing::warn!(
            "Cruise Control gets no metrics from Klamm, so a KafkaRebalance gets no proposal; remove \
             spec.cruiseControl, and set klamm.balance.enable: true in spec.kafka.config"
        );
    }

    let wants_metrics =
        is_on("KAFKA_JMX_EXPORTER_ENABLED") || has("metric.reporters", "io.strimzi.kafka.metrics.");
    if !wants_metrics || written.contains_key(METRICS_SETTING) {
        return Ok(Vec::new());
    }
    tracing::warn!(
        "port {METRICS_PORT} serves Klamm's metrics under their own names; the rules and the allow list of \
         spec.kafka.metricsConfig have no effect"
    );
    Ok(vec![format!("{METRICS_SETTING}=0.0.0.0:{METRICS_PORT}")])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replaced(name: &str, value: &str, switch: &str) -> Result<Vec<String>, String> {
        let written = Values::from([(name.to_owned(), value.to_owned())]);
        replace(&written, &|asked| Some((asked == switch).to_string()))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn both_kinds_of_metrics_open_the_port_unless_the_user_names_one() {
        let opened = Ok(vec!["klamm.metrics.listener=0.0.0.0:9404".to_owned()]);
        assert_eq!(
            replaced("node.id", "0", "KAFKA_JMX_EXPORTER_ENABLED"),
            opened
        );
        assert_eq!(
            replaced(
                "metric.reporters",
                "a.B,io.strimzi.kafka.metrics.prometheus.C",
                ""
            ),
            opened
        );
        assert_eq!(
            replaced(METRICS_SETTING, ":9000", "KAFKA_JMX_EXPORTER_ENABLED"),
            Ok(Vec::new())
        );
        assert_eq!(
            replaced("node.id", "0", "STRIMZI_JMX_ENABLED"),
            Ok(Vec::new())
        );
    }

    #[test]
    fn limits_that_would_not_act_and_old_operators_are_refused() {
        let quotas = replaced(
            "client.quota.callback.class",
            "io.strimzi.kafka.quotas.StaticQuotaCallback",
            "",
        );
        assert!(quotas.unwrap_err().contains("use type kafka"));
        let tier = replaced("remote.log.storage.manager.class.name", "a.B", "");
        assert!(tier.unwrap_err().contains("set klamm.remote.store"));
        let stores = replaced(
            "ssl.keystore.password",
            "${strimzienv:CERTS_STORE_PASSWORD}",
            "",
        );
        assert!(stores.unwrap_err().contains("Strimzi 1.0"));
    }
}
