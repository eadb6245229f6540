//! A client's identity in an Envelope.
//!
//! Without groups it is Kafka's `DefaultPrincipalData` behind its version, 0. With groups the version is one that
//! Kafka does not have, and the groups follow. So a controller that knows no groups refuses the request, and does
//! not overlook an ACL that denies one of them.

use std::sync::Arc;

use klamm_protocol::messages::DefaultPrincipalData;
use klamm_protocol::{Decode, Encode, EncodeError, Reader, Writer};
use klamm_security::{Groups, Principal};

use super::authentication::{Client, Session};

const WITH_GROUPS: i16 = 10_000;

pub(crate) fn encode(client: &Client) -> Result<Vec<u8>, EncodeError> {
    let principal = DefaultPrincipalData {
        r#type: (&*client.principal.kind).into(),
        name: (&*client.principal.name).into(),
        token_authenticated: client.by_delegation_token,
    };

    let mut writer = Writer::new();
    writer.i16(if client.groups.is_empty() {
        0
    } else {
        WITH_GROUPS
    });
    principal.encode(&mut writer, 0)?;
    for group in client.groups.names() {
        writer.string(true, group)?;
    }
    Ok(writer.into_bytes())
}

pub(crate) fn decode(bytes: &[u8]) -> Option<Session> {
    let mut reader = Reader::request(bytes);
    let version = reader
        .i16()
        .ok()
        .filter(|version| matches!(*version, 0 | WITH_GROUPS))?;
    let data = DefaultPrincipalData::decode(&mut reader, 0).ok()?;

    let mut groups = Vec::new();
    while version == WITH_GROUPS && !reader.remaining().is_empty() {
        if groups.len() >= Groups::COUNT_MAX {
            return None;
        }
        groups.push(reader.string(true).ok()?);
    }

    let principal = Principal {
        kind: Arc::from(&*data.r#type),
        name: Arc::from(&*data.name),
    };
    Some(Session::forwarded(
        principal,
        Groups::from_iter(groups),
        data.token_authenticated,
    ))
}
