//! CreateAcls and DeleteAcls. The caller has authorized the request.

use core::net::IpAddr;
use std::collections::BTreeSet;

use klamm_metadata::MetadataRecord;
use klamm_metadata::acl_filter::AclFilter;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_acls_request::AclCreation;
use klamm_protocol::messages::create_acls_response::AclCreationResult;
use klamm_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use klamm_protocol::messages::{
    AccessControlEntryRecord, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest,
    DeleteAclsResponse, RemoveAccessControlEntryRecord,
};

use crate::RECORDS_PER_DECISION_MAX;
use crate::refusal::{Refusal, error_fields, error_fields_or_empty};
use crate::state::{Controller, Decision, Step};

/// Code of the resource type of which there is only one resource.
const CLUSTER: i8 = 4;
/// The filters of one request may be compared with all ACLs this often, and with [`COMPARISONS_BASE`] ACLs more.
const FULL_SEARCHES_MAX: usize = 16;
const COMPARISONS_BASE: usize = 1_000_000;
/// ACLs that one answer lists, repetitions included.
const LISTED_MAX: usize = 10 * RECORDS_PER_DECISION_MAX;
const CLUSTER_NAME: &str = "kafka-cluster";

impl Controller {
    /// Creates entries. One that exists already counts as created.
    pub fn create_acls(
        &self,
        step: &mut Step<'_>,
        request: &CreateAclsRequest<'_>,
    ) -> Decision<CreateAclsResponse<'static>> {
        if !request.creations.iter().all(has_known_codes) {
            let failed = AclCreationResult {
                error_code: ErrorCode::UNKNOWN_SERVER_ERROR,
                error_message: None,
            };
            let results = vec![failed; request.creations.len()];
            return Decision::nothing(CreateAclsResponse {
                results,
                ..Default::default()
            });
        }

        // The contents of the ACLs whose resource name and principal are in `loaded`.
        let mut existing = BTreeSet::new();
        let mut loaded = BTreeSet::new();
        let mut records = Vec::new();
        let mut results = Vec::new();
        for creation in &request.creations {
            let result = check(creation).and_then(|()| self.check_room(creation, records.len()));
            // Kafka sends an empty message for a success here, not null.
            let (error_code, error_message) = error_fields_or_empty(&result);
            results.push(AclCreationResult {
                error_code,
                error_message,
            });

            if loaded.insert((&creation.resource_name, &creation.principal)) {
                let similar = self
                    .image
                    .acls
                    .of_resource(&creation.resource_name, Some(&creation.principal));
                existing.extend(similar.map(|entry| content(entry)));
            }

            let entry = entry(creation);
            if result.is_ok() && existing.insert(content(&entry)) {
                let entry = AccessControlEntryRecord {
                    id: step.random_id(),
                    ..entry
                };
                records.push(MetadataRecord::AccessControlEntry(entry));
            }
        }

        Decision::new(
            records,
            CreateAclsResponse {
                results,
                ..Default::default()
            },
        )
    }

    /// Checks that the metadata log can hold an entry, after `created` others of the same request.
    fn check_room(&self, creation: &AclCreation<'_>, created: usize) -> Result<(), Refusal> {
        if creation.host.contains('/') && !self.image.metadata_version().supports_cidr_acls() {
            let message = "a CIDR range as the ACL host requires metadata.version 4.4 or later";
            return Err(Refusal::new(ErrorCode::UNSUPPORTED_VERSION, message));
        }
        if created >= RECORDS_PER_DECISION_MAX {
            return Err(invalid(format!(
                "a request can create at most {RECORDS_PER_DECISION_MAX} ACLs"
            )));
        }
        Ok(())
    }

    /// Deletes the entries that each filter matches.
    pub fn delete_acls(
        &self,
        request: &DeleteAclsRequest<'_>,
    ) -> Decision<DeleteAclsResponse<'static>> {
        let mut deleted = BTreeSet::new();
        let mut filter_results = Vec::new();

        // The controller decides one request at a time, so the work and the answer of each are bounded.
        let mut comparisons_left =
            COMPARISONS_BASE + FULL_SEARCHES_MAX * self.image.acls.iter().len();
        let mut listed = 0;
        for filter in &request.filters {
            let filter = AclFilter::from(filter);
            let mut found = Vec::new();
            let result = if comparisons_left == 0 || listed > LISTED_MAX {
                Err(invalid(
                    "the request has too many broad filters; send this filter in a separate request",
                ))
            } else {
                if filter.is_known() {
                    found = self.image.acls.candidates(&filter);
                }
                comparisons_left = comparisons_left.saturating_sub(found.len());
                found.retain(|entry| filter.matches(entry));
                check_deletion(&filter, deleted.len() + found.len())
            };

            let (error_code, error_message) = error_fields(&result);
            let matching_acls = match result {
                Ok(()) => found.iter().map(|entry| matching(entry)).collect(),
                Err(_) => Vec::new(),
            };
            if !error_code.is_error() {
                listed += found.len();
                deleted.extend(found.iter().map(|entry| entry.id));
            }
            filter_results.push(DeleteAclsFilterResult {
                error_code,
                error_message,
                matching_acls,
            });
        }

        let remove =
            |id| MetadataRecord::RemoveAccessControlEntry(RemoveAccessControlEntryRecord { id });
        let records = deleted.into_iter().map(remove).collect();
        Decision::new(
            records,
            DeleteAclsResponse {
                filter_results,
                ..Default::default()
            },
        )
    }
}

