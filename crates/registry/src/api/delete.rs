//! Deletes versions, subjects and contexts. A soft delete comes first and keeps the id readable; a permanent
//! one may follow.
//!
//! A handler adds its changes to `records`, which the caller appends to the topic of schemas. An associated subject is
//! the one that a topic's serializers use, so it must keep a live version. The numbers of the refusals are Confluent's
//! error codes.

use klamm_client::AclOperation;
use serde_json::Value;

use super::call::Call;
use super::error::{Refusal, Result};
use super::routes::scope_named;
use crate::store::record::{Record, Setting};
use crate::store::{Index, subject};

const ALREADY_DELETED: &str = "was soft deleted.Set permanent=true to delete permanently";
const NOT_YET_DELETED: &str = "was not deleted first before being permanently deleted";

pub(super) fn version(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = &call.subject();
    let number = call.version_number()?;
    let is_permanent = call.flag("permanent");
    let version = call.store.version(subject, number, /* with_deleted */ true);
    let version = version.ok_or_else(|| {
        call.missing(
            subject,
            /* with_deleted */ true,
            Refusal::no_version(number),
        )
    })?;
    // The path may have said `latest`.
    let number = version.number;

    if version.is_deleted && !is_permanent {
        return Err(Refusal::new(
            40406,
            format!("Subject '{subject}' Version {number} {ALREADY_DELETED}"),
        ));
    }

    call.check_writable(subject)?;
    // Soft-deleted versions and referrers count only for a permanent delete.
    let is_last = call.store.versions(subject, is_permanent).count() == 1;
    match (is_associated(call, subject), is_permanent) {
        (true, true) => return Err(Refusal::associated(subject)),
        (true, false) if is_last => return Err(Refusal::no_active_version(subject)),
        _ if !call.store.referrers(version, is_permanent).is_empty() => {
            return Err(Refusal::referenced(version));
        }
        (_, false) => records.push(Record::version(
            subject,
            number,
            version.id,
            &version.schema,
            /* is_deleted */ true,
        )),
        // From here on the delete is permanent, and writes tombstones.
        _ if !version.is_deleted => {
            return Err(Refusal::new(
                40407,
                format!("Subject '{subject}' Version {number} {NOT_YET_DELETED}"),
            ));
        }
        _ if is_last => erase(call, subject, records),
        _ => records.push(Record::no_version(subject, number)),
    }
    Ok(number.into())
}

pub(super) fn subject(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let subject = &call.subject();
    let is_permanent = call.flag("permanent");
    // Soft-deleted versions and referrers count only for a permanent delete.
    let numbers: Vec<_> = call
        .store
        .versions(subject, is_permanent)
        .map(|version| version.number)
        .collect();
    let Some(&last) = numbers.last() else {
        // The subject has only soft-deleted versions, or else `missing` reports it as unknown.
        return Err(call.missing(
            subject,
            /* with_deleted */ true,
            Refusal::new(40404, format!("Subject '{subject}' {ALREADY_DELETED}")),
        ));
    };

    call.check_writable(subject)?;
    if is_associated(call, subject) {
        return Err(Refusal::associated(subject));
    }
    check_unreferenced(call, subject, is_permanent)?;

    match (
        is_permanent,
        call.store.has_subject(subject, /* with_deleted */ false),
    ) {
        // One record soft-deletes all versions up to `last`.
        (false, _) => records.push(Record::delete_subject(subject, last)),
        (true, false) => erase(call, subject, records),
        (true, true) => {
            return Err(Refusal::new(
                40405,
                format!("Subject '{subject}' {NOT_YET_DELETED}"),
            ));
        }
    }
    Ok(numbers.into())
}

pub(super) fn context(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let scope = scope_named(&call.path.parameters[0]);
    call.rights.require(AclOperation::Delete, &scope)?;
    if call
        .store
        .find(Index::Subject)
        .any(|version| subject::has_prefix(&version.subject, &scope))
    {
        return Err(Refusal::new(
            42211,
            format!("The specified context '{scope}' is not empty."),
        ));
    }

    records.push(Record::context(subject::context(&scope), false));
    Ok(Value::Null)
}

pub(super) fn check_unreferenced(call: &Call<'_>, subject: &str, with_deleted: bool) -> Result<()> {
    for version in call.store.versions(subject, with_deleted) {
        if call
            .store
            .referrers(version, with_deleted)
            .iter()
            .any(|referrer| referrer.subject != subject)
        {
            return Err(Refusal::referenced(version));
        }
    }
    Ok(())
}

/// Removes all versions of a subject permanently, with its mode and config.
pub(super) fn erase(call: &Call<'_>, subject: &str, records: &mut Vec<Record>) {
    records.extend(
        call.store
            .versions(subject, true)
            .rev()
            .map(|version| Record::no_version(subject, version.number)),
    );
    for setting in [Setting::Mode, Setting::Config] {
        if call.store.setting(setting, subject).is_some() {
            records.push(Record::setting(setting, subject, None));
        }
    }
}

fn is_associated(call: &Call<'_>, subject: &str) -> bool {
    call.store
        .associations()
        .any(|association| association["subject"] == subject)
}
