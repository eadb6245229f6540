//! Associations, which name the subjects of a topic's keys and values. Newer serializers ask for them before
//! anything else.
//!
//! The topic is called the resource. An association with the lifecycle `STRONG` has its subject to itself, and `WEAK`
//! ones may share a subject. The numbers of the refusals are Confluent's error codes.

use klamm_client::AclOperation;
use klamm_serdes::Guid;
use md5::{Digest, Md5};
use serde_json::{Value, json};

use super::call::{Call, member};
use super::delete::{check_unreferenced, erase};
use super::error::{Refusal, Result};
use super::read::without;
use crate::store::LATEST;
use crate::store::record::{Record, joined};

/// Creates associations. With PUT an existing one may change its lifecycle.
/// The changes go into `records`, which the caller appends to the topic of schemas.
pub(super) fn put(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let body = call.body(/* operation */ "createAssociation")?;
    let mut resource = json!({});
    for name in ["resourceName", "resourceNamespace", "resourceId"] {
        resource[name] = required(&body, name)?.into();
    }
    resource["resourceType"] = one_of(&body, "resourceType", &["topic"], "topic")?.into();

    // The serializers of that topic would use the subject.
    call.rights
        .require_on_topic(AclOperation::Write, text(&resource, "resourceName"))?;

    let wanted: Vec<Value> = member(&body, "associations")?.unwrap_or_default();
    let links = wanted
        .iter()
        .map(|wanted| link(call, wanted))
        .collect::<Result<Vec<_>>>()?;
    // A topic has at most one association for its keys, and one for its values.
    match &links[..] {
        [] => return Err(invalid("associations", "cannot be null or empty")),
        [_] => {}
        [one, other] if one["associationType"] != other["associationType"] => {}
        _ => return Err(invalid("associationType", "may only appear once")),
    }

    for link in &links {
        let association = joined(resource.clone(), link.clone());
        // A repeat writes nothing, and an update keeps its guid. A new association gets a hash of its content.
        let guid = match existing(call, &association)? {
            Some(old) if old["lifecycle"] == link["lifecycle"] => continue,
            Some(old) => text(old, "guid").to_owned(),
            None => Guid(Md5::digest(association.to_string()).into()).to_string(),
        };
        let stored = joined(json!({"guid": guid, "tenant": "default"}), association);
        if !call.flag("dryRun") {
            records.push(Record::association(&stored, /* exists */ true));
        }
    }
    Ok(joined(resource, json!({"associations": links})))
}

/// Reads and checks one entry of `associations`.
fn link(call: &Call<'_>, wanted: &Value) -> Result<Value> {
    if !wanted["schema"].is_null() || wanted["frozen"] == true {
        return Err(invalid(
            "schema",
            "must be registered first, and cannot be frozen",
        ));
    }

    let subject = call.qualified(&required(wanted, "subject")?);
    let part = one_of(wanted, "associationType", &["key", "value"], "value")?;
    let lifecycle = one_of(wanted, "lifecycle", &["STRONG", "WEAK"], "WEAK")?;

    call.rights.require(AclOperation::Write, &subject)?;
    call.check_writable(&subject)?;
    if !call.store.has_subject(&subject, false) {
        return Err(Refusal::no_active_version(&subject));
    }
    Ok(
        json!({"associationType": part, "subject": subject, "lifecycle": lifecycle, "frozen": false}),
    )
}

/// Returns the association that a new one repeats or updates, and refuses one that conflicts.
fn existing<'a>(call: &Call<'a>, new: &Value) -> Result<Option<&'a Value>> {
    let subject = text(new, "subject");
    let mut found = None;
    for old in call.store.associations() {
        let same = |name: &str| old[name] == new[name];
        if same("resourceId") && same("associationType") {
            // Only the lifecycle can change. `link` refuses `frozen`, but another registry may have written one to the
            // topic.
            let may_change = call.request.method == "PUT" && old["frozen"] != true;
            if !(same("subject")
                && same("resourceName")
                && same("resourceNamespace")
                && (same("lifecycle") || may_change))
            {
                let part = text(new, "associationType");
                let name = text(new, "resourceName");
                return Err(Refusal::new(
                    40903,
                    format!("An association of type '{part}' already exists for resource '{name}'"),
                ));
            }
            found = Some(old);
        } else if same("subject") && new["lifecycle"] == "STRONG" {
            return Err(Refusal::associated(subject));
        } else if same("subject") && old["lifecycle"] == "STRONG" {
            return Err(Refusal::new(
                40905,
                format!("A strong association already exists for subject '{subject}'"),
            ));
        }
    }
    Ok(found)
}

