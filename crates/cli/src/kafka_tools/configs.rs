//! `kafka-configs`: settings of topics, brokers and groups, quotas, and SCRAM users.

use klamm_client::{
    Admin, AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ErrorCode,
    QuotaEntity, QuotaName, Refusal, ResourceType, ScramCredentialInfo, ScramMechanism,
};
use klamm_security::sasl::scram::ITERATIONS_MIN;
use klamm_text::properties;

use super::flags::Flags;
use super::print;
use super::topics::all_done;
use crate::terminal::failure::{Context, Failure};

pub(super) const OPTIONS: &str = "describe alter all entity-type= entity-name= entity-default add-config= \
    add-config-file= delete-config= topic= broker= broker-logger= group= client-metrics= user= client= ip= \
    broker-defaults user-defaults client-defaults ip-defaults";

/// Entity types in the singular, with the resource that has their settings; the others have quotas.
const KINDS: [(&str, Option<ResourceType>); 8] = [
    ("topic", Some(ResourceType::Topic)),
    ("broker", Some(ResourceType::Broker)),
    ("broker-logger", Some(ResourceType::BrokerLogger)),
    ("group", Some(ResourceType::Group)),
    ("client-metric", Some(ResourceType::ClientMetrics)),
    ("user", None),
    ("client", None),
    ("ip", None),
];

/// A setting's name, and its new value or `None` to delete it.
type Change = (String, Option<String>);

struct Entity {
    kind: &'static str,
    resource: Option<ResourceType>,
    /// `None` for all of this kind.
    name: Option<QuotaName>,
}

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let action = flags.action(&["describe", "alter"])?;
    let entities = entities(flags)?;
    let admin = flags.connection()?.admin()?;

    // There is one entity, or a user with a client. So the first one decides between settings and quotas.
    let with_settings = entities[0].resource.map(|kind| (kind, &entities[0]));
    if action == "describe" {
        return match with_settings {
            Some((kind, entity)) => describe(&admin, kind, entity, flags.has("all")).await,
            None => describe_quotas(&admin, &entities).await,
        };
    }

    let changes = changes(flags)?;
    if changes.is_empty() || entities.iter().any(|entity| entity.name.is_none()) {
        return Err(Failure::new(
            "--alter needs --entity-name or --entity-default, and --add-config or --delete-config",
        ));
    }

    match with_settings {
        Some((kind, entity)) => {
            let change = |(name, value): Change| AlterConfig {
                name,
                change: value.map_or(ConfigChange::Delete, ConfigChange::Set),
            };
            // The default entity has the empty name.
            let resource = ConfigResource {
                kind,
                name: entity.named().unwrap_or_default().to_owned(),
            };
            all_done(
                admin
                    .alter_configs(
                        &[(resource, changes.into_iter().map(change).collect())],
                        /* validate_only */ false,
                    )
                    .await?,
            )?;
        }
        None => alter_quotas(&admin, &entities, &changes).await?,
    }

    print([match (entities[0].kind, entities[0].named()) {
        (kind, Some(name)) => format!("Completed updating config for {kind} {name}."),
        (kind, None) => format!("Completed updating default config for {kind}s in the cluster."),
    }])
}

impl Entity {
    fn named(&self) -> Option<&str> {
        match &self.name {
            Some(QuotaName::Named(name)) => Some(name),
            _ => None,
        }
    }
}

/// Returns the entities that the options name. Types and names pair up in their order, wherever
/// they are on the line.
fn entities(flags: &Flags) -> Result<Vec<Entity>, Failure> {
    let kind_of = |word: &str| {
        KINDS
            .into_iter()
            .find(|(kind, _)| word.strip_suffix('s').unwrap_or(word) == *kind)
    };

    let mut kinds = Vec::new();
    let mut names = Vec::new();
    // The long form is `--entity-type topics --entity-name a`. A short one, as `--topic a` or `--user-defaults`, gives
    // both the type and the name.
    let is_long = ["entity-type", "entity-name", "entity-default"]
        .iter()
        .any(|option| flags.has(option));
    for (option, value) in flags.iter() {
        let short = kind_of(option.trim_end_matches("-defaults"));
        match option {
            _ if is_long && short.is_some() => {
                return Err(Failure::new(format!(
                    "--{option} cannot be combined with the --entity-* options"
                )));
            }
            // An unset variable in a script must not turn one broker into all.
            "entity-name" | "broker" if value.is_empty() => {
                return Err(Failure::new(format!(
                    "--{option} is empty; use --entity-default for the default entity"
                )));
            }
            "entity-type" => kinds.push(
                kind_of(value).ok_or_else(|| Failure::new(format!("{value} is no entity type")))?,
            ),
            _ if option == "entity-default" || option.ends_with("-defaults") => {
                names.push(QuotaName::Default)
            }
            _ if option == "entity-name" || short.is_some() => {
                names.push(QuotaName::Named(value.to_owned()))
            }
            _ => {}
        }
        kinds.extend(short);
    }

    let is_pair = matches!(
        kinds[..],
        [("user", _), ("client", _)] | [("client", _), ("user", _)]
    );
    if kinds.len() != 1 && !is_pair || names.len() > kinds.len() {
        return Err(Failure::new(
            "specify one --entity-type with at most one name; only users and clients can be combined",
        ));
    }

    let mut names = names.into_iter();
    Ok(kinds
        .into_iter()
        .map(|(kind, resource)| Entity {
            kind,
            resource,
            name: names.next(),
        })
        .collect())
}

