//! Quotas of users and client ids: how much of each was used, and how long a client over it waits.
//!
//! A client that exceeds a quota gets its response at once, with the time to wait; its connection is not
//! read until then (KIP-219).

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwap;
use klamm_config::SecurityConfig;
use klamm_metadata::security::ClientQuotasImage;
use klamm_security::quota::{AppliedQuota, Ledger, QuotaTable, Rate, TokenBucket, Windows};
use parking_lot::Mutex;

use super::connection_rates::ConnectionRates;
use super::{Security, deltas};
use crate::limits::QUOTA_ACCOUNTS_MAX;
use crate::security::peer::Peer;

/// The accounts of one quota are spread over this many locks, so that unrelated clients rarely wait
/// for each other.
const LEDGER_SHARDS: usize = 64;

/// The kinds of quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Quota {
    /// Bytes of Produce requests.
    Produce,
    /// Bytes of Fetch answers.
    Fetch,
    /// Time of threads, in hundredths of one thread.
    Request,
    /// Partitions created and deleted.
    Mutation,
}

impl Quota {
    const ALL: [Self; 4] = [Self::Produce, Self::Fetch, Self::Request, Self::Mutation];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::Mutation => "controller_mutation_rate",
        }
    }
}

/// The quotas in force, and what was used of them.
pub(crate) struct ClientQuotas {
    pub(crate) connections: ConnectionRates,
    /// By [`Quota`].
    tables: ArcSwap<[QuotaTable; 4]>,
    windows: Windows,
    mutation_windows: Windows,
    /// Makes the keys of accounts: a client id may be 32 kB long.
    hasher: RandomState,
    /// By [`Quota`], but for mutations.
    throttled_ms: [AtomicU64; 3],
    /// By [`Quota`], but for mutations.
    rates: [Box<[LedgerShard]>; 3],
    buckets: Mutex<Ledger<u64, TokenBucket>>,
}

/// The accounts whose keys have the same remainder. No two shards share a cache line.
#[repr(align(128))]
struct LedgerShard(Mutex<Ledger<u64, Rate>>);

impl ClientQuotas {
    pub(super) fn new(config: &SecurityConfig) -> Self {
        let windows = Windows::new(config.quota_window_num, config.quota_window_size_seconds);
        let mutation_windows = Windows::new(
            config.controller_quota_window_num,
            config.controller_quota_window_size_seconds,
        );
        Self {
            connections: ConnectionRates::new(windows),
            tables: ArcSwap::default(),
            windows,
            mutation_windows,
            hasher: RandomState::new(),
            throttled_ms: Default::default(),
            rates: std::array::from_fn(|_| {
                let ledger = || {
                    Ledger::new(
                        QUOTA_ACCOUNTS_MAX.div_ceil(LEDGER_SHARDS),
                        windows.span_ms(),
                    )
                };
                (0..LEDGER_SHARDS)
                    .map(|_| LedgerShard(Mutex::new(ledger())))
                    .collect()
            }),
            buckets: Mutex::new(Ledger::new(QUOTA_ACCOUNTS_MAX, mutation_windows.span_ms())),
        }
    }

    /// Applies the changes since `before`, the quotas that are in force.
    pub(super) fn follow(&self, before: &ClientQuotasImage, image: &ClientQuotasImage) {
        let mut tables = (**self.tables.load()).clone();
        for entity in before.differing(image) {
            self.connections.follow(&entity, image);
            for quota in Quota::ALL {
                deltas::apply_quota(&mut tables[quota as usize], quota.name(), &entity, image);
            }
        }
        self.tables.store(Arc::new(tables));
    }
}

