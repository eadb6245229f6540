//! The tools that ask about the cluster itself: `kafka-broker-api-versions`, `kafka-cluster` and
//! `kafka-metadata-quorum`.

use klamm_client::{Admin, Broker, ClusterNode, Quorum, QuorumReplica, Uuid};
use klamm_protocol::ApiKey;
use klamm_protocol::messages::api_versions_response::ApiVersion;
use klamm_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::flags::Flags;
use super::{print, print_deprecation};
use crate::terminal::failure::Failure;

pub(super) const OPTIONS: &str = "b= c= C= bootstrap-controller= config= include-fenced-brokers";

pub(super) async fn api_versions(flags: &Flags) -> Result<(), Failure> {
    // Health checks rely on this tool to give up at once, as Kafka's does.
    print_api_versions(flags, &flags.connection()?.impatient().admin()?).await
}

async fn print_api_versions(flags: &Flags, admin: &Admin) -> Result<(), Failure> {
    for node in serving(admin).await? {
        // An address that only the container's host can reach is no failure for Kafka's tool either.
        let text = match versions_of(flags, admin, &node).await {
            Ok(response) => format!("(\n{}\n)", api_lines(&response.api_keys).join(",\n")),
            Err(error) => format!("ERROR: {error}"),
        };
        let Broker {
            id,
            host,
            port,
            rack,
        } = node;
        let rack = rack.as_deref().unwrap_or("null");
        print([format!(
            "{host}:{port} (id: {id} rack: {rack} isFenced: false) -> {text}"
        )])?;
    }
    Ok(())
}

/// Returns the brokers that are not fenced, or the controllers if the client asks those, by id.
pub(super) async fn serving(admin: &Admin) -> Result<Vec<Broker>, Failure> {
    let cluster = admin.describe_cluster(false).await?;
    let mut nodes: Vec<_> = cluster
        .brokers
        .into_iter()
        .map(|node| node.broker)
        .collect();
    nodes.sort_by_key(|node| node.id);
    Ok(nodes)
}

/// Returns the ids of the [`serving`] nodes.
pub(super) async fn serving_ids(admin: &Admin) -> Result<Vec<i32>, Failure> {
    Ok(serving(admin).await?.iter().map(|node| node.id).collect())
}

/// Asks one of the [`serving`] nodes for its requests and features.
pub(super) async fn versions_of(
    flags: &Flags,
    admin: &Admin,
    node: &Broker,
) -> Result<ApiVersionsResponse<'static>, Failure> {
    let request = ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..ApiVersionsRequest::default()
    };

    if flags.controllers().is_none() {
        // Any metadata gives the client the addresses under which it finds brokers by their ids.
        admin.describe_topics([""; 0]).await?;
        return Ok(admin
            .connection(Some(node.id))
            .await?
            .call(&request)
            .await?);
    }

    // Controllers serve no metadata.
    let admin = admin_of_controller(flags, node)?;
    Ok(admin.connection(None).await?.call(&request).await?)
}

/// Returns a client that knows the address of this controller, and no other.
fn admin_of_controller(flags: &Flags, node: &Broker) -> Result<Admin, Failure> {
    let Broker { host, port, .. } = node;
    let address = if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    };
    flags.admin_for(Some(&address))
}

fn api_lines(offered: &[ApiVersion]) -> Vec<String> {
    let line = |api: &ApiKey| {
        let versions = match offered.iter().find(|offer| offer.api_key == api.as_i16()) {
            Some(&ApiVersion {
                min_version: min,
                max_version: max,
                ..
            }) => {
                let range = if min == max {
                    max.to_string()
                } else {
                    format!("{min} to {max}")
                };
                format!("{range} [usable: {}]", max.min(api.versions().max))
            }
            None if api.is_on_broker() => "UNSUPPORTED".to_owned(),
            None => return None,
        };
        Some(format!("\t{}({}): {versions}", api.name(), api.as_i16()))
    };
    ApiKey::ALL.iter().filter_map(line).collect()
}

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    let admin = flags.admin()?;
    match flags.words.join(" ").as_str() {
        "api-versions" => {
            print_deprecation(flags, "config")?;
            print_api_versions(flags, &admin).await
        }
        "cluster-id" => print([format!(
            "Cluster ID: {}",
            admin.describe_cluster(false).await?.cluster_id
        )]),
        "list-endpoints" => endpoints(
            &admin
                .describe_cluster(flags.has("include-fenced-brokers"))
                .await?
                .brokers,
            flags.controllers().is_some(),
        ),
        _ => Err(Failure::new(
            "Klamm's kafka-cluster supports only api-versions, cluster-id and list-endpoints; see klamm broker \
             decommission",
        )),
    }
}

