//! Copies the ACLs that name a mirrored topic or group literally.
//!
//! Rights to write are copied too, because the role keeps a copy read-only and producers need them after a
//! promotion. Prefixes and `*` are not: they would also open the target's own topics.

use std::convert::Infallible;
use std::future::pending;

use klamm_client::{Acl, AclFilter, AclResourceType, AdminError, ErrorCode, PatternFilter, PatternType};
use klamm_connect::{Context, Error};
use tokio::time::sleep;

use super::Mirror;
use super::site::Site;

impl Mirror {
    pub(super) async fn follow_acls(&self) -> Infallible {
        let Some(interval) = self.settings.acls_interval else { return pending().await };
        loop {
            sleep(interval).await;
            self.progress.note("copying ACLs", self.copy_acls().await);
        }
    }

    pub(super) async fn copy_acls(&self) -> Result<(), Error> {
        let (Some(mut acls), Some(present)) =
            (literal_acls(&self.source).await?, literal_acls(&self.target).await?)
        else {
            return Ok(());
        };
        let surveys = self.surveys().await?;
        let topics = self.copied_topics(&surveys);
        let mut groups = self.source.groups(&surveys.source.brokers, false).await?;
        let is_copied = |topic: &str| topics.binary_search(&topic).is_ok();
        groups.retain(|group| {
            self.flow.groups.allows(&group.name) && group.offsets.keys().any(|it| is_copied(&it.topic))
        });
        acls.retain(|acl| match acl.resource_type {
            AclResourceType::Topic => is_copied(&acl.resource_name),
            AclResourceType::Group => {
                &*acl.resource_name != "*" && groups.iter().any(|group| *group.name == *acl.resource_name)
            }
            _ => false,
        });
        acls.retain(|acl| !present.contains(acl));
        if acls.is_empty() {
            return Ok(());
        }
        let created = self.target.admin.create_acls(&acls).await.context(self.target.name())?;
        created.into_iter().try_for_each(|(_, outcome)| outcome).context(self.target.name())
    }
}

/// `None` if the cluster has no authorizer.
async fn literal_acls(site: &Site) -> Result<Option<Vec<Acl>>, Error> {
    let filter = AclFilter { pattern: PatternFilter::Only(PatternType::Literal), ..AclFilter::default() };
    match site.admin.describe_acls(&filter).await {
        Err(AdminError::Refused { refusal, .. }) if refusal.code == ErrorCode::SECURITY_DISABLED => Ok(None),
        described => described.map(Some).context(site.name()),
    }
}
