//! Metrics, telemetry and config providers.

use crate::setting::settings;

settings! { pub(super) METRICS:
    int "metrics.num.samples" = "2", at_least(1), read_only, moot:
        "Number of samples that Kafka keeps to compute its own metrics.";
    long "metrics.sample.window.ms" = "30000", at_least(1), read_only, moot:
        "Duration of each sample that Kafka uses to compute its own metrics.";
    list "metric.reporters" = "org.apache.kafka.common.metrics.JmxReporter", any, cluster_wide, moot:
        "Classes that report Kafka's own metrics; Klamm serves Prometheus on `klamm.metrics.listener`.";
    string "metrics.recording.level" = "INFO", any, read_only, moot:
        "Which of Kafka's own metrics are recorded.";
    list "kafka.metrics.reporters" = "", any, read_only, moot:
        "Java classes that report Kafka's Yammer metrics.";
    int "kafka.metrics.polling.interval.secs" = "10", at_least(1), read_only, moot:
        "How often the reporters in `kafka.metrics.reporters` are polled.";
    int "telemetry.max.bytes" = "1048576", at_least(1), read_only, done:
        "Maximum bytes of metrics that a client may push at a time.";
}

settings! { pub(super) OTHER:
    list "config.providers" = "", any, cluster_wide, done:
        "Names of the config providers that resolve variables such as `${env:NAME}` in other settings. \
         `config.providers.<name>.class` must be one of Kafka's built-in providers for environment variables, files or \
         directories.";
}
