//! The balancer's throttles. They are recognisable, so that a successor takes off exactly these.
//!
//! In a topic's list of throttled replicas, the balancer's entries follow [`MARK`], which names no replica.
//! The setting [`OWN_RATES`] names its rates, and is written in one change with them. Entries and rates of users
//! are left as they are.
//!
//! Apache Kafka cannot show that setting, and rates that a balancer of 75f4ba5 has left behind lack it. There the
//! ending of a rate decides.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_backlog::Error;
use klamm_backlog::error::all;
use klamm_client::unstable::offers;
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigResource, ErrorCode, TopicPartition};
use klamm_protocol::ApiKey;
use klamm_protocol::extensions::old_spellings::balancer_rates;
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use tokio::time::{Instant, sleep};

use super::Step;

const MARK: &str = "2147483647:2147483647";
/// The names of the balancer's rates with commas between them, or [`NO_RATES`].
const OWN_RATES: &str = "klamm.balance.replication.throttled.rates";
const NO_RATES: &str = "none";
/// Tells the cluster's next balancer that a wave has throttles to take off, even if balancing is off by then.
const IN_FLIGHT: &str = "klamm.balance.in.flight";
const LISTS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];
const RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
/// The `metadata.version` of Kafka 4.0. Some older brokers ignore a rate that is set for the whole cluster.
const CLUSTER_RATES_SINCE: i16 = 22;
/// How long a broker may take to show a setting that the controller has accepted.
const SHOWN_WITHIN: Duration = Duration::from_secs(3);
const TOPICS_PER_REQUEST: usize = 1_000;
/// The resource type of a topic's settings.
const TOPIC: i8 = 2;

type Changes = Vec<(ConfigResource, Vec<AlterConfig>)>;
/// The entries of the leaders' and of the followers' list, by topic.
type Lists = BTreeMap<String, [Vec<String>; 2]>;

/// Throttles the copies of these steps. It writes only what is missing, so it may be called again and again.
/// `node` is the broker whose balancer runs the steps; `None` if a person's command does.
pub(super) async fn set(
    admin: &Admin,
    steps: &[Step],
    rate: u64,
    node: Option<i32>,
) -> Result<(), Error> {
    // The last three digits are replaced by a fixed ending, by which a balancer recognises its rates.
    let rate = balancer_rates::with_ending(rate).to_string();
    let wanted = entries(steps);
    let present_lists = lists(admin, wanted.keys().cloned().collect()).await?;

    let mut changes = Changes::new();
    for present in rates(admin).await? {
        let mut due = present.to_set(&rate, has_mark(&present_lists));
        if let Some(id) = node
            && !present.values.contains_key(IN_FLIGHT)
        {
            due.push(change(IN_FLIGHT, Some(&format!("node {id}"))));
        }
        changes.push((present.holder, due));
    }

    for (topic, present) in present_lists {
        let mut due = Vec::new();
        for ((name, present), own) in LISTS.iter().zip(&present).zip(&wanted[&topic]) {
            let (of_users, _) = parted(present);
            let list = [of_users, &[MARK.to_owned()], own].concat();
            // A star has all replicas throttled already, and may not stand beside other entries.
            if *present != list && *present != ["*"] {
                due.push(change(name, Some(&list.join(","))));
            }
        }
        changes.push((ConfigResource::topic(topic), due));
    }
    alter(admin, changes).await
}

/// Takes off the throttles of these steps.
pub(super) async fn clear(admin: &Admin, steps: &[Step]) -> Result<(), Error> {
    let wanted = entries(steps);
    let deadline = Instant::now() + SHOWN_WITHIN;

    // A short wave is over before every broker knows of its throttles.
    loop {
        let present = lists(admin, wanted.keys().cloned().collect()).await?;
        let is_shown = present.iter().all(|(topic, [_, followers])| {
            let [_, wanted_followers] = &wanted[topic];
            parted(followers).1 == Some(wanted_followers.as_slice())
        });
        let has_rates = rates(admin)
            .await?
            .iter()
            .any(|rates| !rates.values.is_empty());
        if (is_shown && has_rates) || Instant::now() >= deadline {
            return ThrottledReplicas(present).remove(admin).await;
        }
        sleep(Duration::from_millis(50)).await;
    }
}

/// The lists of throttled replicas, as they were found.
pub(super) struct ThrottledReplicas(Lists);

impl ThrottledReplicas {
    /// Reads the lists of all topics.
    pub(super) async fn find(admin: &Admin) -> Result<Self, Error> {
        let topics = admin
            .list_topics(true)
            .await?
            .iter()
            .map(|topic| topic.name.to_string())
            .collect();
        Ok(Self(lists(admin, topics).await?))
    }

    /// Whether a balancer has begun the copy of a partition to this broker.
    pub(super) fn has(&self, partition: &TopicPartition, broker: i32) -> bool {
        let own = self
            .0
            .get(&*partition.topic)
            .and_then(|[_, followers]| parted(followers).1);
        own.is_some_and(|own| own.contains(&format!("{}:{broker}", partition.partition)))
    }

