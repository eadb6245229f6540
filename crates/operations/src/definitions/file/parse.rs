//! Reads definitions from the tree of a file.
//!
//! `Node::fields` returns a map's entries and refuses other keys than the given ones. `Node::items` takes a list or a
//! single value, and `Node::count` reads a number from 1 on.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use klamm_client::{AclOperation, AclResourceType, PatternType, Permission, Principal};
use klamm_config::setting::Scope;
use klamm_config::{Name, classify, table};
use klamm_serdes::{Reference, Schema, SchemaType};

use super::super::read::IN_FLIGHT;
use super::super::registry::{JSON_FIELDS, MODE, TEXT_FIELDS};
use super::super::{
    ALL_BROKERS, AclEntry, Definitions, Quota, Schemas, Settings, Subject, TopicDefinition,
    Version, is_managed, word,
};
use super::tree::{self, Node};
use super::{File, PROTECT_RECORDS, Result, copies, queues, records, topic_rules};
use crate::units::{QUOTAS, parse_quota, without_unit};

const PARTS: [&str; 12] = [
    "topics",
    "queues",
    "brokers",
    "groups",
    "client-metrics",
    "acls",
    "quotas",
    "schemas",
    "copies",
    "connectors",
    "records",
    "topic-rules",
];
const ENTITIES: [&str; 3] = ["user", "client-id", "ip"];
const CLUSTER_NAME: &str = "kafka-cluster";

/// Returns the text of another file by the name that the definitions give it.
pub(super) type Loader<'l> = &'l dyn Fn(&str) -> io::Result<String>;

impl Definitions {
    /// Reads the definitions of a file. [`File::parse`] also returns its key `protect-records`.
    pub fn parse(text: &str, load: &dyn Fn(&str) -> io::Result<String>) -> Result<Self> {
        File::parse(text, load).map(|file| file.definitions)
    }
}

impl File {
    /// Reads the text of a file. `load` returns the schemas and records that stand in files of their own.
    pub fn parse(text: &str, load: &dyn Fn(&str) -> io::Result<String>) -> Result<Self> {
        let document = tree::read(text)?;
        let mut parts = document.fields(&[&PARTS[..], &[PROTECT_RECORDS]].concat())?;
        let protects_records = parts
            .remove(PROTECT_RECORDS)
            .map(|node| node.flag())
            .transpose()?
            .unwrap_or(false);
        if parts.is_empty() {
            return Err(document.error(format!(
                "the file defines nothing; expected {}",
                PARTS.join(", ")
            )));
        }

        let resources = |part: &str, scope| {
            parts
                .get(part)
                .map(|node| named(node, |name, node| resource(scope, name, node)))
        };
        let mut definitions = Definitions {
            topics: parts
                .get("topics")
                .map(|node| named(node, topic))
                .transpose()?,
            brokers: resources("brokers", Scope::Broker).transpose()?,
            groups: resources("groups", Scope::Group).transpose()?,
            client_metrics: resources("client-metrics", Scope::ClientMetrics).transpose()?,
            acls: parts.get("acls").map(|node| acls(node)).transpose()?,
            quotas: parts.get("quotas").map(|node| quotas(node)).transpose()?,
            schemas: parts
                .get("schemas")
                .map(|node| schemas(node, load))
                .transpose()?,
            // Only definitions from a cluster can have parts that could not be read.
            unread: Vec::new(),
        };

        // A queue stands for topics and groups, and adds them to those parts. If the file lacks one of the parts,
        // pruning would then remove all other topics or groups, which the file was never meant to manage.
        let mut forbids_pruning = false;
        if let Some(node) = parts.get("queues") {
            forbids_pruning = definitions.topics.is_none() || definitions.groups.is_none();
            queues::add(node, &mut definitions)?;
        }

        // Rules for topics are stored as settings of all brokers, so a file could give them in two places.
        let rules = parts.get("topic-rules");
        if let Some(node) = rules
            && !definitions.topic_rules().is_empty()
        {
            return Err(node.error(
                "topic rules are also defined under brokers; move those into the topic-rules section",
            ));
        }
        Ok(Self {
            topic_rules: rules.map(|node| topic_rules::read(node)).transpose()?,
            definitions,
            protects_records,
            forbids_pruning,
            copies: parts
                .get("copies")
                .map(|node| copies::read(node))
                .transpose()?,
            connectors: parts
                .get("connectors")
                .map(|node| named(node, connector))
                .transpose()?,
            records: parts
                .get("records")
                .map(|node| named(node, |_, node| records::read(node, load)))
                .transpose()?,
        })
    }
}

