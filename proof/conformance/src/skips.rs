//! The only skips that are allowed. Any other fails its check, so a machine that lacks a client is not green.

/// A reason that a check gives, and the checks that may give it.
struct Allowed {
    reason: &'static str,
    /// The beginnings of `client/name`.
    checks: &'static [&'static str],
}

const ALLOWED: &[Allowed] = &[
    // Without `--full`. `scripts/long-checks broker/conformance` runs these.
    Allowed {
        reason: "it takes minutes; --full runs it",
        checks: &["franz-go/kgo-tests"],
    },
    Allowed {
        reason: "it starts and kills JVMs; --full runs it",
        checks: &[
            "transactions/copiers-under-fire",
            "transactions/word-count-",
            "transactions/connect-source",
            "transactions/open-in-kafkas-folder",
            "transactions/coordinators-among-kafkas",
            "groups/share-consumers-under-fire",
        ],
    },
    Allowed {
        reason: "it runs only with --full",
        checks: &["folders/many-partitions"],
    },
    Allowed {
        reason: "it fetches and starts an engine; --full does",
        checks: &["flink/", "spark/", "spring-kafka/", "debezium/"],
    },
    Allowed {
        reason: "it starts several JVMs; --full does",
        checks: &["mixed/", "kafka-tools/on-three"],
    },
    Allowed {
        reason: "building it takes minutes; --full does",
        checks: &["rdkafka/", "rskafka/"],
    },
    Allowed {
        reason: "it builds programs: only with --full",
        checks: &["klamm-streams/"],
    },
    // Against Apache Kafka.
    Allowed {
        reason: "this is part of Klamm's binary",
        checks: &["monitoring/", "schema-registry/", "tiered/"],
    },
    Allowed {
        reason: "a JVM that starts every 20 s leaves two cores no time for the tests",
        checks: &["franz-go/kgo-tests-through-kills"],
    },
    // With `--bootstrap`, for every check that needs more than an address.
    Allowed {
        reason: NEEDS_OWN_NODES,
        checks: &[""],
    },
];

pub(crate) const NEEDS_OWN_NODES: &str = "it starts and kills nodes of its own";

/// Whether the check with this `client/name` may be skipped for this reason.
pub(crate) fn is_allowed(check: &str, reason: &str) -> bool {
    let mut listed = ALLOWED
        .iter()
        .filter(|allowed| allowed.reason == reason)
        .flat_map(|allowed| allowed.checks);
    listed.any(|beginning| check.starts_with(beginning))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skip_needs_both_its_check_and_its_reason_in_the_list() {
        assert!(is_allowed(
            "folders/many-partitions",
            "it runs only with --full"
        ));
        assert!(!is_allowed(
            "folders/dump-log-segments",
            "it runs only with --full"
        ));
        assert!(!is_allowed(
            "folders/many-partitions",
            "java is not installed"
        ));
    }

    #[test]
    fn the_list_names_only_checks_that_exist() {
        let checks = crate::clients::all();
        for beginning in ALLOWED.iter().flat_map(|allowed| allowed.checks) {
            assert!(
                checks
                    .iter()
                    .any(|check| check.full_name().starts_with(beginning)),
                "{beginning}"
            );
        }
    }
}