fn changes(flags: &Flags) -> Result<Vec<Change>, Failure> {
    let mut changes = Vec::new();
    if let Some(path) = flags.value("add-config-file")? {
        let file = properties::parse(&std::fs::read(path).context(|| path.to_owned())?)
            .context(|| path.to_owned())?;
        changes.extend(
            file.into_iter()
                .map(|property| (property.key, Some(property.value))),
        );
    }

    for setting in flags.values(&["add-config"]).into_iter().flat_map(settings) {
        let (name, value) = setting
            .split_once('=')
            .ok_or_else(|| Failure::new("--add-config takes name=value,name=[a,b]"))?;
        changes.push((name.trim().to_owned(), Some(value.trim().to_owned())));
    }

    let deleted = flags
        .values(&["delete-config"])
        .into_iter()
        .flat_map(|list| list.split(','));
    changes.extend(deleted.map(|name| (name.trim().to_owned(), None)));
    Ok(changes)
}

/// Splits `a=1,b=[2,3]` into settings. Commas within brackets belong to the value, and the brackets
/// do not.
pub(super) fn settings(text: &str) -> Vec<String> {
    let mut settings = vec![String::new()];
    let mut is_inside = false;
    for c in text.chars() {
        match c {
            '[' | ']' => is_inside = c == '[',
            ',' if !is_inside => settings.push(String::new()),
            _ => settings.last_mut().expect("there is always one").push(c),
        }
    }
    settings
}

async fn describe(
    admin: &Admin,
    kind: ResourceType,
    entity: &Entity,
    with_all: bool,
) -> Result<(), Failure> {
    let names: Vec<String> = match (kind, &entity.name) {
        (_, Some(_)) => vec![entity.named().unwrap_or_default().to_owned()],
        (ResourceType::Topic, None) => admin
            .list_topics(/* include_internal */ true)
            .await?
            .iter()
            .map(|topic| topic.name.to_string())
            .collect(),
        (ResourceType::Group, None) => admin
            .list_groups(/* states */ &[], /* kinds */ &[])
            .await?
            .into_iter()
            .map(|group| group.id)
            .collect(),
        (ResourceType::Broker, None) => {
            let brokers = admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .brokers;
            brokers
                .iter()
                .map(|node| node.broker.id.to_string())
                .chain([String::new()])
                .collect()
        }
        _ => {
            return Err(Failure::new(format!(
                "specify the {} with --entity-name",
                entity.kind
            )));
        }
    };

    let resources: Vec<_> = names
        .into_iter()
        .map(|name| ConfigResource { kind, name })
        .collect();
    let outcomes = admin
        .describe_configs(&resources, /* include_documentation */ false)
        .await?;
    // Kafka's tool answers a single missing topic with this line, and not with a failure.
    if let [
        (
            topic,
            Err(Refusal {
                code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                ..
            }),
        ),
    ] = &outcomes[..]
    {
        return print([format!(
            "The topic '{}' doesn't exist and doesn't have dynamic config.",
            topic.name
        )]);
    }

    let mut described = all_done(outcomes)?;
    // The default of all brokers has the empty name, and is printed last.
    described.sort_by_key(|(resource, _)| resource.name.is_empty());
    for (ConfigResource { name, .. }, mut entries) in described {
        let own = match kind {
            ResourceType::Topic => ConfigSource::DynamicTopic,
            ResourceType::Broker if name.is_empty() => ConfigSource::DynamicDefaultBroker,
            ResourceType::Broker => ConfigSource::DynamicBroker,
            ResourceType::BrokerLogger => ConfigSource::DynamicBrokerLogger,
            ResourceType::ClientMetrics => ConfigSource::ClientMetrics,
            ResourceType::Group => ConfigSource::Group,
        };
        entries.retain(|entry| with_all || entry.source == own);
        entries.sort_by(|one, other| one.name.cmp(&other.name));

        let head = match name.as_str() {
            "" => format!("Default configs for {}s in the cluster are:", entity.kind),
            _ => format!(
                "{} configs for {} {name} are:",
                if with_all { "All" } else { "Dynamic" },
                entity.kind
            ),
        };
        print([head].into_iter().chain(entries.iter().map(line)))?;
    }
    Ok(())
}

fn line(entry: &ConfigEntry) -> String {
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonyms: Vec<_> = entry
        .synonyms
        .iter()
        .map(|synonym| {
            format!(
                "{}:{}={}",
                source_name(synonym.source),
                synonym.name,
                text(&synonym.value)
            )
        })
        .collect();
    format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        entry.name,
        text(&entry.value),
        entry.is_sensitive,
        synonyms.join(", ")
    )
}

