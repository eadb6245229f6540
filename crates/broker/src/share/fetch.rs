//! Reading the log for a member of a share group.

use std::sync::Arc;

use klamm_net::FileSlice;
use klamm_protocol::ErrorCode;
use klamm_replica::Wanted;
use klamm_replica::share::{
    AcquiredRecords, Acquisition, FetchedBatches, SharePartition, mark_aborted,
};
use tokio::sync::Notify;

use super::SharedPartitions;
use super::log_batches::{Reach, log_batches, narrow};
use super::settings::ShareSettings;
use super::shared_partition::{Phase, SharedPartition};
use crate::replicas::partition::Reader;
use crate::replicas::traffic::Traffic;
use crate::tier::RemoteWish;

/// What a member wants of a partition.
pub(crate) struct Wish<'w> {
    pub(crate) acquisition: Acquisition<'w>,
    pub(crate) bytes_max: usize,
    /// Whether a whole batch is given even if it is larger.
    pub(crate) min_one_batch: bool,
    pub(crate) shares: &'w Arc<SharedPartitions>,
    /// Notified when records from tiered storage have arrived.
    pub(crate) woken: &'w Arc<Notify>,
    /// The request's limit, which is the size of reads from tiered storage.
    pub(crate) request_bytes_max: usize,
}

/// What a member gets of a partition.
#[derive(Default)]
pub(crate) struct Taken {
    pub(crate) error_code: ErrorCode,
    pub(crate) slice: Option<FileSlice>,
    pub(crate) acquired: Vec<AcquiredRecords>,
    /// Whether the log start offset has passed the wanted offset. Members are answered at once, and
    /// ask again.
    pub(crate) is_out_of_range: bool,
    /// Where the slice counts when it is sent.
    pub(crate) traffic: Option<Arc<Traffic>>,
}

impl Taken {
    pub(crate) fn failed(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            ..Self::default()
        }
    }

    pub(crate) fn record_bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.length)
    }

    pub(crate) fn record_count(&self) -> i64 {
        self.acquired
            .iter()
            .map(|range| range.last_offset - range.first_offset + 1)
            .sum()
    }

    /// True when the answer must not wait for more.
    pub(crate) fn is_urgent(&self) -> bool {
        self.error_code.is_error() || self.is_out_of_range || self.slice.is_some()
    }
}

impl SharedPartition {
    /// Lets a member acquire what it may. Nothing while the state is being loaded.
    pub(crate) fn take(&self, wish: &Wish<'_>, settings: &ShareSettings, now_ms: i64) -> Taken {
        let mut phase = self.phase.lock();
        let machine = match &mut *phase {
            Phase::Loading => return Taken::default(),
            Phase::Ended(error_code) => return Taken::failed(*error_code),
            Phase::Active(machine) => machine,
        };

        machine.set_settings(settings.records.clone());
        let taken = loop {
            let Some(offset) = machine.next_fetch_offset() else {
                break Taken::default();
            };
            let taken = self.take_from(offset, machine, wish, settings, now_ms);
            // If everything that was read belongs to aborted transactions, there may be more after
            // it.
            if taken.is_urgent() || machine.next_fetch_offset() == Some(offset) {
                break taken;
            }
        };
        self.end_step(machine);
        taken
    }

    fn take_from(
        &self,
        fetch_offset: i64,
        machine: &mut SharePartition,
        wish: &Wish<'_>,
        settings: &ShareSettings,
        now_ms: i64,
    ) -> Taken {
        let high_watermark = self.partition.high_watermark();
        if fetch_offset >= high_watermark && fetch_offset >= self.partition.log_start_offset() {
            return Taken::default();
        }

        let wanted = self.wanted(fetch_offset, wish.bytes_max);
        let reader = Reader::Consumer {
            isolation: settings.isolation,
            from_follower: false,
        };
        let mut fetched = self
            .partition
            .fetch(&wanted, wish.bytes_max, wish.min_one_batch, reader);
        if fetched.is_remote {
            let wanted = self.wanted(fetch_offset, wish.request_bytes_max);
            let room = (!wish.min_one_batch).then_some(wish.bytes_max);
            let woken = Some(wish.woken);
            RemoteWish {
                wanted,
                reader,
                room,
                tier: wish.shares.tier.as_ref(),
                woken,
            }
            .serve(&self.partition, &mut fetched);
        }

        match fetched.error_code {
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                machine.log_start_moved(self.partition.log_start_offset());
                return Taken {
                    is_out_of_range: true,
                    ..Taken::default()
                };
            }
            error_code => return Taken::failed(error_code),
        }
        let Some(mut slice) = fetched.slice else {
            return Taken::default();
        };

        let records_max = wish
            .acquisition
            .records_max
            .min(settings.records.max_record_locks);
        let last_offset = machine
            .last_offset_to_read(fetch_offset)
            .unwrap_or(i64::MAX);
        let reach = Reach {
            fetch_offset,
            next_offset: machine.next_offset(),
            records_max,
            last_offset,
        };
        let mut batches = match log_batches(&mut slice, reach) {
            Ok(batches) => batches,
            Err(error) => {
                let topic = self.partition.topic();
                let index = self.partition.index();
                tracing::error!("{topic}-{index} cannot be read for a share group: {error}");
                return Taken::failed(ErrorCode::CORRUPT_MESSAGE);
            }
        };

        let aborted = fetched.aborted_transactions.iter().flatten();
        let aborted: Vec<_> = aborted
            .map(|aborted| (aborted.producer_id, aborted.first_offset))
            .collect();
        mark_aborted(&mut batches, &aborted);

        let read = FetchedBatches {
            fetch_offset,
            batches: &batches,
        };
        let acquired = machine.acquire(&wish.acquisition, read, now_ms);
        if acquired.is_empty() {
            return Taken::default();
        }
        let slice = Some(narrow(slice, &batches, &acquired));
        Taken {
            slice,
            acquired,
            traffic: fetched.traffic,
            ..Taken::default()
        }
    }

    /// How many bytes there are to acquire, up to `bytes_max`.
    pub(crate) fn available_bytes(&self, settings: &ShareSettings, bytes_max: usize) -> usize {
        let mut phase = self.phase.lock();
        let Phase::Active(machine) = &mut *phase else {
            return 0;
        };
        let Some(offset) = machine.next_fetch_offset() else {
            return 0;
        };

        let reader = Reader::Consumer {
            isolation: settings.isolation,
            from_follower: false,
        };
        let fetched =
            self.partition
                .fetch(&self.wanted(offset, bytes_max), bytes_max, true, reader);
        if fetched.is_remote {
            bytes_max
        } else {
            fetched.record_bytes()
        }
    }

    /// Returns the slice that has to be read from the device before the next records can be
    /// acquired.
    pub(crate) fn cold_part(&self, bytes_max: usize) -> Option<FileSlice> {
        let offset = self.next_fetch_offset()?;
        self.partition.cold_part(offset, bytes_max)
    }

    pub(super) fn wanted(&self, fetch_offset: i64, bytes_max: usize) -> Wanted {
        Wanted {
            fetch_offset,
            max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            current_leader_epoch: self.leader_epoch(),
            last_fetched_epoch: -1,
            log_start_offset: -1,
            high_watermark: i64::MAX,
        }
    }
}