    /// Removes the balancer's entries, and then its rates with the flag that says that there is work left.
    pub(super) async fn remove(self, admin: &Admin) -> Result<(), Error> {
        let is_marked = has_mark(&self.0);
        let of_topic = |(topic, lists): (String, [Vec<String>; 2])| {
            let marked = LISTS
                .iter()
                .zip(&lists)
                .filter(|(_, list)| parted(list).1.is_some());
            let restored = marked.map(|(name, list)| {
                change(
                    name,
                    Some(parted(list).0.join(","))
                        .filter(|of_users| !of_users.is_empty())
                        .as_deref(),
                )
            });
            (ConfigResource::topic(topic), restored.collect())
        };
        alter(admin, self.0.into_iter().map(of_topic).collect()).await?;

        let of_holder = |present: Rates| (present.holder.clone(), present.to_remove(is_marked));
        alter(
            admin,
            rates(admin).await?.into_iter().map(of_holder).collect(),
        )
        .await
    }
}

/// The rates of the cluster or of one broker.
struct Rates {
    holder: ConfigResource,
    /// Those of [`RATES`], [`OWN_RATES`] and [`IN_FLIGHT`] that are set.
    values: BTreeMap<String, String>,
    /// Whether the cluster knows [`OWN_RATES`].
    keeps_record: bool,
}

impl Rates {
    /// Whether a rate is set, and by a balancer. `is_marked` says whether a topic has entries of a balancer.
    fn is_own(&self, name: &str, is_marked: bool) -> bool {
        // A user may replace the balancer's rate during a wave, and then it is the user's.
        let has_ending = self
            .values
            .get(name)
            .is_some_and(|rate| balancer_rates::has_ending(rate));
        has_ending
            && match self.values.get(OWN_RATES) {
                Some(record) => record.split(',').any(|own| own == name),
                // A balancer that keeps no record is known by its other traces.
                None => !self.keeps_record || is_marked || self.values.contains_key(IN_FLIGHT),
            }
    }

    /// Returns the changes that set every rate which no user has set, with their record.
    fn to_set(&self, rate: &str, is_marked: bool) -> Vec<AlterConfig> {
        let is_free =
            |name: &&str| !self.values.contains_key(*name) || self.is_own(name, is_marked);
        let own: Vec<&str> = RATES.into_iter().filter(is_free).collect();
        let record = if own.is_empty() {
            NO_RATES.to_owned()
        } else {
            own.join(",")
        };

        let mut wanted: Vec<(&str, &str)> = own.iter().map(|name| (*name, rate)).collect();
        if self.keeps_record {
            wanted.push((OWN_RATES, record.as_str()));
        }
        wanted.retain(|(name, value)| self.values.get(*name).map(String::as_str) != Some(*value));
        wanted
            .into_iter()
            .map(|(name, value)| change(name, Some(value)))
            .collect()
    }

    /// Returns the changes that remove all that a balancer has set.
    fn to_remove(&self, is_marked: bool) -> Vec<AlterConfig> {
        let is_own = |name: &&String| {
            *name == IN_FLIGHT || *name == OWN_RATES || self.is_own(name, is_marked)
        };
        self.values
            .keys()
            .filter(is_own)
            .map(|name| change(name, None))
            .collect()
    }
}

fn has_mark(lists: &Lists) -> bool {
    lists
        .values()
        .flatten()
        .any(|list| parted(list).1.is_some())
}

/// Returns the entries of users, and the balancer's if the list has the mark.
fn parted(list: &[String]) -> (&[String], Option<&[String]>) {
    match list.iter().position(|entry| entry == MARK) {
        Some(at) => (&list[..at], Some(&list[at + 1..])),
        None => (list, None),
    }
}

fn entries(steps: &[Step]) -> Lists {
    let mut lists = Lists::new();
    for step in steps.iter().filter(|step| step.adding().next().is_some()) {
        let entry = |broker: i32| format!("{}:{broker}", step.partition.partition);
        let [leaders, followers] = lists.entry(step.partition.topic.to_string()).or_default();
        leaders.extend(step.before.iter().copied().map(entry));
        followers.extend(step.adding().map(entry));
    }
    lists
}

/// Returns the lists of these topics. Topics that are gone are left out.
async fn lists(admin: &Admin, topics: BTreeSet<String>) -> Result<Lists, Error> {
    let mut lists = Lists::new();
    for topics in Vec::from_iter(topics).chunks(TOPICS_PER_REQUEST) {
        // `Admin::describe_configs` would fetch all settings of each topic, and this request asks for only two.
        let resource = |topic: &String| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: topic.clone().into(),
            configuration_keys: Some(LISTS.map(Into::into).into()),
        };
        let resources = topics.iter().map(resource).collect();
        let request = DescribeConfigsRequest {
            resources,
            ..DescribeConfigsRequest::default()
        };

        let any_broker = None;
        for result in admin
            .connection(any_broker)
            .await?
            .call(&request)
            .await?
            .results
        {
            let topic = result.resource_name.to_string();
            let code = result.error_code;
            if code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                continue;
            } else if code.is_error() {
                let refusal = klamm_client::Refusal {
                    code,
                    message: None,
                };
                return Err(Error::Refused(vec![(
                    format!("the settings of topic {topic}"),
                    refusal,
                )]));
            }

            let list = |name| {
                let value = result
                    .configs
                    .iter()
                    .find(|config| config.name == name)
                    .and_then(|config| config.value.as_deref());
                let entries = value.unwrap_or_default().split(',').map(str::trim);
                entries
                    .filter(|entry| !entry.is_empty())
                    .map(str::to_owned)
                    .collect()
            };
            lists.insert(topic, LISTS.map(list));
        }
    }
    Ok(lists)
}

