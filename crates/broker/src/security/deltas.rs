//! Updates the authorizer and the quota tables by the difference between two metadata images.
//!
//! The difference comes from the images themselves, so it is also right after skipped images or a
//! snapshot. Finding it skips all that the images share.

use klamm_metadata::security::{AclsImage, ClientQuotasImage, QuotaEntity};
use klamm_security::acl::{Acl, Authorizer};
use klamm_security::quota::{Level, QuotaTable};

/// Changes an authorizer that has the ACLs `before` into one that has the ACLs `after`.
pub(super) fn apply_acls(authorizer: &mut Authorizer, before: &AclsImage, after: &AclsImage) {
    for id in before.differing(after) {
        if let Some(Ok(acl)) = before.get(id).map(|record| Acl::from_record(record)) {
            authorizer.remove(&acl);
        }
        match after.get(id).map(|record| Acl::from_record(record)) {
            Some(Ok(acl)) => authorizer.insert(acl),
            Some(Err(error)) => tracing::error!("ACL {id} is not enforced: {error}"),
            None => {}
        }
    }
}

/// Sets or removes an entity's quota in the table of the quota `name`, as the image has it.
pub(super) fn apply_quota(
    table: &mut QuotaTable,
    name: &str,
    entity: &QuotaEntity,
    image: &ClientQuotasImage,
) {
    let level = |kind: &str| match entity.0.iter().find(|(known, _)| &**known == kind) {
        None => Level::Any,
        Some((_, None)) => Level::Default,
        Some((_, Some(name))) => Level::Named(name.clone()),
    };
    let user = level("user");
    let client_id = level("client-id");
    if user == Level::Any && client_id == Level::Any {
        return;
    }

    match image.get(entity).and_then(|quotas| quotas.get(name)) {
        Some(limit) => table.insert(user, client_id, *limit),
        None => table.remove(&user, &client_id),
    }
}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;
    use std::net::IpAddr;

    use klamm_metadata::{MetadataDelta, MetadataImage, MetadataRecord};
    use klamm_protocol::Uuid;
    use klamm_protocol::messages::{AccessControlEntryRecord, RemoveAccessControlEntryRecord};
    use klamm_random::Random;
    use klamm_security::acl::{Operation, ResourceType};
    use klamm_security::{Groups, Principal};

    use super::*;

    const QUOTA: &str = "producer_byte_rate";
    const TOPICS: [&str; 5] = ["*", "a", "b", "ab", "abc"];

    /// Returns a change. Few users make duplicate ACLs likely, and many make the indexes deep.
    fn change(random: &mut Random, users: u64, is_removal: bool) -> MetadataRecord<'static> {
        if random.percent(30) {
            let kinds = [&["user"][..], &["client-id"], &["client-id", "user"]];
            let parts = random.pick(&kinds).iter().map(|kind| {
                let name = random.below(users).to_string();
                ((*kind).into(), random.percent(80).then(|| name.into()))
            });
            let entity = QuotaEntity(parts.collect());
            let mut record = entity.to_record(QUOTA, random.below(1000) as f64);
            record.remove = is_removal;
            return MetadataRecord::ClientQuota(record);
        }

        let id = Uuid([random.below(8 * users) as u8; 16]);
        if is_removal {
            return MetadataRecord::RemoveAccessControlEntry(RemoveAccessControlEntryRecord { id });
        }
        let kind = random.pick(&["User", "Group"]);
        MetadataRecord::AccessControlEntry(AccessControlEntryRecord {
            id,
            resource_type: ResourceType::Topic.code(),
            resource_name: (*random.pick(&TOPICS)).into(),
            pattern_type: *random.pick(&[3, 4]),
            principal: format!("{kind}:{}", random.below(users)).into(),
            host: "*".into(),
            operation: Operation::Read.code(),
            // The code 9 is invalid.
            permission_type: *random.pick(&[2, 3, 3, 3, 9]),
        })
    }

    fn compare(authorizer: &Authorizer, table: &QuotaTable, image: &MetadataImage, users: u64) {
        let acls = image
            .acls
            .iter()
            .filter_map(|(_, record)| Acl::from_record(record).ok());
        let rebuilt = authorizer.with_entries(acls);
        let mut rebuilt_table = QuotaTable::default();
        for (entity, _) in image.client_quotas.iter() {
            apply_quota(&mut rebuilt_table, QUOTA, entity, &image.client_quotas);
        }
        assert_eq!(table.is_empty(), rebuilt_table.is_empty());

        let host = IpAddr::from([127, 0, 0, 1]);
        let groups = Groups::from_iter(["1"]);
        for user in (0..=users).map(|number| number.to_string()) {
            for client_id in ["", "0", "1"] {
                assert_eq!(
                    table.find(&user, client_id),
                    rebuilt_table.find(&user, client_id)
                );
            }

            let user = Principal::user(&user);
            for topic in TOPICS {
                let [found, expected] = [authorizer, &rebuilt].map(|authorizer| {
                    authorizer.decide_with_groups(
                        &user,
                        &groups,
                        host,
                        Operation::Read,
                        ResourceType::Topic,
                        topic,
                    )
                });
                assert_eq!(found.allowed, expected.allowed, "{user} on {topic}");
                assert_eq!(discriminant(&found.rule), discriminant(&expected.rule));
            }
        }
    }

    #[test]
    fn applying_deltas_equals_building_from_scratch() {
        for seed in 0..9 {
            let mut random = Random::new(seed);
            let users = [1, 3, 30][seed as usize % 3];
            let mut authorizer = Authorizer::new("", true).unwrap();
            let mut table = QuotaTable::default();
            let mut image = MetadataImage::default();
            let mut log = Vec::new();

            for step in 0..100 {
                let before = image.clone();
                let mut replayed = log.len();
                for _ in 0..random.below(20) {
                    let is_removal = random.percent(if step < 50 { 20 } else { 90 });
                    log.push(change(&mut random, users, is_removal));
                }
                // An image from a snapshot shares nothing with the one before it.
                if random.percent(5) {
                    image = MetadataImage::default();
                    replayed = 0;
                }
                image
                    .replay_all(&log[replayed..], &mut MetadataDelta::default())
                    .unwrap();

                apply_acls(&mut authorizer, &before.acls, &image.acls);
                for entity in before.client_quotas.differing(&image.client_quotas) {
                    apply_quota(&mut table, QUOTA, &entity, &image.client_quotas);
                }
                compare(&authorizer, &table, &image, users);
            }
        }
    }
}