/// Prints the nodes in the layout of Kafka's tool, from which the widths come. Controllers have no column STATE.
fn endpoints(nodes: &[ClusterNode], are_controllers: bool) -> Result<(), Failure> {
    let host_width = nodes
        .iter()
        .map(|node| node.broker.host.len())
        .max()
        .unwrap_or(100);
    let rack_width = nodes
        .iter()
        .filter_map(|node| node.broker.rack.as_ref())
        .map(String::len)
        .max()
        .unwrap_or(10);

    let line = |[id, host, port, rack, state, kind]: [&str; 6]| {
        let state = if are_controllers {
            String::new()
        } else {
            format!("{state:<10} ")
        };
        format!("{id:<10} {host:<host_width$} {port:<10} {rack:<rack_width$} {state}{kind:<15}")
    };
    let header = line(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
    let rows = nodes.iter().map(|node: &ClusterNode| {
        let broker = &node.broker;
        let state = if node.is_fenced { "fenced" } else { "unfenced" };
        line([
            &broker.id.to_string(),
            &broker.host,
            &broker.port.to_string(),
            broker.rack.as_deref().unwrap_or("null"),
            state,
            if are_controllers {
                "controller"
            } else {
                "broker"
            },
        ])
    });

    print([header].into_iter().chain(rows))
}

pub(super) async fn quorum(flags: &Flags) -> Result<(), Failure> {
    if flags.words != ["describe"] {
        return Err(Failure::new(
            "Klamm's kafka-metadata-quorum supports only describe; use klamm quorum to add and remove voters",
        ));
    }
    let action = flags.action(&["status", "replication"])?;

    let admin = flags.admin()?;
    let quorum = admin.describe_quorum().await?;
    let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader);
    let leader = leader.ok_or_else(|| Failure::new("the metadata quorum has no leader"))?;
    match action {
        "status" => print(status(
            &admin.describe_cluster(false).await?.cluster_id,
            &quorum,
            leader,
        )),
        _ => print(replication(&quorum, leader)),
    }
}

fn status(cluster_id: &str, quorum: &Quorum, leader: &QuorumReplica) -> [String; 8] {
    let slowest = quorum
        .voters
        .iter()
        .min_by_key(|voter| voter.log_end_offset)
        .unwrap_or(leader);
    let lag_ms = match slowest.last_caught_up_ms {
        _ if slowest.log_end_offset == leader.log_end_offset => 0,
        // The leader does not know when this voter was last caught up, and -1 stands for unknown.
        ..0 => -1,
        caught_up_ms => leader.last_caught_up_ms - caught_up_ms,
    };

    let list = |replicas: &[QuorumReplica]| {
        let node = |replica: &QuorumReplica| {
            let directory = (replica.directory_id != Uuid::ZERO)
                .then(|| format!(", \"directoryId\": \"{}\"", replica.directory_id));
            format!(
                "{{\"id\": {}{}}}",
                replica.id,
                directory.unwrap_or_default()
            )
        };
        format!(
            "[{}]",
            replicas.iter().map(node).collect::<Vec<_>>().join(", ")
        )
    };

    let facts = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", leader.id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        (
            "MaxFollowerLag:",
            (leader.log_end_offset - slowest.log_end_offset).to_string(),
        ),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", list(&quorum.voters)),
        ("CurrentObservers:", list(&quorum.observers)),
    ];
    facts.map(|(name, value)| format!("{name:<24}{value}"))
}

fn replication(quorum: &Quorum, leader: &QuorumReplica) -> Vec<String> {
    let head = [
        "NodeId",
        "DirectoryId",
        "LogEndOffset",
        "Lag",
        "LastFetchTimestamp",
        "LastCaughtUpTimestamp",
        "Status",
    ];
    let followers = quorum
        .voters
        .iter()
        .filter(|voter| voter.id != leader.id)
        .map(|voter| (voter, "Follower"));
    let all = [(leader, "Leader")].into_iter().chain(followers).chain(
        quorum
            .observers
            .iter()
            .map(|observer| (observer, "Observer")),
    );

    let mut rows = vec![head.map(str::to_owned)];
    rows.extend(all.map(|(replica, status)| {
        let numbers = [
            replica.log_end_offset,
            leader.log_end_offset - replica.log_end_offset,
            replica.last_fetch_ms,
            replica.last_caught_up_ms,
        ];
        let [end, lag, fetched, caught_up] = numbers.map(|number| number.to_string());
        [
            replica.id.to_string(),
            replica.directory_id.to_string(),
            end,
            lag,
            fetched,
            caught_up,
            status.to_owned(),
        ]
    }));

    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let line = |row: &[String; 7]| {
        (0..7)
            .map(|column| format!("{:<1$}\t", row[column], width(column)))
            .collect()
    };
    rows.iter().map(line).collect()
}