/// Returns the resources that get the rates, with those that they have. One rate for the whole cluster can be
/// taken off while a broker is down.
async fn rates(admin: &Admin) -> Result<Vec<Rates>, Error> {
    // Brokers that offer Klamm's request DescribeNode also know `OWN_RATES`.
    let any_broker = None;
    let keeps_record = offers(&admin.connection(any_broker).await?, ApiKey::DescribeNode);
    let newest = admin
        .describe_features()
        .await?
        .supported
        .get("metadata.version")
        .map(|range| range.max);

    let holders = if newest.is_some_and(|level| level >= CLUSTER_RATES_SINCE) {
        let all_brokers = None;
        vec![ConfigResource::broker(all_brokers)]
    } else {
        let include_fenced = false;
        let brokers = admin.describe_cluster(include_fenced).await?.brokers;
        brokers
            .iter()
            .map(|node| ConfigResource::broker(Some(node.broker.id)))
            .collect()
    };

    let include_documentation = false;
    let outcomes = admin
        .describe_configs(&holders, include_documentation)
        .await?;
    let described = all(outcomes, name_of)?;
    let present = |(holder, entries): (_, Vec<klamm_client::ConfigEntry>)| {
        let is_wanted =
            |name: &str| name == IN_FLIGHT || name == OWN_RATES || RATES.contains(&name);
        let set = entries
            .into_iter()
            .filter(|entry| entry.is_set() && is_wanted(&entry.name));
        let values: BTreeMap<_, _> = set
            .filter_map(|entry| Some((entry.name, entry.value?)))
            .collect();
        Rates {
            holder,
            values,
            keeps_record,
        }
    };
    Ok(described.into_iter().map(present).collect())
}

fn change(name: &str, value: Option<&str>) -> AlterConfig {
    let change = value.map_or(ConfigChange::Delete, |value| {
        ConfigChange::Set(value.to_owned())
    });
    AlterConfig {
        name: name.to_owned(),
        change,
    }
}

async fn alter(admin: &Admin, mut changes: Changes) -> Result<(), Error> {
    changes.retain(|(_, changes)| !changes.is_empty());
    if changes.is_empty() {
        return Ok(());
    }

    let mut outcomes = admin.alter_configs(&changes, false).await?;
    outcomes.retain(
        |(_, outcome)| !matches!(outcome, Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    );
    all(outcomes, name_of).map(drop)
}

fn name_of(resource: &ConfigResource) -> String {
    format!(
        "the throttle of {}",
        if resource.name.is_empty() {
            "the cluster"
        } else {
            &resource.name
        }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: &str = RATES[0];

    fn present(values: &[(&str, &str)], keeps_record: bool) -> Rates {
        let values = values
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        Rates {
            holder: ConfigResource::broker(None),
            values,
            keeps_record,
        }
    }

    fn apply(rates: &mut Rates, changes: Vec<AlterConfig>) {
        for AlterConfig { name, change } in changes {
            match change {
                ConfigChange::Set(value) => rates.values.insert(name, value),
                _ => rates.values.remove(&name),
            };
        }
    }

    #[test]
    fn a_users_rate_stays_whatever_it_ends_in() {
        let before = [(LEADER, "1000557")];
        let mut rates = present(&before, true);
        assert!(rates.to_remove(false).is_empty());
        for (rate, is_marked) in [("5000557", false), ("9000557", true)] {
            let changes = rates.to_set(rate, is_marked);
            apply(&mut rates, changes);
            assert_eq!(
                RATES.map(|name| rates.values[name].as_str()),
                ["1000557", rate, rate]
            );
            assert!(rates.to_set(rate, true).is_empty());
        }
        let changes = rates.to_remove(true);
        apply(&mut rates, changes);
        assert_eq!(rates.values, present(&before, true).values);
    }

    #[test]
    fn a_rate_that_a_user_replaces_during_a_wave_stays() {
        let rates = present(&[(LEADER, "42"), (OWN_RATES, LEADER)], true);
        assert!(!rates.is_own(LEADER, true));
    }

    #[test]
    fn rates_without_a_record_are_known_by_their_ending() {
        let left = (LEADER, "1000557");
        assert!(present(&[left], true).is_own(LEADER, true));
        assert!(present(&[left, (IN_FLIGHT, "node 1")], true).is_own(LEADER, false));
        assert!(present(&[left], false).is_own(LEADER, false));
        assert_eq!(present(&[], false).to_set("1557", false).len(), RATES.len());
    }
}
