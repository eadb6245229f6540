//! Bugs of relay replication. Each points a follower to a forged section, which it would refuse if it had the
//! section's own checksum or epoch.

use std::collections::BTreeMap;

use klamm_layout::store::Bytes;
use klamm_protocol::extensions::RelayPointersResponse;
use klamm_protocol::extensions::relay_pointers_response::RelayPointer;
use klamm_protocol::{ApiKey, Records};
use klamm_records::BatchHeader;
use klamm_replica::FetchKey;
use klamm_replica::relay::section::{self, Head};

use super::rewrite::{alter, change};
use super::{Plant, Plants};
use crate::call::Call;

/// The relay's objects, as a planted bug knows them.
#[derive(Default)]
pub(super) struct Relayed {
    objects: BTreeMap<String, Bytes>,
    /// The last entry that the leader of each epoch has written.
    last_entries: BTreeMap<(FetchKey, i32), Vec<u8>>,
    forged: BTreeMap<String, Bytes>,
}

impl Plants {
    fn forges(&self) -> bool {
        self.is(Plant::OtherObjectTaken) || self.is(Plant::OldEpochRelayed)
    }

    pub(super) fn note_relayed(&self, key: &str, content: &Bytes) {
        if !self.forges() {
            return;
        }
        let mut relayed = self.relayed.lock();
        relayed.objects.insert(key.to_owned(), content.clone());
        for (head, batches) in section::entries(content).unwrap_or_default() {
            relayed
                .last_entries
                .insert((head.key, head.leader_epoch), batches.to_vec());
        }
    }

    /// Returns the content of a forged object.
    pub(crate) fn forged(&self, key: &str) -> Option<Bytes> {
        self.relayed.lock().forged.get(key).cloned()
    }

    pub(super) fn on_relay_response(&self, call: &Call, body: &mut Vec<u8>) {
        if call.key == ApiKey::RelayPointers && self.forges() {
            change::<RelayPointersResponse<'_>>(body, call.version, |response| {
                response
                    .pointers
                    .iter_mut()
                    .for_each(|pointer| self.forge(pointer));
            });
        }
    }

    fn forge(&self, pointer: &mut RelayPointer<'_>) {
        let mut relayed = self.relayed.lock();
        let Some(object) = relayed.objects.get(&*pointer.key) else {
            return;
        };
        let genuine = object
            .slice(pointer.position as usize..)
            .slice(..pointer.length as usize);
        let mut forged = Vec::new();
        for (head, batches) in section::entries(&genuine).unwrap_or_default() {
            let batches = self.forged_batches(&relayed, head, batches);
            head.write(batches.len(), &mut forged);
            forged.extend(batches);
        }
        let key = format!("{}-{}", pointer.key, pointer.position);
        (pointer.position, pointer.length, pointer.checksum) =
            (0, forged.len() as i32, section::checksum(&forged));
        pointer.key = key.clone().into();
        relayed.forged.insert(key, forged.into());
    }

    fn forged_batches(&self, relayed: &Relayed, head: Head, batches: &[u8]) -> Vec<u8> {
        if self.strikes(Plant::OtherObjectTaken, 10) {
            let mut records = Some(Records::Bytes(batches.into()));
            alter(&mut records);
            return records
                .as_ref()
                .and_then(Records::as_bytes)
                .unwrap_or_default()
                .to_vec();
        }
        let earlier = relayed
            .last_entries
            .range((head.key, 0)..(head.key, head.leader_epoch))
            .next_back();
        match earlier.filter(|_| self.is(Plant::OldEpochRelayed)) {
            Some((_, old)) => continuing(head.start_offset, head.leader_epoch, old),
            None => batches.to_vec(),
        }
    }
}

/// Returns the batches with the offsets and the epoch that a follower expects next.
pub(super) fn continuing(mut base_offset: i64, leader_epoch: i32, batches: &[u8]) -> Vec<u8> {
    let mut moved = Vec::new();
    for batch in klamm_records::batches(batches).map_while(Result::ok) {
        let header = BatchHeader {
            base_offset,
            partition_leader_epoch: leader_epoch,
            ..*batch.header()
        };
        moved.extend(header.write());
        moved.extend(batch.body());
        base_offset = header.next_offset();
    }
    moved
}
