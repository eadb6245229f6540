//! Copies the ACLs that name a mirrored topic or group literally.
//!
//! Rights to write are copied too, because the role keeps a copy read-only and producers need them after a
//! promotion. Rights by prefix or `*` are not: they would also open the target's own topics. Denials of
//! that kind are copied as literal ones, and first, so that nobody gains a right. A new topic gets the denials
//! to read before it exists, because the target may grant Read by prefix or `*`.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. Its *role* is a topic
//! setting that says who may write. A *promotion* makes it writable.

use std::convert::Infallible;
use std::future::pending;

use klamm_client::{
    Acl, AclFilter, AclOperation, AclResourceType, AdminError, ErrorCode, PatternFilter,
    PatternType, Permission,
};
use tokio::time::sleep;

use super::Mirror;
use super::error::{Context, Error};
use super::limits::ACLS_MAX;
use super::site::Site;

impl Mirror {
    pub(super) async fn follow_acls(&self) -> Infallible {
        let Some(interval) = self.flow.settings.acls_interval else {
            return pending().await;
        };
        loop {
            self.progress.note("copying ACLs", self.copy_acls().await);
            sleep(interval).await;
        }
    }

    /// Denies Read of the target's topic `to` to all who are denied Read of `topic` at `site`.
    pub(super) async fn copy_denials(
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
        let denials = match site.admin.describe_acls(&filter).await {
            // The right to see ACLs is optional, and the periodic copy reports its lack.
            Err(error) if is_refused(&error, ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => Vec::new(),
            Err(error) if is_refused(&error, ErrorCode::SECURITY_DISABLED) => Vec::new(),
            described => described.context(site.name())?,
        };

        let of_reading = denials
            .iter()
            .filter(|acl| matches!(acl.operation, AclOperation::Read | AclOperation::All));
        let denials: Vec<_> = of_reading
            .map(|acl| literal(acl, AclResourceType::Topic, to))
            .collect();

        let failed = || {
            let site = self.target.name();
            format!(
                "{site} must take the denials of {to} first, unless sync.topic.acls.enabled is false"
            )
        };
        // A target without an authorizer enforces nothing. It may say so for the request or for each ACL.
        for acls in denials.chunks(ACLS_MAX) {
            let created = match self.target.admin.create_acls(acls).await {
                Err(error) if is_refused(&error, ErrorCode::SECURITY_DISABLED) => return Ok(()),
                created => created.context(failed())?,
            };
            let mut refusals = created.into_iter().filter_map(|(_, outcome)| outcome.err());
            if let Some(refusal) =
                refusals.find(|refusal| refusal.code != ErrorCode::SECURITY_DISABLED)
            {
                return Err(refusal).context(failed());
            }
        }
        Ok(())
    }

    /// Creates the ACLs that the target lacks, and deletes none. It does nothing unless both clusters have an
    /// authorizer.
    pub(super) async fn copy_acls(&self) -> Result<(), Error> {
        let (Some(acls), Some(present)) =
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
        let wanted = topics
            .chain(groups)
            .flat_map(|(kind, name)| acls.iter().filter_map(move |acl| narrowed(acl, kind, name)));
        let (denied, allowed): (Vec<_>, Vec<_>) = wanted
            .filter(|acl| !present.contains(acl))
            .partition(|acl| acl.permission == Permission::Deny);

        for acls in denied.chunks(ACLS_MAX).chain(allowed.chunks(ACLS_MAX)) {
            let created = self
                .target
                .admin
                .create_acls(acls)
                .await
                .context(self.target.name())?;
            created
                .into_iter()
                .try_for_each(|(_, outcome)| outcome)
                .context(self.target.name())?;
        }
        Ok(())
    }
}

/// Returns an ACL as a literal one for this resource, if it is to be copied for it.
fn narrowed(acl: &Acl, kind: AclResourceType, name: &str) -> Option<Acl> {
    let pattern = &*acl.resource_name;
    let denies = acl.permission == Permission::Deny;
    let applies = if acl.pattern_type == PatternType::Literal {
        pattern == name || denies && pattern == "*"
    } else {
        denies && name.starts_with(pattern)
    };
    (acl.resource_type == kind && applies).then(|| literal(acl, kind, name))
}

fn literal(acl: &Acl, kind: AclResourceType, name: &str) -> Acl {
    Acl::new(
        acl.permission,
        acl.principal.clone(),
        &acl.host,
        acl.operation,
        (kind, PatternType::Literal, name),
    )
}

fn is_refused(error: &AdminError, code: ErrorCode) -> bool {
    matches!(error, AdminError::Refused { refusal, .. } if refusal.code == code)
}

/// `None` if the cluster has no authorizer.
async fn all_acls(site: &Site) -> Result<Option<Vec<Acl>>, Error> {
    match site.admin.describe_acls(&AclFilter::default()).await {
        Err(error) if is_refused(&error, ErrorCode::SECURITY_DISABLED) => Ok(None),
        described => described.map(Some).context(site.name()),
    }
}
