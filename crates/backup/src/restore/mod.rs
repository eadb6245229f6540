//! Plans a restore. Planning reads the place and the cluster, and changes neither.

mod appends;
mod batches;
mod execute;
mod others;
mod source;
mod tier;

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Admin, NewTopic};
use klamm_config::setting::Scope;
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole, MirrorState};
use klamm_operations::definitions::{self, Settings};
use klamm_operations::time::now_ms;
use klamm_remote::Place;
use serde::Serialize;

pub(crate) use self::source::check_coverage;
use self::source::{Source, Span};
use crate::format::{CatalogRef, Group, TopicState};
use crate::limits::TOPICS_PER_REQUEST_MAX;
use crate::store::Store;
use crate::users::Credential;
use crate::{Error, Moment, Selection, Work, cluster, points};

/// Stands for the peer's cluster in a topic's mirror state, so that no mirror takes the topic for its own.
const PEER: &str = "klamm-restore";

/// The options of a restore.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The topics. If it names none, users, settings, ACLs and quotas come back too.
    pub selection: Selection,
    /// New names by the names in the backup.
    pub renames: BTreeMap<String, String>,
    /// The state to bring back.
    pub moment: Moment,
    /// Settings for every topic, over those of the backup.
    pub settings: Settings,
    /// `None` takes the backup's, as far as the cluster has the brokers.
    pub replication_factor: Option<i16>,
    /// Whether partitions are restored although they lack records.
    pub is_partial: bool,
    /// Whether the offsets of groups are left out.
    pub skips_groups: bool,
    /// Whether users, settings of brokers and groups, ACLs and quotas are left out.
    pub is_only_topics: bool,
}

/// The things that a restore will do.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Plan {
    /// The number and the time of the restore point; `None` for a tier.
    pub point: Option<(u64, i64)>,
    /// The topics.
    pub topics: Vec<TopicPlan>,
    /// The groups that get offsets.
    pub groups: Vec<String>,
    /// The users that are created.
    pub users: Vec<String>,
    /// The settings, ACLs and quotas that are added.
    pub changes: Vec<String>,
    /// Things that will not be as they were.
    pub warnings: Vec<String>,
    /// Reasons why it cannot be carried out.
    pub obstacles: Vec<String>,
}

/// One topic of a plan.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct TopicPlan {
    /// Its name in the cluster.
    pub name: String,
    /// Its name in the backup.
    pub source: String,
    /// The number of its partitions.
    pub partitions: usize,
    /// Its bytes; for a time, an upper bound.
    pub bytes: u64,
    /// How far it is.
    pub step: Step,
}

/// The next step for a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Step {
    /// It is created and filled.
    Create,
    /// An interrupted restore has created it.
    Continue,
    /// The same restore has finished it, and it is left alone.
    Done,
}

/// The result of a restore.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Outcome {
    /// The bytes of batches that were written.
    pub bytes: u64,
    /// The transactions that were open, and are aborted.
    pub aborted: BTreeSet<String>,
}

/// A planned restore.
pub struct Restore {
    admin: Admin,
    store: Store,
    stages: Vec<Vec<CatalogRef>>,
    time_ms: i64,
    targets: Vec<Target>,
    groups: BTreeMap<String, Group>,
    users: Vec<Credential>,
    /// The changes before the records, and those after them.
    changes: [definitions::Plan; 2],
    plan: Plan,
}

struct Target {
    topic: NewTopic,
    inherited: Settings,
    spans: Vec<Span>,
    /// Names the source topic and the moment.
    copy: MirrorState,
    role: MirrorRole,
    step: Step,
}