fn source_name(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::DynamicTopic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::StaticBroker => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        ConfigSource::DynamicBrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
        ConfigSource::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        ConfigSource::Group => "DYNAMIC_GROUP_CONFIG",
        ConfigSource::Unknown(_) => "UNKNOWN",
    }
}

/// Changes quotas and SCRAM credentials. All values are parsed before the first change is made.
async fn alter_quotas(
    admin: &Admin,
    entities: &[Entity],
    changes: &[Change],
) -> Result<(), Failure> {
    let mut quotas = Vec::new();
    let mut credentials = Vec::new();
    for (name, value) in changes {
        match ScramMechanism::ALL
            .iter()
            .find(|mechanism| mechanism.mechanism_name() == name)
        {
            Some(&mechanism) => {
                credentials.push((mechanism, value.as_deref().map(credential).transpose()?))
            }
            None => quotas.push((
                name.as_str(),
                value
                    .as_deref()
                    .map(str::parse::<f64>)
                    .transpose()
                    .context(|| name.clone())?,
            )),
        }
    }

    let user = if entities[0].kind == "user" && entities.len() == 1 {
        entities[0].named()
    } else {
        None
    };
    for (mechanism, credential) in credentials {
        let user = user.ok_or_else(|| {
            Failure::new("a SCRAM credential belongs to one user; give --user NAME")
        })?;
        match credential {
            Some((iterations, password)) => {
                admin
                    .set_user_scram_credential(
                        user,
                        ScramCredentialInfo {
                            mechanism,
                            iterations,
                        },
                        password,
                    )
                    .await?;
            }
            None => admin.delete_user_scram_credential(user, mechanism).await?,
        }
    }

    if !quotas.is_empty() {
        let part = |kind| {
            entities
                .iter()
                .find(|entity| entity.kind == kind)
                .and_then(|entity| entity.name.clone())
        };
        let entity = QuotaEntity {
            user: part("user"),
            client_id: part("client"),
            ip: part("ip"),
        };
        admin.alter_client_quotas(&entity, &quotas).await?;
    }
    Ok(())
}

/// Reads `iterations=8192,password=secret`, where the iterations may be left out.
fn credential(text: &str) -> Result<(u32, &str), Failure> {
    let parsed = match text
        .strip_prefix("iterations=")
        .and_then(|rest| rest.split_once(','))
    {
        Some((count, rest)) => count.parse().ok().zip(rest.strip_prefix("password=")),
        None => text
            .strip_prefix("password=")
            .map(|password| (ITERATIONS_MIN, password)),
    };
    parsed.ok_or_else(|| {
        Failure::new(
            "a SCRAM credential must have the form [password=TEXT] or [iterations=N,password=TEXT]",
        )
    })
}

async fn describe_quotas(admin: &Admin, entities: &[Entity]) -> Result<(), Failure> {
    let mut lines = Vec::new();
    for (found, quotas) in admin.describe_client_quotas().await? {
        let parts = [
            ("user", "user-principal", found.user),
            ("client", "client-id", found.client_id),
            ("ip", "ip", found.ip),
        ];
        // A quota is meant if it has exactly the entity types that were asked for, with their names where given.
        let is_meant = parts.iter().all(|(kind, _, name)| {
            match entities.iter().find(|entity| entity.kind == *kind) {
                Some(asked) => name.is_some() && (asked.name.is_none() || asked.name == *name),
                None => name.is_none(),
            }
        });

        let owners = parts
            .iter()
            .filter_map(|(_, word, name)| match name.as_ref()? {
                QuotaName::Named(name) => Some(format!("{word} '{name}'")),
                QuotaName::Default => Some(format!("the default {word}")),
            });
        let values: Vec<_> = quotas
            .iter()
            .map(|(name, value)| format!("{name}={}", java_number(*value)))
            .collect();
        if is_meant {
            lines.push(format!(
                "Quota configs for {} are {}",
                owners.collect::<Vec<_>>().join(", "),
                values.join(", ")
            ));
        }
    }

    // Users also have SCRAM credentials, but the default user has none. An empty list asks for all users.
    if let [
        entity @ Entity {
            kind: "user",
            name: None | Some(QuotaName::Named(_)),
            ..
        },
    ] = entities
    {
        for (user, credentials) in admin
            .describe_user_scram_credentials(entity.named().as_slice())
            .await?
        {
            let texts: Vec<_> = credentials
                .iter()
                .map(|credential| {
                    format!(
                        "{}=iterations={}",
                        credential.mechanism.mechanism_name(),
                        credential.iterations
                    )
                })
                .collect();
            lines.push(format!(
                "SCRAM credential configs for user-principal '{user}' are {}",
                texts.join(", ")
            ));
        }
    }
    print(lines)
}

/// Formats a double as Java does, with an exponent from ten million on.
fn java_number(number: f64) -> String {
    match format!("{number:E}").split_once('E') {
        Some((digits, exponent)) if number >= 1e7 => {
            format!(
                "{digits}{}E{exponent}",
                if digits.contains('.') { "" } else { ".0" }
            )
        }
        _ => format!("{number:?}"),
    }
}
