//! Settings as Kafka 3 took them, which Kafka 4 refuses or ignores.

use super::Plan;

const ZOOKEEPERS_AUTHORIZERS: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

impl Plan {
    /// Testcontainers for .NET ends its advertised listeners with a comma.
    pub(super) fn drop_trailing_commas(&mut self) {
        for name in [
            "listeners",
            "advertised.listeners",
            "listener.security.protocol.map",
        ] {
            if let Some(made) = self.made.get_mut(name) {
                made.value
                    .truncate(made.value.trim_end_matches([',', ' ']).len());
            }
        }
    }

    /// Turns the older names of the node's address and of its authorizer into today's.
    pub(super) fn take_older_names(&mut self) {
        if self
            .get("authorizer.class.name")
            .is_some_and(|class| ZOOKEEPERS_AUTHORIZERS.contains(&class))
        {
            self.replace("authorizer.class.name", AUTHORIZER);
        }

        let has_listeners = self
            .get("listeners")
            .or(self.get("advertised.listeners"))
            .is_some();
        if has_listeners {
            return;
        }
        let Some(host) = self.get("advertised.host.name") else {
            return;
        };

        let port = self.get("port").unwrap_or("9092");
        let listener = format!("PLAINTEXT://:{port}");
        let advertised = format!(
            "PLAINTEXT://{host}:{}",
            self.get("advertised.port").unwrap_or(port)
        );

        let origin = self.origin("advertised.host.name");
        self.put_missing("advertised.listeners", &advertised, &origin);
        self.put_missing("listeners", &listener, &origin);
        self.made.retain(|name, _| {
            !["advertised.host.name", "advertised.port", "port"].contains(&name.as_str())
        });
    }
}