fn named<T>(node: &Node, read: impl Fn(&str, &Node) -> Result<T>) -> Result<BTreeMap<String, T>> {
    node.entries()?
        .iter()
        .map(|(name, value)| Ok((name.clone(), read(name, value)?)))
        .collect()
}

fn topic(name: &str, node: &Node) -> Result<TopicDefinition> {
    if name.starts_with("__") {
        return Err(node.error(format!(
            "topic {name} is internal, and is created automatically"
        )));
    }

    let fields = node.fields(&["partitions", "replication-factor", "settings"])?;
    Ok(TopicDefinition {
        partitions: fields
            .get("partitions")
            .map(|node| node.count())
            .transpose()?,
        replication_factor: fields
            .get("replication-factor")
            .map(|node| node.count())
            .transpose()?,
        settings: fields
            .get("settings")
            .map(|node| settings(Scope::Topic, node))
            .transpose()?
            .unwrap_or_default(),
    })
}

fn connector(name: &str, node: &Node) -> Result<Settings> {
    let mut settings = named(node, |_, value| {
        let items: Vec<_> = value
            .items()
            .iter()
            .map(Node::text)
            .collect::<Result<_>>()?;
        Ok(items.join(","))
    })?;

    if !settings.contains_key("connector.class") {
        return Err(node.error(format!("connector {name} needs connector.class")));
    }
    match settings.remove("name") {
        Some(other) if other != name => Err(node.error(format!(
            "connector {name} has a different name, {other}, in its settings; remove that setting"
        ))),
        _ => Ok(settings),
    }
}

fn resource(scope: Scope, name: &str, node: &Node) -> Result<Settings> {
    if scope == Scope::Broker
        && name != ALL_BROKERS
        && !name.parse().is_ok_and(|id: u32| id.to_string() == name)
    {
        return Err(node.error(format!(
            "expected a broker's id or {ALL_BROKERS}, not {name}"
        )));
    }
    settings(scope, node)
}

fn settings(scope: Scope, node: &Node) -> Result<Settings> {
    settings_of_scopes(&|_| scope, node)
}

/// Reads and checks a map of settings. `scope_of` returns the kind of resource that a name belongs to, since a queue
/// mixes settings of topics and groups.
pub(super) fn settings_of_scopes(
    scope_of: &dyn Fn(&str) -> Scope,
    node: &Node,
) -> Result<Settings> {
    named(node, |name, node| {
        let scope = scope_of(name);
        // Classifying a name that no broker has searches for the nearest one, which is slow.
        let of_broker = (scope == Scope::Broker).then(|| classify(name));
        let known = match of_broker {
            Some(Name::OfListener(setting)) => Some(setting),
            _ => table::find(scope, name),
        };

        // Throttles and the like are refused. The balancer's flag `IN_FLIGHT` passes, because files that earlier
        // releases exported may have it. A plan leaves it out.
        if !is_managed(name) && name != IN_FLIGHT {
            return Err(node.error(format!(
                "{name} is managed by a running reassignment, drain or mirror; remove it from the file"
            )));
        }
        if known.is_some_and(|setting| setting.is_sensitive()) {
            return Err(node.error(format!(
                "{name} is a secret, which the cluster never returns; set it with a command instead"
            )));
        }
        // A broker accepts any name, so a likely typo is caught here. Other resources refuse unknown names themselves.
        if let Some(Name::Unknown(Some(nearest))) = of_broker {
            return Err(node.error(format!(
                "there is no setting {name}; did you mean {nearest}?"
            )));
        }

        let items: Vec<_> = node.items().iter().map(Node::text).collect::<Result<_>>()?;
        // A value such as `7d` becomes the plain number that a broker takes.
        let value = without_unit(scope, name, items.join(",").trim());
        if let Some(setting) = known {
            setting
                .parse(&value)
                .map_err(|error| node.error(error.to_string()))?;
        }
        Ok(value)
    })
}

