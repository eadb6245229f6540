//! Plans a restore. Planning reads the backup location and the cluster, and changes neither.
//!
//! The source is a restore point of a backup, or a tier: the store of tiered storage, which has no points. A span has
//! the offsets to restore in one partition. A topic is written as the read-only copy of a mirror is, so its mirror
//! state says where it comes from, and its role there says how far the restore is.

mod appends;
mod batches;
mod compare;
mod execute;
mod moment;
mod others;
mod rights;
mod schemas;
mod source;
mod tier;

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::time::now_ms;
use klamm_client::{Admin, NewTopic};
use klamm_config::setting::Scope;
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole, MirrorState, RESTORE_PEER};
use klamm_operations::definitions::{self, Settings};
use serde::Serialize;

pub use self::compare::Comparison;
use self::moment::Cut;
use self::schemas::Arrival;
pub(crate) use self::source::check_coverage;
use self::source::{Source, Span};
use crate::format::{CatalogRef, Group, SCHEMAS_TOPIC, TopicState};
use crate::life::Life;
use crate::limits::TOPICS_PER_REQUEST_MAX;
use crate::store::Store;
use crate::users::Credential;
use crate::{Error, Moment, Selection, Work, cluster, points};

/// The options of a restore.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The topics. If it names none, users, settings, ACLs and quotas come back too.
    pub selection: Selection,
    /// New names by the names in the backup.
    pub renames: BTreeMap<String, String>,
    /// The state to bring back.
    pub moment: Moment,
    /// Settings for every topic, which override those of the backup.
    pub settings: Settings,
    /// `None` takes the backup's, but at most the number of brokers in the cluster.
    pub replication_factor: Option<i16>,
    /// Whether partitions are restored although they lack records.
    pub is_partial: bool,
    /// Whether the offsets of groups are left out.
    pub skips_groups: bool,
    /// Whether users, settings of brokers and groups, ACLs and quotas are left out.
    pub is_only_topics: bool,
    /// Whether a transaction may be restored in only some of its partitions.
    pub allows_torn_transactions: bool,
    /// Whether a topic is restored although its retention will delete all of its records at once, or although
    /// timestamps in the future may end it before the chosen time.
    pub allows_data_loss: bool,
    /// Whether share groups are restored although they will get finished records again.
    pub allows_duplicates: bool,
    /// Whether users and ACLs that the cluster has deleted since the backup are restored.
    pub revives_rights: bool,
    /// Whether the ids of schemas are neither compared nor imported.
    pub skips_schemas: bool,
    /// The cluster's schema registry, which gets the schemas that it lacks.
    pub registry: Option<klamm_registry::Client>,
}