impl Security {
    /// Returns each quota's name with the sum of the waits that it has imposed.
    pub(crate) fn throttled_ms(&self) -> [(&'static str, u64); 3] {
        let of = |quota: Quota| {
            (
                quota.name(),
                self.quotas.throttled_ms[quota as usize].load(Relaxed),
            )
        };
        [Quota::Produce, Quota::Fetch, Quota::Request].map(of)
    }

    /// Returns the account that the client's use is charged to; `None` if it has no such quota.
    pub(crate) fn account(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        client_id: &str,
        quota: Quota,
    ) -> Option<Account> {
        let quotas = &self.quotas;
        let tables = quotas.tables.load();
        let table = Some(&tables[quota as usize]).filter(|table| !table.is_empty())?;
        let AppliedQuota { limit, shared_by } =
            table.find(&peer.session.client().principal.name, client_id);
        let limit = limit?;

        let key = quotas.hasher.hash_one(shared_by);
        Some(Account {
            security: self.clone(),
            peer: peer.clone(),
            quota,
            key,
            limit,
        })
    }
}

/// One quota of one client.
pub(crate) struct Account {
    security: Arc<Security>,
    peer: Arc<Peer>,
    quota: Quota,
    key: u64,
    limit: f64,
}

impl Account {
    /// Counts bytes or thread time, and returns the throttle time, for which the connection is muted.
    pub(crate) fn charge(&self, amount: f64) -> i32 {
        let wait_ms = self.record(amount);
        if wait_ms > 0 {
            self.security.quotas.throttled_ms[self.quota as usize]
                .fetch_add(wait_ms as u64, Relaxed);
            self.peer
                .meter
                .throttled(self.quota as usize, wait_ms as u64);
        }
        self.peer.mute(wait_ms.into());
        wait_ms
    }

    /// Returns the most bytes that one fetch may bring: those of a whole measuring period, and none while
    /// the quota is exceeded, so that a new connection does not escape the wait.
    pub(crate) fn fetch_bytes_max(&self) -> usize {
        let windows = self.security.quotas.windows;
        let period_ms = (windows.span_ms() - windows.length_ms).max(windows.length_ms);
        if self.record(0.0) > 0 {
            0
        } else {
            (self.limit * period_ms as f64 / 1000.0).ceil() as usize
        }
    }

    fn record(&self, amount: f64) -> i32 {
        let quotas = &self.security.quotas;
        let now_ms = self.security.node().environment().clock.monotonic_ms();
        // A pause of the whole process looks like thread time, and must not stop a client for long.
        let wait_ms_max = if self.quota == Quota::Request {
            quotas.windows.length_ms
        } else {
            i64::MAX
        };

        let record = |rate: &mut Rate| {
            rate.record(amount, self.limit, quotas.windows, now_ms)
                .min(wait_ms_max)
        };
        let LedgerShard(ledger) =
            &quotas.rates[self.quota as usize][self.key as usize % LEDGER_SHARDS];
        throttle_time_ms(ledger.lock().charge(self.key, now_ms, record))
    }
}

/// The partitions that one request creates or deletes (KIP-599).
pub(crate) struct Mutations {
    account: Option<Account>,
    is_strict: bool,
    /// The throttle time for the response.
    pub(crate) wait_ms: i32,
}

impl Mutations {
    /// A client over its quota is refused if `is_strict`, and otherwise only waits.
    pub(crate) fn new(account: Option<Account>, is_strict: bool) -> Self {
        Self {
            account,
            is_strict,
            wait_ms: 0,
        }
    }

    /// Counts the partitions of one topic. Returns false, and counts nothing, if they are refused.
    pub(crate) fn charge(&mut self, partitions: usize) -> bool {
        let Some(Account {
            security,
            key,
            limit,
            ..
        }) = &self.account
        else {
            return true;
        };

        let quotas = &security.quotas;
        let now_ms = security.node().environment().clock.monotonic_ms();
        let amount = partitions as f64;
        let windows = quotas.mutation_windows;
        let mut taken = Ok(0);
        quotas.buckets.lock().charge(*key, now_ms, |bucket| {
            taken = if self.is_strict {
                bucket.try_take(amount, *limit, windows, now_ms).map(|()| 0)
            } else {
                Ok(bucket.take(amount, *limit, windows, now_ms))
            };
            bucket.wait_ms(*limit)
        });

        let (Ok(wait_ms) | Err(wait_ms)) = taken;
        self.wait_ms = self.wait_ms.max(throttle_time_ms(wait_ms));
        taken.is_ok()
    }
}

fn throttle_time_ms(wait_ms: i64) -> i32 {
    i32::try_from(wait_ms).unwrap_or(i32::MAX)
}
