//! Plans the parts other than topics. A restore only adds, and changes nothing that the cluster
//! already has.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::unstable::offers;
use klamm_operations::definitions::{self, Change, Cluster, Definitions};
use klamm_protocol::ApiKey;

use super::{Restore, RestoreOptions, Step, rights};
use crate::format::Manifest;
use crate::{Error, users};

impl Restore {
    /// Plans the groups' offsets for the topics that are not restored yet, under their new names.
    pub(super) async fn plan_groups(
        &mut self,
        manifest: &mut Manifest,
        options: &RestoreOptions,
    ) -> Result<(), Error> {
        let open = self
            .plan
            .topics
            .iter()
            .filter(|topic| topic.step != Step::Done);
        let names: BTreeMap<_, _> = open
            .map(|topic| (topic.source.clone(), topic.name.clone()))
            .collect();

        let listed = self
            .admin
            .list_groups(/* states */ &[], /* kinds */ &[])
            .await?
            .into_iter();
        let active: BTreeSet<_> = listed
            .filter(|group| !matches!(&*group.state, "Empty" | "Dead"))
            .map(|group| group.id)
            .collect();

        // Any broker can say whether the cluster takes a share group's finished records, or only its start offsets.
        let takes_ranges = offers(&self.admin.connection(None).await?, ApiKey::AlterShareState);

        if options.skips_groups {
            return Ok(());
        }
        for (name, mut group) in std::mem::take(&mut manifest.groups) {
            let keeps_a_name = group
                .offsets
                .keys()
                .any(|topic| names.get(topic) == Some(topic));
            // This also drops the offsets of the topics that are not in `names`.
            group.rename_topics(|topic| names.get(topic).cloned());

            // A group with members accepts no offsets from outside. That stops the restore only if
            // a topic keeps its name, since the members would read it from the wrong offsets.
            match (group.offsets.is_empty(), active.contains(&name)) {
                (true, _) => {}
                (_, true) if keeps_a_name => self.plan.obstacles.push(format!(
                    "group {name} has members; stop them, or add --no-groups"
                )),
                (_, true) => self.plan.warnings.push(format!(
                    "group {name} has members, so its offsets are not restored"
                )),
                _ => {
                    // A point of an early release does not say whether any records would be repeated.
                    match group.repeats(&name, takes_ranges) {
                        Some(repeats)
                            if group.unnamed_finished.is_some() && !options.allows_duplicates =>
                        {
                            self.plan
                                .obstacles
                                .push(format!("{repeats}; add --allow-duplicates"))
                        }
                        repeats => self.plan.warnings.extend(repeats),
                    }
                    self.groups.insert(name, group);
                }
            }
        }

        self.plan.groups = self.groups.keys().cloned().collect();
        Ok(())
    }

    /// Plans the SCRAM credentials to add. With `keeps_rights` the cluster has kept running since the backup, so a
    /// user that it lacks was deleted.
    pub(super) async fn plan_users(
        &mut self,
        manifest: &Manifest,
        keeps_rights: bool,
    ) -> Result<(), Error> {
        let present = if manifest.users.is_empty() {
            Vec::new()
        } else {
            let (credentials, _) = users::read(&self.admin).await?;
            credentials
        };
        // A user with another password must not get the old one back through another mechanism.
        let is_restored = |credential: &users::Credential| manifest.users.contains(credential);

        // A user has a credential for each mechanism.
        let mut warnings = BTreeSet::new();
        for credential in &manifest.users {
            let user = &credential.user;
            if present.iter().any(|existing| {
                existing.user == *user
                    && (existing.mechanism == credential.mechanism || !is_restored(existing))
            }) {
                warnings.insert(format!(
                    "user {user} exists, so its password is not restored"
                ));
            } else if keeps_rights {
                warnings.insert(format!(
                    "user {user} has since been deleted, and is not restored; --old-rights restores it"
                ));
            } else if credential.keys.is_none() {
                warnings.insert(format!(
                    "user {user} needs a new password: the backup has none"
                ));
            } else {
                self.plan.users.push(user.clone());
                self.users.push(credential.clone());
            }
        }

        self.plan.warnings.extend(warnings);
        self.plan.users.sort();
        self.plan.users.dedup();
        Ok(())
    }

    /// A restore of selected topics brings only their ACLs. With `keeps_rights` the cluster's own
    /// rights apply, and not the backup's.
    pub(super) async fn plan_definitions(
        &mut self,
        mut want: Definitions,
        is_whole: bool,
        keeps_rights: bool,
    ) -> Result<(), Error> {
        let stored = want.acls.take().unwrap_or_default();
        if !is_whole {
            want = Definitions::default();
        }

        let present = if keeps_rights {
            // `read_like` reads only the parts that are `Some` in its pattern.
            let like = Definitions {
                acls: Some(BTreeSet::new()),
                ..Definitions::default()
            };
            let cluster = Cluster {
                admin: &self.admin,
                registry: None,
            };
            let read = Definitions::read_like(cluster, &like).await?;
            Some(read.acls.unwrap_or_default())
        } else {
            None
        };
        // This returns the ACLs to add, also those for renamed topics, and puts its warnings into the plan.
        let wanted = rights::wanted(&stored, present.as_ref(), is_whole, &mut self.plan);
        want.acls = Some(wanted).filter(|acls| !acls.is_empty());

        let have = Definitions::read_like(
            Cluster {
                admin: &self.admin,
                registry: None,
            },
            &want,
        )
        .await?;

        // A single broker's settings name its listeners and files, which another broker need not have.
        let of_one = want
            .brokers
            .iter_mut()
            .flat_map(|brokers| brokers.extract_if(.., |name, _| name != definitions::ALL_BROKERS));
        for (id, settings) in of_one.filter(|(_, settings)| !settings.is_empty()) {
            self.plan.warnings.push(format!(
                "the per-broker settings of broker {id} are not restored: {settings:?}"
            ));
        }

        let plan = definitions::Plan::between(&have, &want, &definitions::Options::default());
        self.plan.obstacles.extend(
            plan.obstacles
                .iter()
                .map(|obstacle| format!("{obstacle}, or add --only-topics")),
        );

        for mut change in plan.changes {
            if let Change::Settings(_, differences) | Change::Quotas(_, differences) = &mut change {
                // A value that the cluster has is neither changed nor removed.
                let kept = differences
                    .extract_if(.., |difference| difference.old.is_some())
                    .filter(|difference| difference.new.is_some());
                self.plan.warnings.extend(kept.map(|difference| {
                    format!("the cluster keeps its own value instead of the backup's: {difference}")
                }));
                if differences.is_empty() {
                    continue;
                }
            }

            self.plan.changes.push(change.to_string());
            // The second list of changes comes after the records. Quotas could slow the restore, and the cluster's
            // rules for topics could refuse an older topic.
            let is_late = matches!(change, Change::Quotas(..)) || change.topic_rule().is_some();
            self.changes[usize::from(is_late)].changes.push(change);
        }
        Ok(())
    }
}
