//! A topic that everybody may write and nobody may read: no broker hands a record out, not while it starts
//! and replays its metadata either, and not while other ACLs come and go.

use std::time::Duration;

use klamm_client::{
    Acl, AclFilter, AclOperation, AclResourceType, ConsumeError, ErrorCode, Event, PatternType,
    Permission, Principal,
};
use tokio::time::timeout;

use super::admin::{Admin, all_done};
use super::ledger::{Ledger, reader};
use super::{Workload, eventually};
use crate::clock::START_MS;

const TOPIC: &str = "unreadable";

fn acl(permission: Permission, operation: AclOperation, topic: &str) -> Acl {
    Acl::new(
        permission,
        Principal::user("*"),
        "*",
        operation,
        (AclResourceType::Topic, PatternType::Literal, topic),
    )
}

/// The ACLs come first, so a broker that knows the topic knows them.
pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    let acls = [
        acl(Permission::Deny, AclOperation::Read, TOPIC),
        acl(Permission::Allow, AclOperation::All, TOPIC),
    ];
    all_done(admin.client().create_acls(&acls).await)?;
    admin.create(TOPIC, workload.shape.replicas(), &[]).await
}

/// Writes, tries to read and changes other ACLs until the workload stops.
pub(super) async fn run(workload: Workload) {
    let (Some(mut ledger), Some(admin)) = (Ledger::open(&workload, TOPIC), Admin::open(&workload))
    else {
        return;
    };
    while !workload.is_stopping() {
        let passing = acl(
            Permission::Allow,
            AclOperation::Read,
            &workload.name("passing"),
        );
        let created = admin
            .client()
            .create_acls(std::slice::from_ref(&passing))
            .await
            .is_ok();
        let written = ledger.write(START_MS).await;
        let read = try_to_read(&workload).await;
        let deleted = admin
            .client()
            .delete_acls(&[AclFilter::from(&passing)])
            .await
            .is_ok();
        workload.trace.note(format_args!(
            "{TOPIC}: {written:?}, {read:?}; an ACL: {created}, {deleted}"
        ));
        workload.pause(1000).await;
    }
    let audited = eventually(&workload, async || {
        ledger.write(START_MS).await?;
        try_to_read(&workload).await
    });
    workload.trace.judge(TOPIC, audited.await);
}

/// Succeeds if the read is refused. A record is a violation at once.
async fn try_to_read(workload: &Workload) -> Result<(), String> {
    let mut consumer = reader(workload, TOPIC)?;
    match timeout(Duration::from_secs(3), consumer.next()).await {
        Ok(Err(ConsumeError::Partition {
            code: ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            ..
        })) => Ok(()),
        Ok(Ok(Event::Records(_) | Event::EndOfPartition { .. })) => {
            workload
                .trace
                .violation(format_args!("{TOPIC} is read against its ACL"));
            Ok(())
        }
        other => Err(format!("a read is not refused: {other:?}")),
    }
}
