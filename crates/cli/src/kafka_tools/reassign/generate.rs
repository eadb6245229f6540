//! `--generate`: proposes to spread topics over some brokers, and changes nothing.

use klamm_backlog::Error;
use klamm_client::Admin;
use klamm_operations::moves;
use klamm_operations::placement::{Place, Places, spread};

use super::{TOPICS, replicas};
use crate::commands::partition::reassign::plan::Directories;
use crate::kafka_tools::cluster::serving;
use crate::kafka_tools::flags::Flags;
use crate::kafka_tools::print;
use crate::terminal::failure::{Failure, note};
use crate::terminal::plan_file;

pub(super) async fn run(flags: &Flags, admin: &Admin) -> Result<(), Failure> {
    let topics = plan_file::read(flags.required(TOPICS)?, plan_file::topics)?;
    let places = places(flags, admin).await?;
    let current = replicas::current(admin, topics.iter().map(String::as_str).collect()).await?;
    let found = replicas::topics_of(&current);
    if let Some(topic) = topics.iter().find(|topic| !found.contains(topic.as_str())) {
        return Err(Failure::new(format!("Topic {topic} not found.")));
    }

    // A partition that is moving has more replicas for a while, and must not keep that number.
    let under_way = admin.list_partition_reassignments(None).await?;
    let settled = moves::settled(current.clone(), &under_way);
    let proposed = spread(&settled, &places).map_err(Error::from)?;

    print([
        "Current partition replica assignment",
        &replicas::rollback(admin, &current).await?,
        "",
        "Proposed partition reassignment configuration",
        &replicas::as_line(&proposed, &Directories::new()),
    ])
}

/// Returns the brokers of `--broker-list` that are serving.
async fn places(flags: &Flags, admin: &Admin) -> Result<Places, Failure> {
    let named: Vec<i32> = flags.list("broker-list")?;
    let brokers = serving(admin).await?;

    let mut places = Places::new();
    for id in named {
        let Some(broker) = brokers.iter().find(|broker| broker.id == id) else {
            note(&format!(
                "broker {id} is down or unknown, so the proposal leaves it out"
            ));
            continue;
        };
        let rack = if flags.has("disable-rack-aware") {
            None
        } else {
            broker.rack.clone()
        };
        if places.insert(id, Place::new(rack, true)).is_some() {
            return Err(Failure::new(format!("--broker-list names {id} twice")));
        }
    }

    let with_rack = places.values().filter(|place| place.rack.is_some()).count();
    if with_rack > 0 && with_rack < places.len() {
        return Err(Failure::new(
            "only some of these brokers have a rack; --disable-rack-aware plans without racks",
        ));
    }
    Ok(places)
}