/// The things that a restore will do.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Plan {
    /// The number and the time of the restore point; `None` for a tier.
    pub point: Option<(u64, i64)>,
    /// Whether that point is whole.
    pub is_whole: bool,
    /// The topics.
    pub topics: Vec<TopicPlan>,
    /// The groups that get offsets.
    pub groups: Vec<String>,
    /// The users that are created.
    pub users: Vec<String>,
    /// The settings, ACLs, schemas and quotas that are added.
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
    /// Its progress.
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
    registry: Option<klamm_registry::Client>,
    cut: Cut,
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
    pub fn prepare(admin: Admin, store: Store, options: &RestoreOptions) -> Work<'_, Self> {
        Box::pin(async move {
            let present = cluster::topics(&admin).await?;
            let states = states(
                &admin,
                &present.keys().map(|name| &**name).collect::<Vec<_>>(),
            )
            .await?;
            let (mut source, moment) = open(&store, options, &states).await?;
            // The cut says where a restore to a time ends each partition.
            let cut = Cut::of(&source, moment, options);

            // The cluster has gone on if it is the one that was backed up, and has not lost its metadata since.
            let life = Life::of_cluster(&admin).await?;
            let goes_on = source
                .life
                .as_ref()
                .is_some_and(|earlier| earlier.goes_on_in(&life));
            // A tier has an empty manifest with the number 0.
            let point = Some((source.manifest.number, source.manifest.taken_ms))
                .filter(|(number, _)| *number > 0);
            let warnings = std::mem::take(&mut source.warnings);
            let mut plan = Plan {
                point,
                is_whole: source.is_whole,
                warnings,
                ..Plan::default()
            };

            let has_schemas = source.topics.contains_key(SCHEMAS_TOPIC);
            // A registry creates its topic when it starts, so a rebuilt cluster has one already. Its schemas are then
            // imported, as if the user had excluded the topic.
            let has_own_registry =
                present.contains_key(SCHEMAS_TOPIC) && !states.contains_key(SCHEMAS_TOPIC);
            let mut options = options.clone();
            if has_own_registry && options.selection.is_whole_cluster() {
                options.selection = options.selection.without_schemas();
            }
            let options = &options;
            let restores_schemas = has_schemas
                && options.selection.has(SCHEMAS_TOPIC)
                && !options.renames.contains_key(SCHEMAS_TOPIC);
            // Schema ids are not compared if the registry's topic is restored anyway, or the source is a tier. A
            // cluster that has gone on still has the ids that its records had, even if the backup lacks them.
            let arrival = if restores_schemas
                || options.skips_schemas
                || point.is_none()
                || goes_on && !has_schemas
            {
                Arrival::Imports(Vec::new())
            } else {
                // A topic that an interrupted restore has begun does not count as the cluster's registry.
                let is_own = states
                    .get(SCHEMAS_TOPIC)
                    .is_some_and(MirrorState::is_being_restored);
                let topic = if is_own {
                    None
                } else {
                    present
                        .get(SCHEMAS_TOPIC)
                        .map(|topic| cluster::partitions_of(topic))
                };
                // Schemas are imported before the first topic is created, so later runs find them in place.
                let is_first_restore = !states
                    .values()
                    .any(|state| state.peer_cluster_id == RESTORE_PEER);
                let registry = schemas::TargetRegistry {
                    topic,
                    may_be_rebuilt: options.selection.is_whole_cluster()
                        && !goes_on
                        && is_first_restore,
                };
                schemas::plan(&admin, &store, &source, registry, options, &mut plan).await?
            };
            let (selection, imports) = match arrival {
                Arrival::WithTopic => (options.selection.clone().with_schemas(), Vec::new()),
                Arrival::Imports(imports) => (options.selection.clone(), imports),
            };

            choose_topics(&store, &mut source, &selection, cut).await?;
            let unmatched = selection.unmatched(source.topics.keys().map(String::as_str));
            plan.obstacles.extend(unmatched.iter().map(|name| {
                format!("the backup has no topic {name} at the requested point in time")
            }));
            // These add warnings and obstacles for the parts that the point or the time cannot give.
            plan.judge_point(&source, options);
            plan.judge_time(&source, cut, options);

            let Source {
                topics,
                mut manifest,
                stages,
                ..
            } = source;
            let registry = options.registry.clone();
            let (targets, groups, users, changes) = Default::default();
            let mut restore = Self {
                admin,
                store,
                stages,
                registry,
                cut,
                targets,
                groups,
                users,
                changes,
                plan,
            };

            let brokers = restore
                .admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .brokers
                .len() as i16;
            let restored = states
                .values()
                .filter(|state| state.peer_cluster_id == RESTORE_PEER && state.role.is_writable());
            let restored: BTreeSet<_> = restored
                .map(|state| state.peer_topic_id.to_string())
                .collect();
            let repeated = topics
                .values()
                .filter(|(state, _)| restored.contains(&state.id))
                .count();
            // A cluster that got these topics from an earlier restore got their rights too, and has gone on since.
            let goes_on = goes_on || repeated > 0 && repeated == topics.len();
            if repeated > 0 && !goes_on && !options.is_only_topics && !options.revives_rights {
                restore.plan.warnings.push(
                    "some of these topics were restored before; users and ACLs that have since been deleted will be \
                     recreated, unless you add --only-topics"
                        .to_owned(),
                );
            }

            for (name, (state, spans)) in topics {
                let is_begun = states.contains_key(options.renames.get(&name).unwrap_or(&name));
                let target =
                    restore.target(&name, (state, spans), is_begun, moment, brokers, options);
                let state = states.get(&target.topic.name);
                let exists = present.contains_key(&*target.topic.name);
                restore.add_target(name, target, state, exists);
            }
            restore
                .validate_topics(|name| present.contains_key(name))
                .await?;
            restore.plan_groups(&mut manifest, options).await?;

            restore
                .plan
                .changes
                .extend(imports.iter().map(ToString::to_string));
            // Schemas are imported before the records that name them.
            restore.changes[0].changes.extend(imports);

            let is_whole_cluster = selection.is_whole_cluster();
            // Users and ACLs that a cluster has deleted since the backup stay deleted.
            let keeps_rights = goes_on && !options.revives_rights;
            if is_whole_cluster && !options.is_only_topics {
                restore.plan_users(&manifest, keeps_rights).await?;
            }
            if !options.is_only_topics {
                restore
                    .plan_definitions(manifest.definitions, is_whole_cluster, keeps_rights)
                    .await?;
            }
            Ok(restore)
        })
    }

    /// `state` is that of the cluster's topic with the target's name, which tells how far an
    /// earlier run got.
    fn add_target(
        &mut self,
        source: String,
        mut target: Target,
        state: Option<&MirrorState>,
        exists: bool,
    ) {
        let name = target.topic.name.clone();
        // A state counts only if a restore of the same source topic and moment has written it.
        match state.filter(|state| target.state(state.role) == **state) {
            Some(state) if state.role.is_writable() => {
                target.role = state.role;
                target.step = Step::Done;
            }
            Some(state) => {
                target.role = state.role;
                target.step = Step::Continue;
            }
            None if exists && name == SCHEMAS_TOPIC => self.plan.obstacles.push(format!(
                "topic {name} exists, and is never overwritten; add --exclude {name} to skip it and only check that \
                 the backup's schema ids match this cluster's"
            )),
            None if exists => self.plan.obstacles.push(format!(
                "topic {name} exists, and is never overwritten; delete it, or add --exclude {source} or --topic {source}=NEW"
            )),
            None => {}
        }

        let partitions = target.spans.len();
        let bytes = target.spans.iter().map(|span| span.bytes).sum();
        self.plan.topics.push(TopicPlan {
            name,
            source,
            partitions,
            bytes,
            step: target.step,
        });
        self.targets.push(target);
    }

    /// Returns the plan.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns the topic to create for a topic of the backup, and adds its warnings and obstacles
    /// to the plan. `is_begun` says that an earlier run has created it, and so has accepted its retention.
    fn target(
        &mut self,
        name: &str,
        (state, spans): (TopicState, Vec<Span>),
        is_begun: bool,
        moment: Moment,
        brokers: i16,
        options: &RestoreOptions,
    ) -> Target {
        let Plan {
            warnings,
            obstacles,
            ..
        } = &mut self.plan;
        for lack in spans.iter().filter_map(|span| span.lack.clone()) {
            if options.is_partial {
                warnings.push(lack)
            } else {
                obstacles.push(format!(
                    "the backup is incomplete: {lack}; choose another --point, or add --partial"
                ))
            }
        }

        // `inherited` has the values that the topic took from its old brokers' defaults.
        let mut configs = state.settings;
        let mut inherited = state.inherited;
        configs.extend(options.settings.clone());
        inherited.retain(|name, _| !configs.contains_key(name));
        // An unknown name from the options stays, so that the cluster refuses it.
        let is_unknown = |key: &String| {
            klamm_config::table::find(Scope::Topic, key).is_none()
                && !options.settings.contains_key(key)
        };
        warnings.extend(
            configs
                .extract_if(.., |key, _| is_unknown(key))
                .map(|(key, _)| {
                    format!(
                        "topic {name} will be restored without {key}, which Klamm does not support"
                    )
                }),
        );

        let setting = |name: &str| configs.get(name).or(inherited.get(name));
        let retention_ms = setting("retention.ms")
            .and_then(|ms| ms.parse::<i64>().ok())
            .filter(|ms| *ms >= 0);
        // A negative timestamp says nothing about the age of a record.
        let is_old = |ms| {
            spans
                .iter()
                .filter_map(|span| span.oldest_ms)
                .any(|oldest| (0..now_ms().saturating_sub(ms)).contains(&oldest))
        };
        if setting("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
            && let Some(retention_ms) = retention_ms.filter(|ms| is_old(*ms))
        {
            // Nearly every topic has records at the edge of its retention, which the old cluster would have deleted by
            // now too. A topic that would be left empty is not what anybody restores.
            let newest_ms = spans.iter().filter_map(|span| span.newest_ms).max();
            let is_emptied = newest_ms
                .is_some_and(|ms| (0..now_ms().saturating_sub(retention_ms)).contains(&ms));
            if is_emptied && !options.allows_data_loss && !is_begun {
                obstacles.push(format!(
                    "retention would delete all records of {name} at once; add --set retention.ms=-1 to keep them, \
                     or --allow-data-loss"
                ));
            } else {
                warnings.push(format!(
                    "retention will delete old records of {name} at once; --set retention.ms=-1 keeps them"
                ));
            }
        }

        if options.replication_factor.is_none() && state.replicas > brokers {
            warnings.push(format!(
                "topic {name} will have only {brokers} of its {} replicas",
                state.replicas
            ));
        }
        // A topic from a tier has 0 replicas, and gets the cluster's default.
        let replication_factor = options
            .replication_factor
            .or(Some(state.replicas.min(brokers)).filter(|replicas| *replicas > 0));

        let peer_topic_id = state.id.parse().unwrap_or_default();
        let peer_alias = format!("backup-{moment}");
        let copy = MirrorState {
            role: MirrorRole::Copy,
            epoch: 0,
            peer_topic_id,
            peer_cluster_id: RESTORE_PEER.to_owned(),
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
        Target {
            topic,
            inherited,
            spans,
            copy,
            role: MirrorRole::Copy,
            step: Step::Create,
        }
    }

    async fn validate_topics(&mut self, exists: impl Fn(&str) -> bool) -> Result<(), Error> {
        let new: Vec<_> = self
            .targets
            .iter()
            .map(Target::pinned_topic)
            .filter(|topic| !exists(&topic.name))
            .collect();

        for topics in new.chunks(TOPICS_PER_REQUEST_MAX) {
            for (name, outcome) in self
                .admin
                .create_topics(topics, /* validate_only */ true)
                .await?
            {
                let Err(refusal) = outcome else {
                    continue;
                };
                if klamm_exact::lacks_exact_mirrors(&refusal) {
                    return Err(Error::Refused(
                        "this cluster cannot write records at their original offsets; restore into Klamm instead"
                            .to_owned(),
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
    /// Returns the topic with the inherited values that it keeps, which a rule for topics may refuse too.
    fn pinned_topic(&self) -> NewTopic {
        let mut configs = self.inherited.clone();
        configs.extend(self.topic.configs.clone());
        NewTopic {
            configs,
            ..self.topic.clone()
        }
    }

    /// Returns the topic's mirror state in a role. Each later role has the next epoch.
    fn state(&self, role: MirrorRole) -> MirrorState {
        let epoch = [MirrorRole::Copy, MirrorRole::Promoting]
            .iter()
            .position(|earlier| *earlier == role)
            .unwrap_or(2);
        MirrorState {
            role,
            epoch: epoch as i32,
            ..self.copy.clone()
        }
    }
}

/// Keeps only the selected topics that existed at the chosen time in the source, and measures them.
async fn choose_topics(
    store: &Store,
    source: &mut Source,
    selection: &Selection,
    cut: Cut,
) -> Result<(), Error> {
    source.topics.retain(|name, _| selection.has(name));

    let mut spans: Vec<_> = source
        .topics
        .values_mut()
        .flat_map(|(_, spans)| spans)
        .collect();
    source::measure(store, &source.stages, source.manifest.number, &mut spans).await?;

    // A topic that only a later point has did not exist at the time, unless a record says so.
    let existed = |span: &Span| {
        span.is_past
            || span.floor == span.offsets.end && span.logs.contains_key(&0)
            || span.oldest_ms.is_some_and(|ms| ms <= cut.time_ms)
    };
    if source.life.is_some() && cut.time_ms != i64::MAX {
        source
            .topics
            .retain(|_, (_, spans)| spans.iter().any(existed));
    }
    Ok(())
}

/// Returns the source, and its moment as the topics' states name it.
async fn open(
    store: &Store,
    options: &RestoreOptions,
    states: &BTreeMap<String, MirrorState>,
) -> Result<(Source, Moment), Error> {
    // A location has a cluster id only if it holds a backup.
    if store.cluster_id().await?.is_none()
        && let Some(folder) = tier::cluster_folder(store).await?
    {
        if store.is_encrypted() {
            return Err(Error::Refused(format!(
                "{} is tiered storage, which has no encryption key; omit --key-file",
                store.location
            )));
        }
        if let Moment::Point(_) = options.moment {
            return Err(Error::Refused(format!(
                "{} is tiered storage, which has no restore points",
                store.location
            )));
        }
        return Ok((
            tier::read(store, &folder, &options.selection).await?,
            options.moment,
        ));
    }

    // This fails if the location is no backup either.
    points::required_cluster_id(store).await?;
    // An interrupted restore stays with its point, although the backup may have newer ones by now.
    let is_chosen = |name: &String| {
        options.selection.has(name) || options.renames.values().any(|renamed| renamed == name)
    };
    let begun = states.iter().filter(|(name, state)| {
        state.peer_cluster_id == RESTORE_PEER && state.role.is_mirrored() && is_chosen(name)
    });
    let mut begun =
        begun.filter_map(|(_, state)| state.peer_alias.strip_prefix("backup-")?.parse().ok());
    let begun_point = begun.find(|begun_moment| matches!(begun_moment, Moment::Point(_)));
    let moment = match begun_point {
        Some(point) if options.moment == Moment::Newest => point,
        _ => options.moment,
    };

    let source = Source::of_backup(store, moment).await?;
    // The states name the point by its number, so that a later run finds the same one.
    let moment = if moment == Moment::Newest {
        Moment::Point(source.manifest.number)
    } else {
        moment
    };
    Ok((source, moment))
}

/// Returns the mirror states of the topics that have one.
async fn states(admin: &Admin, topics: &[&str]) -> Result<BTreeMap<String, MirrorState>, Error> {
    let state = |configs: cluster::Configs| {
        configs
            .into_iter()
            .find(|config| config.name == MIRROR_STATE)?
            .value?
            .parse()
            .ok()
    };
    let states = cluster::configs(admin, topics, Some(&[MIRROR_STATE]), state).await?;
    Ok(states
        .into_iter()
        .filter_map(|(name, state)| Some((name, state.ok()??)))
        .collect())
}
