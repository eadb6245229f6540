//! Applications in a cluster that checks rights.

use klamm_client::{Acl, AclOperation, AclResourceType, PatternType, Permission, Principal};
use klamm_harness::waiting::PATIENCE;
use klamm_streams::LogAndContinue;
use tokio::time::timeout;

use crate::embedded::{EXACTLY_ONCE, GUARANTEES, Outcome, Stage, topology};

/// Starts a broker that allows everything but this.
async fn denying(operation: AclOperation, kind: AclResourceType, prefix: &str) -> Outcome<Stage> {
    let stage = Stage::with(&[
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ])
    .await?;
    let resource = (kind, PatternType::Prefixed, prefix);
    let acl = |permission, operation| {
        Acl::new(
            permission,
            Principal::user("ANONYMOUS"),
            "*",
            operation,
            resource,
        )
    };
    let acls = [
        acl(Permission::Allow, AclOperation::All),
        acl(Permission::Deny, operation),
    ];
    let outcomes = stage.producer.admin().create_acls(&acls).await?;
    assert!(
        outcomes.iter().all(|(_, outcome)| outcome.is_ok()),
        "{outcomes:?}"
    );
    Ok(stage)
}

#[tokio::test]
async fn the_missing_right_of_exactly_once_is_named() -> Outcome {
    let stage = denying(AclOperation::All, AclResourceType::TransactionalId, "app").await?;
    let refused = stage
        .start_with(topology(|lines| lines.to("out")), &[EXACTLY_ONCE])
        .await;
    let error = refused
        .expect_err("it may not begin transactions")
        .to_string();
    assert!(
        error.ends_with("transactional ids that begin with the application.id"),
        "{error}"
    );
    Ok(())
}

/// A topic that may be described refuses the record; one that may not already refuses the look-up.
#[tokio::test]
async fn no_handler_skips_records_for_want_of_a_right() -> Outcome {
    for (guarantee, operation) in [
        (GUARANTEES[0], AclOperation::Write),
        (GUARANTEES[0], AclOperation::All),
        (GUARANTEES[1], AclOperation::All),
    ] {
        let stage = denying(operation, AclResourceType::Topic, "other").await?;
        let mut config = stage.config(&[("processing.guarantee", guarantee)])?;
        config.set_production_handler(LogAndContinue::default());
        let streams =
            klamm_streams::Streams::start(topology(|lines| lines.to("other")), config).await?;
        stage.send("in", "key", "valuable").await?;
        let error = timeout(PATIENCE, streams.wait())
            .await?
            .expect_err("the instance fails")
            .to_string();
        assert!(
            error.contains("other") && error.contains("TOPIC_AUTHORIZATION_FAILED"),
            "{error}"
        );
        let offsets = stage
            .producer
            .admin()
            .list_group_offsets("app", None)
            .await?;
        assert!(
            offsets.values().all(|committed| committed.offset == 0),
            "{offsets:?}"
        );
    }
    Ok(())
}
