//! `klamm config list`.

use std::collections::BTreeSet;

use clap::Args;
use klamm_client::{Admin, ConfigEntry, ConfigResource};
use klamm_protocol::ErrorCode;
use serde_json::{Value, json};

use crate::commands::config::resource::{is_own, name_of, shown_value};
use crate::connection::Connection;
use crate::terminal::advice::explain_code;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const DENIALS: [ErrorCode; 3] = [
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
];

/// List all dynamic settings of topics, brokers, groups and the cluster
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm config list")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let include_documentation = false;
        let answers = admin
            .describe_configs(&resources(&admin).await?, include_documentation)
            .await?;

        let refusals = answers
            .iter()
            .filter_map(|(_, entries)| entries.as_ref().err());
        let refused = refusals.map(|refusal| refusal.code);
        let denied = BTreeSet::from_iter(
            refused
                .filter(|code| DENIALS.contains(code))
                .map(explain_code),
        );
        for reason in denied {
            note(&format!("some settings are not listed: {reason}"));
        }

        // A resource is skipped if it may not be described, or was deleted in the meantime.
        let seen = answers
            .into_iter()
            .filter_map(|(resource, entries)| Some((resource, entries.ok()?)));
        // `is_own` keeps the values that were set at run time for that very resource, and no inherited ones.
        let changed: Vec<(ConfigResource, ConfigEntry)> = seen
            .flat_map(|(resource, entries)| {
                entries
                    .into_iter()
                    .map(move |entry| (resource.clone(), entry))
            })
            .filter(|(resource, entry)| is_own(resource, entry))
            .collect();

        let mut output = Output::stdout();
        if self.json {
            output.json(&changed.iter().map(as_json).collect())?;
        } else {
            output.bytes(table_of(&changed).render().as_bytes())?;
        }
        output.flush()
    }
}

/// Returns all resources that can have settings of their own.
async fn resources(admin: &Admin) -> Result<Vec<ConfigResource>, Failure> {
    let topics = admin.list_topics(true).await?;
    let brokers = admin.describe_cluster(false).await?.brokers;
    let groups = admin.list_groups(&[], &[]).await?;

    let cluster = [ConfigResource::broker(None)];
    Ok(cluster
        .into_iter()
        .chain(
            brokers
                .iter()
                .map(|node| ConfigResource::broker(Some(node.broker.id))),
        )
        .chain(
            topics
                .iter()
                .map(|topic| ConfigResource::topic(&*topic.name)),
        )
        .chain(
            groups
                .into_iter()
                .map(|group| ConfigResource::group(group.id)),
        )
        .collect())
}

fn table_of(changed: &[(ConfigResource, ConfigEntry)]) -> Table {
    let mut table = Table::new(&["WHOSE", "NAME", "VALUE"]);
    for (resource, entry) in changed {
        table.row([
            name_of(resource),
            entry.name.clone(),
            shown_value(entry).to_owned(),
        ]);
    }
    table
}

fn as_json((resource, entry): &(ConfigResource, ConfigEntry)) -> Value {
    json!({ "whose": name_of(resource), "name": entry.name, "value": entry.value })
}