pub(super) fn of_subject(call: &Call<'_>) -> Result<Value> {
    list(call, &[("subject", &call.subject())])
}

pub(super) fn of_resource_id(call: &Call<'_>) -> Result<Value> {
    list(call, &[("resourceId", &call.path.parameters[0])])
}

/// The namespace `-` stands for any.
pub(super) fn of_resource_name(call: &Call<'_>) -> Result<Value> {
    match (call.path.parameters[0].as_str(), &call.path.parameters[1]) {
        ("-", name) => list(call, &[("resourceName", name)]),
        (namespace, name) => list(
            call,
            &[("resourceNamespace", namespace), ("resourceName", name)],
        ),
    }
}

/// With `cascadeLifecycle` the subjects of strong associations are deleted too, permanently.
pub(super) fn delete(call: &Call<'_>, records: &mut Vec<Record>) -> Result<Value> {
    let associations = matching(call, &[("resourceId", &call.path.parameters[0])]);
    call.rights.require_on_all(
        AclOperation::Write,
        associations
            .iter()
            .map(|association| text(association, "subject")),
    )?;

    for association in associations {
        let subject = text(association, "subject");
        call.rights
            .require_on_topic(AclOperation::Write, text(association, "resourceName"))?;
        call.check_writable(subject)?;
        records.push(Record::association(association, false));
        if call.flag("cascadeLifecycle") && association["lifecycle"] == "STRONG" {
            call.rights.require(AclOperation::Delete, subject)?;
            check_unreferenced(call, subject, true)?;
            if let Some(latest) = call.store.version(subject, LATEST, false) {
                records.push(Record::delete_subject(subject, latest.number));
            }
            erase(call, subject, records);
        }
    }

    if call.flag("dryRun") {
        records.clear();
    }
    Ok(Value::Null)
}

fn list(call: &Call<'_>, wanted: &[(&str, &str)]) -> Result<Value> {
    let seen = matching(call, wanted)
        .into_iter()
        .filter(|association| call.rights.sees(text(association, "subject")));
    call.page(&mut seen.map(|association| without(association.clone(), &["tenant"])))
}

fn matching<'a>(call: &Call<'a>, wanted: &[(&str, &str)]) -> Vec<&'a Value> {
    let filters =
        ["resourceType", "associationType", "lifecycle"].map(|name| (name, call.all(name)));
    let named = call.store.associations().filter(|association| {
        wanted
            .iter()
            .all(|(name, value)| association[name] == *value)
    });
    named
        .filter(|association| {
            filters.iter().all(|(name, values)| {
                values.is_empty() || values.contains(&text(association, name))
            })
        })
        .collect()
}

fn text<'a>(json: &'a Value, name: &str) -> &'a str {
    json[name].as_str().unwrap_or_default()
}

fn required(json: &Value, name: &str) -> Result<String> {
    member::<String>(json, name)?
        .filter(|text| !text.is_empty())
        .ok_or(invalid(name, "cannot be null or empty"))
}

fn one_of<'a>(json: &'a Value, name: &str, allowed: &[&str], default: &'a str) -> Result<&'a str> {
    match text(json, name) {
        "" => Ok(default),
        given if allowed.contains(&given) => Ok(given),
        _ => Err(invalid(
            name,
            &format!("must be '{}'", allowed.join("' or '")),
        )),
    }
}

fn invalid(name: &str, detail: &str) -> Refusal {
    Refusal::new(
        42212,
        format!(
            "The association specified an invalid value for property: '{name}', detail: {detail}"
        ),
    )
}
