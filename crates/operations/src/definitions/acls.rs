//! Reads ACLs and gives them to another cluster, for `apply`, restores, migrations and both kinds of mirror.
//!
//! A denial is never created after a grant, so nobody has more access in between than at the end.

use std::collections::BTreeSet;

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Acl, AclFilter, Admin, AdminError, ErrorCode, PatternType, Refusal};

use super::AclEntry;

/// The ACLs of one request. The first ACL of a cluster may take away the permission to create the others, so they
/// travel together.
pub(super) const ACLS_MAX: usize = 5_000;

/// Returns the ACLs that match the filter; `None` if the cluster has no authorizer.
#[inline(never)]
pub fn read<'a>(
    admin: &'a Admin,
    filter: &'a AclFilter,
) -> Operation<'a, Option<BTreeSet<AclEntry>>> {
    Box::pin(async move {
        match admin.describe_acls(filter).await {
            Err(AdminError::Refused { refusal, .. })
                if refusal.code == ErrorCode::SECURITY_DISABLED =>
            {
                Ok(None)
            }
            acls => Ok(Some(acls?.iter().map(AclEntry::from).collect())),
        }
    })
}

/// Creates the `wanted` ACLs that are not `present`. No grant is created unless the cluster has accepted all denials.
#[inline(never)]
pub fn add_missing<'a>(
    admin: &'a Admin,
    wanted: &'a BTreeSet<AclEntry>,
    present: &'a BTreeSet<AclEntry>,
) -> Operation<'a, ()> {
    Box::pin(async move {
        let (denials, grants): (Vec<_>, Vec<_>) =
            wanted.difference(present).partition(|acl| acl.denies());
        for entries in denials.chunks(ACLS_MAX).chain(grants.chunks(ACLS_MAX)) {
            create(admin, entries).await?;
        }
        Ok(())
    })
}

/// Whether an error says that the cluster has no authorizer. It may say so for the request or for each ACL.
pub fn is_without_authorizer(error: &Error) -> bool {
    let is_disabled = |refusal: &Refusal| refusal.code == ErrorCode::SECURITY_DISABLED;
    match error {
        Error::Admin(AdminError::Refused { refusal, .. }) => is_disabled(refusal),
        Error::Refused(items) => items.iter().all(|(_, refusal)| is_disabled(refusal)),
        _ => false,
    }
}

/// Whether an ACL applies to a resource: by its name, by a prefix, or by `*`.
pub fn applies(acl: &AclEntry, resource_type: &str, name: &str) -> bool {
    let matches = if acl.pattern_type == PatternType::Prefixed.name() {
        name.starts_with(&acl.name)
    } else {
        acl.name == name || acl.name == "*"
    };
    acl.resource_type == resource_type && matches
}

/// Returns an ACL that says the same about only the resource with this name.
pub fn literal(acl: &AclEntry, name: &str) -> AclEntry {
    AclEntry {
        name: name.to_owned(),
        pattern_type: PatternType::Literal.name().to_owned(),
        ..acl.clone()
    }
}

/// Creates ACLs in one request.
pub(super) async fn create(admin: &Admin, entries: &[&AclEntry]) -> Result<(), Error> {
    let outcomes = admin.create_acls(&parsed(entries)?).await?;
    all(outcomes, |acl| format!("ACL {}", AclEntry::from(acl))).map(drop)
}

/// Deletes ACLs in one request.
pub(super) async fn delete(admin: &Admin, entries: &[&AclEntry]) -> Result<(), Error> {
    let filters: Vec<_> = parsed(entries)?.iter().map(AclFilter::from).collect();
    all(admin.delete_acls(&filters).await?, |_| "an ACL".to_owned()).map(drop)
}

fn parsed(entries: &[&AclEntry]) -> Result<Vec<Acl>, Error> {
    let unknown = |entry: &AclEntry| {
        let refusal = Refusal {
            code: ErrorCode::INVALID_REQUEST,
            message: Some("it contains a value that Kafka does not recognise".to_owned()),
        };
        Error::Refused(vec![(format!("ACL {entry}"), refusal)])
    };
    let acls = entries
        .iter()
        .map(|entry| entry.to_acl().ok_or_else(|| unknown(entry)));
    acls.collect()
}
