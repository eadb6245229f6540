//! All that a cluster uses and that would not work on Klamm, or is not carried over.
//!
//! A move is the migration of a cluster to Klamm. An exact mirror copies its records with the same offsets. An
//! `Inventory` has the brokers' values in `settings`, and in `set` the names of those that are not at their default.

use std::collections::BTreeSet;

use klamm_config::setting::{Kind, Scope};
use klamm_config::topic_rules::is_clause;
use klamm_config::{GuardClass, Name, classify, table};

use super::{Inventory, SCHEMAS_TOPIC, Way};
use crate::definitions::{ALL_BROKERS, has_rules};
use crate::doctor::Severity::{Critical, Notice, Warning};
use crate::doctor::{Finding, Report, have, word};
use crate::names::names;

/// The packages of the classes that come with Kafka. Klamm has their behaviour built in.
const KAFKAS_OWN: [&str; 2] = ["org.apache.kafka.", "kafka."];

impl Inventory {
    /// Returns the findings on this cluster as a source, and with a target those on both. A
    /// critical one forbids a move by an exact mirror.
    pub fn check(&self, target: Option<&Self>) -> Report {
        let mut findings = self.obstacles();
        findings.extend(
            target
                .map(|target| self.judge_target(target))
                .unwrap_or_default(),
        );
        findings.extend(self.plugins());
        findings.extend(self.logins(target));
        findings.extend(self.lost_settings());
        findings.extend(self.left_behind());
        findings.sort_by_key(|finding| finding.severity);
        Report {
            findings,
            unchecked: self.definitions.unread.clone(),
        }
    }

    /// Returns a sentence for each thing that no move copies, and that a comparison therefore leaves out.
    pub fn uncompared(&self) -> Vec<String> {
        let left = self
            .left_behind()
            .into_iter()
            .filter(|finding| matches!(finding.check, "share-groups" | "hidden-topics"));
        left.map(|finding| finding.what)
            .chain(self.definitions.unread.iter().cloned())
            .collect()
    }

    /// Returns the critical findings, which forbid a move by an exact mirror.
    fn obstacles(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if !self.denied_topics.is_empty() {
            let denied = &self.denied_topics;
            let what = format!(
                "{} ACLs that deny this user: {}",
                have(denied.len(), "topic"),
                names(denied)
            );
            findings.push(
                Finding::new(Critical, "topics-denied", what)
                    .because("The migration would skip them.")
                    .step("authenticate as a super user, with --from-config"),
            );
        }

        // There are schemas only if a registry is named. Their rules are those of Confluent's data contracts.
        let subjects = self
            .definitions
            .schemas
            .iter()
            .flat_map(|schemas| &schemas.subjects);
        let ruled = subjects.filter(|(_, subject)| {
            subject
                .versions
                .iter()
                .any(|version| has_rules(&version.schema))
        });
        let ruled: Vec<_> = ruled.map(|(name, _)| name).collect();
        if !ruled.is_empty() {
            findings.push(
                Finding::new(Critical, "schema-rules", format!("{} rules: {}", have(ruled.len(), "subject"), names(&ruled)))
                    .because("Klamm's registry drops the rules of a schema when it is registered, so clients would \
                        stop applying those encryption and validation rules.")
                    .step(format!("omit the registry options; the topic {SCHEMAS_TOPIC} is then copied, including \
                        the rules")),
            );
        }

        if self.way() == Way::MirrorMaker {
            findings.push(
                Finding::new(
                    Critical,
                    "too-old",
                    "The cluster cannot be the source of an exact mirror",
                )
                .because(
                    "An exact mirror requires topic ids: Kafka 3.1 or newer, with an inter.broker.protocol.version \
                     of 2.8 or newer.",
                )
                .step("upgrade it, or mirror it without preserving offsets:")
                .run("klamm mirror --config mm2.properties"),
            );
        }

        let offline = self.moved_topics().filter(|topic| {
            topic
                .partitions
                .iter()
                .any(|partition| partition.leader.is_none())
        });
        let offline: Vec<_> = offline.map(|topic| &topic.name).collect();
        if !offline.is_empty() {
            let what = format!(
                "{} partitions without a leader: {}",
                have(offline.len(), "topic"),
                names(&offline)
            );
            findings.push(
                Finding::new(Critical, "partitions-offline", what)
                    .because("They cannot be copied.")
                    .run("klamm doctor"),
            );
        }
        findings
    }