/// Reads the part `acls`. An entry stands for every combination of its principals, operations and resources.
fn acls(node: &Node) -> Result<BTreeSet<AclEntry>> {
    // Each type of resource has two keys, such as `topic` and `topic-prefix`. The only cluster needs no prefix.
    let kinds = AclResourceType::ALL.iter().flat_map(|kind| {
        [
            ("", PatternType::Literal),
            ("-prefix", PatternType::Prefixed),
        ]
        .map(|(end, pattern)| (word(kind.name()) + end, *kind, pattern))
    });
    let kinds: Vec<_> = kinds.filter(|(key, ..)| key != "cluster-prefix").collect();
    let mut keys = vec!["allow", "deny", "operations", "host"];
    keys.extend(kinds.iter().map(|(key, ..)| key.as_str()));

    let mut acls = BTreeSet::new();
    for item in node.list()? {
        let fields = item.fields(&keys)?;
        let (permission, principals) = match (fields.get("allow"), fields.get("deny")) {
            (Some(principals), None) => (Permission::Allow, principals),
            (None, Some(principals)) => (Permission::Deny, principals),
            _ => {
                return Err(item.error(
                    "an ACL needs exactly one of allow and deny, with a principal such as User:alice",
                ));
            }
        };

        let operations = fields
            .get("operations")
            .ok_or_else(|| item.error("an ACL needs operations, such as [read, describe]"))?;
        let host = fields.get("host").map_or(Ok("*"), |node| node.text())?;

        let mut resources = Vec::new();
        for (key, kind, pattern) in &kinds {
            for name in fields
                .get(key.as_str())
                .map_or(&[][..], |node| node.items())
            {
                if *kind == AclResourceType::Cluster && name.text()? != CLUSTER_NAME {
                    return Err(
                        name.error(format!("the cluster name in an ACL must be {CLUSTER_NAME}"))
                    );
                }
                resources.push((kind, pattern, name.text()?));
            }
        }
        if resources.is_empty() || operations.items().is_empty() || principals.items().is_empty() {
            return Err(item.error(
                "an ACL needs a principal, an operation and a resource, such as topic: orders",
            ));
        }

        for (principal, operation) in principals.items().iter().flat_map(|principal| {
            operations
                .items()
                .iter()
                .map(move |operation| (principal, operation))
        }) {
            let principal = self::principal(principal)?;
            let operation = self::operation(operation)?;
            acls.extend(resources.iter().map(|(kind, pattern, name)| AclEntry {
                principal: principal.clone(),
                permission: permission.name().to_owned(),
                resource_type: kind.name().to_owned(),
                pattern_type: pattern.name().to_owned(),
                name: (*name).to_owned(),
                host: host.to_owned(),
                operation: operation.name().to_owned(),
            }));
        }
    }
    Ok(acls)
}

fn principal(node: &Node) -> Result<String> {
    let text = node.text()?;
    match text.parse::<Principal>() {
        Ok(principal)
            if principal.kind.eq_ignore_ascii_case("user")
                && &*principal.kind != Principal::USER =>
        {
            Err(node.error(format!(
                "{text} would match nobody; write User:{}",
                principal.name
            )))
        }
        Ok(principal) => Ok(principal.to_string()),
        Err(_) => Err(node.error(format!("a principal needs a type; write User:{text}"))),
    }
}

fn operation(node: &Node) -> Result<AclOperation> {
    let text = node.text()?;
    AclOperation::from_name(text).ok_or_else(|| {
        let all: Vec<_> = AclOperation::ALL
            .iter()
            .map(|operation| word(operation.name()))
            .collect();
        node.error(format!(
            "unknown operation {text}; expected a list of {}",
            all.join(", ")
        ))
    })
}

/// Reads the part `quotas`. Each key of an entry is either a part of its entity or a limit.
fn quotas(node: &Node) -> Result<Vec<Quota>> {
    let keys = [
        &ENTITIES[..],
        &["default-user", "default-client-id", "default-ip"],
        &QUOTAS,
    ]
    .concat();

    let mut quotas = BTreeMap::new();
    for item in node.list()? {
        let mut quota = Quota::default();
        for (key, value) in item.fields(&keys)? {
            // The default entity has no name. `default-user: false` is the same as leaving the key out.
            let (kind, name) = match key.strip_prefix("default-") {
                Some(_) if !value.flag()? => continue,
                Some(kind) => (kind, None),
                None if key == "user" && value.text()?.starts_with("User:") => {
                    return Err(value.error("write a quota's user name without the User: prefix"));
                }
                None if ENTITIES.contains(&key) => (key, Some(value.text()?.to_owned())),
                None => {
                    let limit = parse_quota(key, value.text()?.trim())
                        .map_err(|problem| value.error(problem))?;
                    quota.limits.insert(key.to_owned(), limit);
                    continue;
                }
            };
            if quota.entity.insert(kind.to_owned(), name).is_some() {
                return Err(value.error(format!(
                    "a quota cannot have both {kind} and default-{kind}"
                )));
            }
        }

        if quota.entity.is_empty() {
            return Err(item.error(
                "a quota needs user, client-id or ip, or a default entity such as default-user: true",
            ));
        }
        if let Some(earlier) = quotas.insert(quota.to_entity(), quota) {
            return Err(item.error(format!(
                "the quotas of {} are defined twice",
                earlier.to_entity()
            )));
        }
    }
    Ok(quotas.into_values().collect())
}