impl Restore {
    /// Plans the restore of a backup, or of the topics in the store of tiered storage.
    ///
    /// # Errors
    /// An object that the restore needs is missing or has another size, or a manifest or catalog is damaged.
    pub fn prepare(admin: Admin, place: Place, options: &RestoreOptions) -> Work<'_, Self> {
        Box::pin(async move {
            let store = Store(place);
            let present = cluster::topics(&admin).await?;
            let states = states(&admin, &present.keys().map(|name| &**name).collect::<Vec<_>>()).await?;
            let (mut source, moment) = open(&store, options, &states).await?;
            let time_ms = if let Moment::Time(ms) = moment { ms } else { i64::MAX };
            let mut manifest = std::mem::take(&mut source.manifest);
            let point = Some((manifest.number, manifest.taken_ms)).filter(|it| it.0 > 0);
            let mut plan = Plan { point, warnings: source.warnings, ..Plan::default() };
            source.topics.retain(|name, _| options.selection.has(name));
            let mut spans: Vec<_> = source.topics.values_mut().flat_map(|(_, spans)| spans).collect();
            source::measure(&store, &source.stages, manifest.number, &mut spans).await?;
            // A topic that only a later point has did not exist at the time, unless a record says so.
            let existed = |it: &Span| {
                it.is_past
                    || it.floor == it.offsets.end && it.logs.contains_key(&0)
                    || it.oldest_ms.is_some_and(|ms| ms <= time_ms)
            };
            source
                .topics
                .retain(|_, (_, spans)| point.is_none() || time_ms == i64::MAX || spans.iter().any(existed));
            let unmatched = options.selection.unmatched(source.topics.keys().map(String::as_str));
            plan.obstacles
                .extend(unmatched.iter().map(|name| format!("the backup has no topic {name} at this time")));
            let gone = manifest.gone.iter().filter(|it| options.selection.has(&it.topic));
            plan.warnings.extend(
                gone.map(|it| {
                    format!("an earlier topic {} was deleted; --point {} has it", it.topic, it.point)
                }),
            );
            plan.warnings.extend(
                manifest.problems.iter().chain(&manifest.unread).map(|it| format!("in the backup, {it}")),
            );
            if !manifest.committing.is_empty() {
                let ids = manifest.committing.join(", ");
                plan.warnings
                    .push(format!("the last transaction of {ids} may be committed in only some partitions"));
            }
            if time_ms != i64::MAX {
                let text =
                    "a transaction that was committing at this time may be committed in only some partitions";
                plan.warnings.push(text.to_owned());
            }
            let (targets, groups, users, changes) = Default::default();
            let mut restore =
                Self { admin, store, stages: source.stages, time_ms, targets, groups, users, changes, plan };
            let brokers = restore.admin.describe_cluster(false).await?.brokers.len() as i16;
            for (name, (state, spans)) in source.topics {
                let mut target = restore.target(&name, state, spans, moment, brokers, options);
                match states.get(&target.topic.name).filter(|it| target.state(it.role) == **it) {
                    Some(state) if state.role.is_writable() => (target.role, target.step) = (state.role, Step::Done),
                    Some(state) => (target.role, target.step) = (state.role, Step::Continue),
                    None if present.contains_key(&*target.topic.name) => restore.plan.obstacles.push(format!(
                        "topic {} exists, and is never overwritten; delete it, or add --exclude {name} or --topic {name}=NEW",
                        target.topic.name
                    )),
                    None => {}
                }
                let (partitions, bytes) = (target.spans.len(), target.spans.iter().map(|it| it.bytes).sum());
                restore.plan.topics.push(TopicPlan {
                    name: target.topic.name.clone(),
                    source: name,
                    partitions,
                    bytes,
                    step: target.step,
                });
                restore.targets.push(target);
            }
            restore.validate_topics(|name| present.contains_key(name)).await?;
            restore.plan_groups(&mut manifest, options).await?;
            let is_whole = options.selection.is_whole_cluster();
            if is_whole && !options.is_only_topics {
                restore.plan_users(&manifest).await?;
            }
            if !options.is_only_topics {
                restore.plan_definitions(manifest.definitions, is_whole).await?;
            }
            Ok(restore)
        })
    }

    /// Returns the plan.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    fn target(
        &mut self,
        name: &str,
        state: TopicState,
        spans: Vec<Span>,
        moment: Moment,
        brokers: i16,
        options: &RestoreOptions,
    ) -> Target {
        let Plan { warnings, obstacles, .. } = &mut self.plan;
        for lack in spans.iter().filter_map(|span| span.lack.clone()) {
            match options.is_partial {
                true => warnings.push(lack),
                false => obstacles.push(format!(
                    "the backup is incomplete: {lack}; choose another --point, or add --partial"
                )),
            }
        }
        let (mut configs, mut inherited) = (state.settings, state.inherited);
        configs.extend(options.settings.clone());
        inherited.retain(|name, _| !configs.contains_key(name));
        let is_unknown = |it: &String| {
            klamm_config::table::find(Scope::Topic, it).is_none() && !options.settings.contains_key(it)
        };
        warnings.extend(
            configs
                .extract_if(.., |it, _| is_unknown(it))
                .map(|(it, _)| format!("topic {name} loses {it}, which Klamm does not have")),
        );
        let setting = |name: &str| configs.get(name).or(inherited.get(name));
        let retention_ms =
            setting("retention.ms").and_then(|ms| ms.parse::<i64>().ok()).filter(|ms| *ms >= 0);
        let is_old = |ms| {
            spans
                .iter()
                .filter_map(|it| it.oldest_ms)
                .any(|oldest| (0..now_ms().saturating_sub(ms)).contains(&oldest))
        };
        if setting("cleanup.policy").is_some_and(|it| it.contains("delete"))
            && retention_ms.is_some_and(is_old)
        {
            warnings.push(format!(
                "retention will delete old records of {name} at once; --set retention.ms=-1 keeps them"
            ));
        }
        if options.replication_factor.is_none() && state.replicas > brokers {
            warnings.push(format!("topic {name} gets {brokers} of its {} replicas", state.replicas));
        }
        let replication_factor =
            options.replication_factor.or(Some(state.replicas.min(brokers)).filter(|it| *it > 0));
        let (peer_topic_id, peer_alias) = (state.id.parse().unwrap_or_default(), format!("backup-{moment}"));
        let copy = MirrorState {
            role: MirrorRole::Copy,
            epoch: 0,
            peer_topic_id,
            peer_cluster_id: PEER.to_owned(),
            peer_alias,
        };
        configs.insert(MIRROR_STATE.to_owned(), copy.to_string());
        let name = options.renames.get(name).map_or(name, String::as_str);
        let topic = NewTopic {
            partitions: Some(spans.len() as i32),
            replication_factor,
            configs,
            ..NewTopic::new(name)
        };
        Target { topic, inherited, spans, copy, role: MirrorRole::Copy, step: Step::Create }
    }

    async fn validate_topics(&mut self, exists: impl Fn(&str) -> bool) -> Result<(), Error> {
        let new: Vec<_> =
            self.targets.iter().map(|it| it.topic.clone()).filter(|it| !exists(&it.name)).collect();
        for topics in new.chunks(TOPICS_PER_REQUEST_MAX) {
            for (name, outcome) in self.admin.create_topics(topics, true).await? {
                let Err(refusal) = outcome.map_err(|it| it.to_string()) else { continue };
                if refusal.contains(&format!("Unknown topic config name: {MIRROR_STATE}")) {
                    return Err(Error::Refused(
                        "this cluster cannot take records at their offsets; restore into Klamm".to_owned(),
                    ));
                }
                self.plan.obstacles.push(format!(
                    "topic {name} cannot be created: {refusal}; see --set, --topic and --exclude"
                ));
            }
        }
        Ok(())
    }
}