/// Whether all codes are valid in an ACL. Kafka refuses the whole request if a code is unknown, or
/// valid only in filters.
fn has_known_codes(creation: &AclCreation<'_>) -> bool {
    (2..=7).contains(&creation.resource_type)
        && (3..=4).contains(&creation.resource_pattern_type)
        && (2..=15).contains(&creation.operation)
        && (2..=3).contains(&creation.permission_type)
}

fn check(creation: &AclCreation<'_>) -> Result<(), Refusal> {
    if creation.resource_type == CLUSTER && creation.resource_name != CLUSTER_NAME {
        return Err(invalid(format!(
            "the only resource of type CLUSTER is '{CLUSTER_NAME}'"
        )));
    }
    if creation.resource_name.is_empty() {
        return Err(invalid("the resource name is empty"));
    }
    if !creation.principal.contains(':') {
        let message = format!(
            "'{}' is not a valid principal; use a form such as User:alice",
            creation.principal
        );
        return Err(invalid(message));
    }
    check_host(&creation.host)
}

/// Any text passes as a host, as in Kafka; only ranges are checked.
fn check_host(host: &str) -> Result<(), Refusal> {
    if host.is_empty() {
        return Err(invalid("the host is empty; use * for all hosts"));
    }
    let Some((address, bits)) = host.split_once('/') else {
        return Ok(());
    };

    let bits_max = match address.parse() {
        Ok(IpAddr::V4(_)) => 32,
        // Clients' addresses are compared in IPv4's form, so a DENY for this range would deny nobody.
        Ok(IpAddr::V6(address)) if address.to_ipv4_mapped().is_some() => {
            return Err(invalid(format!(
                "'{host}' is an IPv4 range; write it in IPv4 notation, such as 10.0.0.0/8"
            )));
        }
        Ok(IpAddr::V6(_)) => 128,
        Err(_) => {
            return Err(invalid(format!(
                "'{host}' is not a valid CIDR range, such as 10.0.0.0/8"
            )));
        }
    };
    match bits.parse::<u8>() {
        Ok(bits) if bits <= bits_max => Ok(()),
        _ => Err(invalid(format!(
            "the prefix length of a CIDR range must be from 0 to {bits_max}, not {bits}"
        ))),
    }
}

fn check_deletion(filter: &AclFilter<'_>, deletions: usize) -> Result<(), Refusal> {
    if !filter.is_known() {
        return Err(invalid("the ACL filter contains an unknown type"));
    }
    if deletions > RECORDS_PER_DECISION_MAX {
        return Err(invalid(format!(
            "a request can delete at most {RECORDS_PER_DECISION_MAX} ACLs"
        )));
    }
    Ok(())
}

fn entry(creation: &AclCreation<'_>) -> AccessControlEntryRecord<'static> {
    AccessControlEntryRecord {
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.to_string().into(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string().into(),
        host: creation.host.to_string().into(),
        operation: creation.operation,
        permission_type: creation.permission_type,
        ..Default::default()
    }
}

type Content = (i8, String, i8, String, String, i8, i8);

/// Returns all fields of an entry but its id.
fn content(entry: &AccessControlEntryRecord<'_>) -> Content {
    (
        entry.resource_type,
        entry.resource_name.to_string(),
        entry.pattern_type,
        entry.principal.to_string(),
        entry.host.to_string(),
        entry.operation,
        entry.permission_type,
    )
}

fn matching(entry: &AccessControlEntryRecord<'_>) -> DeleteAclsMatchingAcl<'static> {
    DeleteAclsMatchingAcl {
        error_code: ErrorCode::NONE,
        error_message: None,
        resource_type: entry.resource_type,
        resource_name: entry.resource_name.to_string().into(),
        pattern_type: entry.pattern_type,
        principal: entry.principal.to_string().into(),
        host: entry.host.to_string().into(),
        operation: entry.operation,
        permission_type: entry.permission_type,
    }
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::INVALID_REQUEST, message)
}
