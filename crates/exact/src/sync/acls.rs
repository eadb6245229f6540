//! Copies the ACLs that name a mirrored topic or group literally.
//!
//! Rights to write are copied too, because the role keeps a copy read-only and producers need them after a
//! promotion. Rights by prefix or `*` are not: they would also open the target's own topics. Denials of
//! that kind are copied as literal ones, and first, so that nobody gains a right. A new topic gets the denials
//! to read before it exists, because the target may grant Read by prefix or `*`.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. Its *role* is a topic
//! setting that says who may write. A *promotion* makes it writable.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;

use klamm_client::{
    AclFilter, AclOperation, AclResourceType, AdminError, ErrorCode, PatternFilter, PatternType,
    Permission,
};
use klamm_operations::definitions::{AclEntry, acls};
use tokio::time::sleep;

use crate::Mirror;
use crate::cluster::site::Site;
use crate::error::{Context, Error};

impl Mirror {
    pub(crate) async fn follow_acls(&self) -> Infallible {
        let Some(interval) = self.flow.settings.acls_interval else {
            pending().await
        };
        loop {
            self.progress.note("copying ACLs", self.copy_acls().await);
            sleep(interval).await;
        }
    }

    /// Denies Read of the target's topic `to` to all who are denied Read of `topic` at `site`.
    pub(crate) async fn copy_denials(
        &self,
        site: &Site,
        topic: &str,
        to: &str,
    ) -> Result<(), Error> {
        // A flow without an interval copies no ACLs.
        if self.flow.settings.acls_interval.is_none() {
            return Ok(());
        }

        let filter = AclFilter {
            resource_type: Some(AclResourceType::Topic),
            resource_name: Some(topic.to_owned()),
            pattern: PatternFilter::Match,
            permission: Some(Permission::Deny),
            ..AclFilter::default()
        };
        let denials = match acls::read(&site.admin, &filter).await {
            // The right to see ACLs is optional, and the periodic copy reports its lack.
            Err(klamm_backlog::Error::Admin(AdminError::Refused { refusal, .. }))
                if refusal.code == ErrorCode::CLUSTER_AUTHORIZATION_FAILED =>
            {
                None
            }
            read => read.context(site.name())?,
        };

        let of_reading = [AclOperation::Read.name(), AclOperation::All.name()];
        let denials = denials
            .iter()
            .flatten()
            .filter(|acl| of_reading.contains(&&*acl.operation));
        let denials = denials.map(|acl| acls::literal(acl, to)).collect();

        let failed = || {
            let site = self.target.name();
            format!(
                "the DENY ACLs of {to} must be copied to {site} first, unless sync.topic.acls.enabled is false"
            )
        };
        match acls::add_missing(&self.target.admin, &denials, &BTreeSet::new()).await {
            // A target without an authorizer enforces nothing.
            Err(error) if acls::is_without_authorizer(&error) => Ok(()),
            created => created.context(failed()),
        }
    }

    /// Creates the ACLs that the target lacks, and deletes none. It does nothing unless both clusters have an
    /// authorizer.
    pub(crate) async fn copy_acls(&self) -> Result<(), Error> {
        let (Some(originals), Some(present)) =
            (all_acls(&self.source).await?, all_acls(&self.target).await?)
        else {
            return Ok(());
        };

        let surveys = self.surveys().await?;
        let topics = self.copied_topics(&surveys);
        let mut groups = self
            .source
            .groups(&surveys.source.brokers, /* require_stable */ false)
            .await?;
        // `topics` is sorted. A group counts as mirrored only if it has an offset in one of them.
        let is_copied = |topic: &str| topics.binary_search(&topic).is_ok();
        groups.retain(|group| {
            self.flow.groups.allows(&group.name)
                && group
                    .offsets
                    .keys()
                    .any(|partition| is_copied(&partition.topic))
        });

        let topics = topics.iter().map(|name| (AclResourceType::Topic, *name));
        // A literal ACL for a group that is named `*` would apply to all groups of the target.
        let groups = groups
            .iter()
            .filter(|group| group.name != "*")
            .map(|group| (AclResourceType::Group, group.name.as_str()));
        let wanted = topics.chain(groups).flat_map(|(kind, name)| {
            originals
                .iter()
                .filter_map(move |acl| narrowed(acl, kind, name))
        });
        let wanted = wanted.collect();
        acls::add_missing(&self.target.admin, &wanted, &present)
            .await
            .context(self.target.name())
    }
}

/// Returns an ACL as a literal one for this resource, if it is to be copied for it.
fn narrowed(acl: &AclEntry, kind: AclResourceType, name: &str) -> Option<AclEntry> {
    let is_literal = acl.pattern_type == PatternType::Literal.name() && acl.name == name;
    let is_copied = acls::applies(acl, kind.name(), name) && (is_literal || acl.denies());
    is_copied.then(|| acls::literal(acl, name))
}

/// `None` if the cluster has no authorizer.
async fn all_acls(site: &Site) -> Result<Option<BTreeSet<AclEntry>>, Error> {
    acls::read(&site.admin, &AclFilter::default())
        .await
        .context(site.name())
}