    /// Returns a finding for each third-party Java class in the brokers' settings, and one for Kerberos.
    fn plugins(&self) -> Vec<Finding> {
        // Klamm's table of settings does not mark lists of classes or unknown settings, so their endings decide.
        let names_class = |name: &str| {
            let is_class = matches!(classify(name), Name::Known(setting) | Name::OfListener(setting) if setting.kind == Kind::Class);
            is_class
                || [
                    ".class",
                    ".class.name",
                    ".reporters",
                    ".assignors",
                    ".providers",
                ]
                .iter()
                .any(|end| name.ends_with(end))
        };

        // Tiered storage has a finding of its own.
        let set = self.settings.iter().filter(|(name, _)| {
            self.set.contains(*name) && names_class(name) && !name.starts_with("remote.")
        });
        let classes =
            set.flat_map(|(name, value)| value.split(',').map(move |class| (name, class.trim())));
        // A value without a dot is a short name, such as that of an assignor, and not a class.
        let foreign = classes.filter(|(_, class)| {
            class.contains('.') && !KAFKAS_OWN.iter().any(|package| class.starts_with(package))
        });

        let finding = |(name, class): (&String, &str)| {
            let what = format!("{name} specifies the plug-in {class}");
            let finding = Finding::new(Warning, "java-class", what);
            match GuardClass::of(name) {
                Some(guard) => finding
                    .because("Klamm does not load Java classes, and a node with this setting does not start.")
                    .step(format!("leave the setting out, and {}", guard.advice)),
                None => finding
                    .because("Klamm does not load Java classes, so this plug-in will not run in the new cluster.")
                    .step("do without the plug-in, or use Klamm's equivalent setting:")
                    .run("klamm settings"),
            }
        };
        let mut findings: Vec<_> = foreign.map(finding).collect();

        if self.settings.iter().any(|(name, value)| {
            name.ends_with("sasl.enabled.mechanisms")
                && self.set.contains(name)
                && value.contains("GSSAPI")
        }) {
            findings.push(
                Finding::new(Notice, "kerberos", "The brokers offer Kerberos")
                    .because("Klamm supports Kerberos only if it is built with the cargo feature gssapi.")
                    .step("use a build with that feature, and the same keytabs"),
            );
        }
        findings
    }