fn schemas(node: &Node, load: Loader<'_>) -> Result<Schemas> {
    let subject = |_: &str, node: &Node| {
        let fields = node.fields(&["settings", "versions"])?;
        let versions = fields
            .get("versions")
            .map_or(Ok(&[][..]), |node| node.list())?;
        Ok(Subject {
            settings: subject_settings(fields.get("settings").copied())?,
            versions: versions
                .iter()
                .map(|node| version(node, load))
                .collect::<Result<_>>()?,
        })
    };

    let fields = node.fields(&["settings", "subjects"])?;
    let subjects = fields
        .get("subjects")
        .ok_or_else(|| node.error("schemas needs a subjects key; write {} for none"))?;
    Ok(Schemas {
        settings: subject_settings(fields.get("settings").copied())?,
        subjects: named(subjects, subject)?,
    })
}

fn subject_settings(node: Option<&Node>) -> Result<Settings> {
    let Some(node) = node else {
        return Ok(Settings::new());
    };
    let fields = node.fields(&[&TEXT_FIELDS[..], &[MODE], &JSON_FIELDS].concat())?;
    fields
        .into_iter()
        .map(|(name, value)| Ok((name.to_owned(), value.text()?.to_owned())))
        .collect()
}

/// Reads one version of a subject. Without `type`, the file's extension gives the type, and a schema in the text itself
/// is Avro.
fn version(node: &Node, load: Loader<'_>) -> Result<Version> {
    let fields = node.fields(&[
        "version",
        "id",
        "deleted",
        "type",
        "references",
        "metadata",
        "rules",
        "schema",
        "file",
    ])?;

    let (text, ending) = match (fields.get("schema"), fields.get("file")) {
        (Some(schema), None) => (schema.text()?.to_owned(), None),
        (None, Some(file)) => {
            let name = file.text()?;
            (
                load(name).map_err(|error| file.error(format!("cannot read {name}: {error}")))?,
                name.rsplit('.').next(),
            )
        }
        _ => {
            return Err(node.error(
                "a schema version needs exactly one of the keys schema (the schema's text) and file",
            ));
        }
    };

    let named_type = fields.get("type").map(|node| node.text()).transpose()?;
    let schema_type = match named_type
        .or(ending)
        .unwrap_or("avro")
        .to_ascii_uppercase()
        .as_str()
    {
        "AVRO" | "AVSC" => SchemaType::Avro,
        "JSON" => SchemaType::Json,
        "PROTOBUF" | "PROTO" => SchemaType::Protobuf,
        other => {
            return Err(node.error(format!(
                "the schema type must be avro, json or protobuf, not {other}"
            )));
        }
    };

    let references = fields
        .get("references")
        .map_or(Ok(&[][..]), |node| node.list())?;
    let version = Version {
        version: fields.get("version").map(|node| node.count()).transpose()?,
        id: fields.get("id").map(|node| node.count()).transpose()?,
        is_deleted: fields
            .get("deleted")
            .map_or(Ok(false), |node| node.flag())?,
        schema: Schema {
            references: references.iter().map(reference).collect::<Result<_>>()?,
            metadata: fields.get("metadata").map(|node| json(node)).transpose()?,
            rule_set: fields.get("rules").map(|node| json(node)).transpose()?,
            ..Schema::new(schema_type, text)
        },
    };

    if version.version.is_none() && (version.id.is_some() || version.is_deleted) {
        Err(node.error("the keys id and deleted require a version number"))
    } else {
        Ok(version)
    }
}

fn reference(node: &Node) -> Result<Reference> {
    let fields = node.fields(&["name", "subject", "version"])?;
    let field = |key: &str| {
        fields
            .get(key)
            .ok_or_else(|| node.error(format!("a reference needs {key}")))
    };
    Ok(Reference {
        name: field("name")?.text()?.to_owned(),
        subject: field("subject")?.text()?.to_owned(),
        version: field("version")?.count()?,
    })
}

fn json<T: serde::de::DeserializeOwned>(node: &Node) -> Result<T> {
    serde_json::from_str(node.text()?)
        .map_err(|error| node.error(format!("expected JSON in quotes: {error}")))
}