impl Target {
    fn state(&self, role: MirrorRole) -> MirrorState {
        let epoch = [MirrorRole::Copy, MirrorRole::Promoting].iter().position(|it| *it == role).unwrap_or(2);
        MirrorState { role, epoch: epoch as i32, ..self.copy.clone() }
    }
}

/// Returns the source, and its moment as the topics' states name it.
async fn open(
    store: &Store,
    options: &RestoreOptions,
    states: &BTreeMap<String, MirrorState>,
) -> Result<(Source, Moment), Error> {
    if store.cluster_id().await?.is_none()
        && let Some(folder) = tier::cluster_folder(store).await?
    {
        if let Moment::Point(_) = options.moment {
            return Err(Error::Refused(format!("{} is a tier, which has no restore points", store.0)));
        }
        return Ok((tier::read(store, &folder, &options.selection).await?, options.moment));
    }
    points::required_cluster_id(store).await?;
    // An interrupted restore stays with its point, although the backup may have newer ones by now.
    let is_chosen =
        |name: &String| options.selection.has(name) || options.renames.values().any(|it| it == name);
    let begun = states
        .iter()
        .filter(|(name, it)| it.peer_cluster_id == PEER && it.role.is_mirrored() && is_chosen(name));
    let mut begun = begun.filter_map(|(_, it)| it.peer_alias.strip_prefix("backup-")?.parse().ok());
    let moment = begun
        .find(|it| matches!(it, Moment::Point(_)))
        .filter(|_| options.moment == Moment::Newest)
        .unwrap_or(options.moment);
    let source = Source::of_backup(store, moment).await?;
    let moment = if moment == Moment::Newest { Moment::Point(source.manifest.number) } else { moment };
    Ok((source, moment))
}

/// Returns the mirror states of the topics that have one.
async fn states(admin: &Admin, topics: &[&str]) -> Result<BTreeMap<String, MirrorState>, Error> {
    let state = |configs: cluster::Configs| {
        configs.into_iter().find(|it| it.name == MIRROR_STATE)?.value?.parse().ok()
    };
    let states = cluster::configs(admin, topics, Some(&[MIRROR_STATE]), state).await?;
    Ok(states.into_iter().filter_map(|(name, state)| Some((name, state.ok()??))).collect())
}