    /// Returns the SCRAM users that a target lacks, and the other users that ACLs and quotas name.
    pub fn users_to_create<'s>(&'s self, target: Option<&Self>) -> (Vec<&'s str>, Vec<&'s str>) {
        let lacks = |user: &&str| target.is_none_or(|target| !target.users.contains(*user));
        let of_acls = self
            .definitions
            .acls
            .iter()
            .flatten()
            .filter_map(|acl| acl.principal.strip_prefix("User:"));
        let of_quotas = self
            .definitions
            .quotas
            .iter()
            .flatten()
            .filter_map(|quota| quota.entity.get("user")?.as_deref());

        let others = of_acls
            .chain(of_quotas)
            .filter(|user| !self.users.contains(*user) && !["*", "ANONYMOUS"].contains(user));
        let others: BTreeSet<_> = others.filter(lacks).collect();
        (
            self.users
                .iter()
                .map(String::as_str)
                .filter(lacks)
                .collect(),
            others.into_iter().collect(),
        )
    }

    /// Returns the findings on users who cannot log in to a new cluster as it is.
    pub fn logins(&self, target: Option<&Self>) -> Vec<Finding> {
        let (scram, others) = self.users_to_create(target);
        let mut findings = Vec::new();

        if !scram.is_empty() {
            let what = format!(
                "{} a password that cannot be read: {}",
                have(scram.len(), "user"),
                scram.join(", ")
            );
            findings.push(
                Finding::new(Warning, "passwords", what)
                    .because("Kafka does not reveal SCRAM credentials. Set the same passwords in the new cluster, or \
                        omit --password-file to generate new ones.")
                    .run_all(scram.iter().map(|user| format!("klamm user create --bootstrap-server TARGET --password-file FILE -- {}", word(user)))),
            );
        }

        if !others.is_empty() {
            findings.push(
                Finding::new(Notice, "other-logins", format!("{} ACLs or quotas, but no SCRAM password: \
                    {}", have(others.len(), "user"), others.join(", ")))
                    .because("Their credentials are configured in the brokers' files: JAAS, trust stores, or OAuth \
                        settings.")
                    .step("give the new nodes those settings, and the same super.users and allow.everyone.if.no.acl.found"),
            );
        }

        if self.tokens > 0 {
            findings.push(
                Finding::new(
                    Warning,
                    "tokens",
                    format!(
                        "{} to be issued again",
                        have(self.tokens, "delegation token")
                    ),
                )
                .because("A token is valid only in the cluster that issued it.")
                .run("klamm token create --bootstrap-server TARGET"),
            );
        }
        findings
    }

    /// Returns notices on the dynamic settings of topics and brokers that a move does not copy.
    fn lost_settings(&self) -> Vec<Finding> {
        let is_lost = |name: &str, value: &str| {
            table::find(Scope::Topic, name).is_none_or(|setting| setting.parse(value).is_err())
        };
        let mut of_topics = Vec::new();
        for (topic, definition) in self.definitions.topics.iter().flatten() {
            let lost = definition
                .settings
                .iter()
                .filter(|(name, value)| is_lost(name, value));
            of_topics.extend(lost.map(|(name, value)| format!("{name}={value} of {topic}")));
        }

        // Only defaults of all brokers are copied, and only those that also fit other nodes.
        let mut dynamic = Vec::new();
        for (broker, settings) in self.definitions.brokers.iter().flatten() {
            let lost = settings
                .keys()
                .filter(|name| broker != ALL_BROKERS || !super::target::is_carried(name));
            dynamic.extend(lost.map(|name| format!("{name} of broker {broker}")));
        }

        // Rules for topics are stored as such defaults. Their prefix identifies them, also with the broker appended.
        let (rules, dynamic): (Vec<_>, Vec<_>) =
            dynamic.into_iter().partition(|name| is_clause(name));
        let kinds = [
            (
                rules,
                "to be set after the migration",
                "Topic rules are not migrated, because they could prevent an older topic from being created in the \
                 target. Afterwards, export them with klamm export --only topic-rules, and apply them with klamm \
                 apply.",
            ),
            (
                of_topics,
                "no effect on Klamm's topics",
                "Klamm does not support this setting (Kafka 4 may not either) or its value. The topic is copied \
                 without it.",
            ),
            (
                dynamic,
                "to be set again manually",
                "Such a setting is specific to one node, or to the nodes' listeners and threads, so the migration does \
                 not copy it.",
            ),
        ];

        let findings = kinds
            .into_iter()
            .filter(|(found, ..)| !found.is_empty())
            .map(|(found, fault, why)| {
                Finding::new(
                    Notice,
                    "settings",
                    format!(
                        "{} {fault}: {}",
                        have(found.len(), "setting"),
                        names(&found)
                    ),
                )
                .because(why)
                .run("klamm settings")
            });
        findings.collect()
    }

    /// Returns the findings on state, topics and clients that a move does not carry over as they are.
    fn left_behind(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add =
            |severity, check, found: Vec<&str>, noun: &str, fault: &str, why: &str, step: &str| {
                if !found.is_empty() {
                    let what = format!("{} {fault}: {}", have(found.len(), noun), names(&found));
                    findings.push(Finding::new(severity, check, what).because(why).step(step));
                }
            };
        let groups = |protocol: &str| {
            self.groups
                .iter()
                .filter(|group| group.protocol_type == protocol)
                .map(|group| group.id.as_str())
                .collect()
        };

        // These groups have finished records above their start offsets, which the cluster only counts.
        let repeats = self.unnamed_finished.iter();
        let repeats: Vec<_> = repeats
            .map(|(group, count)| format!("{group} ({count})"))
            .collect();
        let why = "This cluster reports only the first unacknowledged record of each partition, so the migration \
            copies only that offset.";
        add(
            Warning,
            "share-groups",
            repeats.iter().map(String::as_str).collect(),
            "share group",
            "acknowledged records that may be delivered again",
            why,
            "stop the producers, and let each group process all its records before the switch",
        );

        let why = "Klamm's Connect worker cannot run Java connectors, but Kafka's worker can run against Klamm's \
            brokers.";
        add(
            Notice,
            "connect",
            groups("connect"),
            "group",
            "Kafka Connect workers",
            why,
            "migrate the workers like any other client",
        );

        // `__remote_log_metadata` is the cluster's own, even if the metadata does not mark it as internal.
        let hidden = self.topics.iter().filter(|topic| {
            !topic.is_internal
                && topic.name.starts_with("__")
                && &*topic.name != "__remote_log_metadata"
        });
        let why = "A mirror treats a topic whose name begins with __ as internal, and skips it.";
        let hidden = hidden.map(|topic| &*topic.name).collect();
        add(
            Warning,
            "hidden-topics",
            hidden,
            "topic",
            "a name that begins with __",
            why,
            "let the application that owns it recreate it",
        );

        let tiered = self
            .definitions
            .topics
            .iter()
            .flatten()
            .filter(|(_, topic)| {
                topic
                    .settings
                    .get("remote.storage.enable")
                    .is_some_and(|enabled| enabled == "true")
            });
        let why = "Klamm cannot read objects written by Kafka's tiered storage plug-ins. A mirror copies all records \
            to the new brokers' disks.";
        let step = "also plan disk space for the remote records, which the sizes shown here do not include";
        add(
            Warning,
            "tiered",
            tiered.map(|(name, _)| name.as_str()).collect(),
            "topic",
            "tiered storage",
            why,
            step,
        );

        if self
            .moved_topics()
            .any(|topic| &*topic.name == SCHEMAS_TOPIC)
        {
            findings.push(
                Finding::new(
                    Notice,
                    "schemas",
                    format!("The schemas are copied as the topic {SCHEMAS_TOPIC}"),
                )
                .because("The copied topic is read-only until the switch to the new cluster, so a schema registry \
                    cannot write to it before then.")
                .step(
                    "start the registry after the switch, or specify both registries with --from-registry and \
                     --to-registry",
                )
                .run("klamm registry"),
            );
        }

        if self.transactional_ids > 0 {
            findings.push(
                Finding::new(Notice, "transactions", format!("{} to register again", have(self.transactional_ids, "transactional id")))
                    .because("Producers register their transactional ids automatically at startup, but a job that \
                        resumes a prepared transaction from a checkpoint cannot resume it in the new cluster.")
                    .step("let such jobs commit their transactions, and stop them"),
            );
        }

        // Version 18 of Fetch came after Kafka 3.9, whose newest is 17.
        if !self.is_klamm && self.fetch_version < 18 {
            findings.push(
                Finding::new(Notice, "old-clients", "Clients older than Kafka 2.1 would be rejected")
                    .because("Kafka 4 removed the request versions that they use, and Klamm does not support them \
                        either. Such clients cannot be detected through the protocol.")
                    .step("on Kafka 3.7 or newer, check the broker metric DeprecatedRequestsPerSec"),
            );
        }
        findings
    }
}
