//! Streams grouped by key and time.
//!
//! An aggregation shares its switch `sends_old` with its view, through which later operators read its
//! table. One that needs old values turns the switch on. `place.fail` keeps an error for `build` to return,
//! so the DSL's calls go on after it.

use std::marker::PhantomData;
use std::sync::Arc;

use super::graph::{Switch, Traits};
use super::grouped::{AGGREGATE, Aggregation, KGroupedStream, REDUCE, counting, skip_number};
use super::late::LateBranch;
use super::settings::Materialized;
use super::stream::KStream;
use super::table::KTable;
use crate::error::{ProcessResult, TopologyError};
use crate::operators::{
    CloseProgress, FixedWindows, Fold, Merger, SessionAggregate, SessionView, SlidingAggregate,
    StreamFold, StreamReduce, WindowAggregate, WindowView,
};
use crate::serde::{HasSerde, SessionWindowed, SharedSerde, TimeWindowed};
use crate::task::Supplier;
use crate::task::state::{StoreBuilder, StoreKind, ValueFormat, WindowSettings};
use crate::windows::{EmitStrategy, SessionWindows, Windowed, Windows};

/// A stream grouped by key and windows.
pub struct WindowedKStream<K, V> {
    grouped: KGroupedStream<K, V>,
    windows: Windows,
    emit: EmitStrategy,
}

impl<K, V> Clone for WindowedKStream<K, V> {
    fn clone(&self) -> Self {
        Self {
            grouped: self.grouped.clone(),
            ..*self
        }
    }
}

impl Windows {
    pub(crate) fn size_ms(self) -> i64 {
        match self {
            Self::Time(windows) => windows.size_ms,
            Self::Sliding(windows) => windows.difference_ms,
            Self::Unlimited(_) => i64::MAX,
        }
    }

    pub(crate) fn grace_ms(self) -> i64 {
        match self {
            Self::Time(windows) => windows.grace_ms,
            Self::Sliding(windows) => windows.grace_ms,
            Self::Unlimited(_) => 0,
        }
    }

    /// Returns the minimum time for which a store must keep rows.
    pub(crate) fn retention_ms(self) -> i64 {
        let times = if matches!(self, Self::Sliding(_)) {
            2
        } else {
            1
        };
        self.size_ms()
            .saturating_mul(times)
            .saturating_add(self.grace_ms())
    }

    pub(crate) fn error(self) -> Option<String> {
        match self {
            Self::Time(windows) => windows.error(),
            _ => None,
        }
    }
}

/// Describes a store of windows or sessions. Returns an error if rows would be forgotten too early.
///
/// `needed_ms` is the least retention, and the default. `kind` gets the retention that applies.
pub(crate) fn time_store<K: 'static, A: 'static>(
    name: String,
    materialized: &Materialized<A>,
    (key, value): (SharedSerde<K>, SharedSerde<A>),
    (needed_ms, emit): (i64, EmitStrategy),
    kind: impl Fn(i64) -> StoreKind,
) -> (Arc<StoreBuilder>, Option<TopologyError>) {
    let retention_ms = materialized.retention_ms.unwrap_or(needed_ms);
    let error = (retention_ms < needed_ms).then(|| {
        TopologyError::InvalidArgument(format!(
            "store {name} keeps windows for {retention_ms} ms, but they are needed for {needed_ms} ms"
        ))
    });

    let kind = kind(retention_ms);
    let format = match kind {
        // A session's timestamp is its end, which is in its key.
        StoreKind::Session { .. } => ValueFormat::Plain,
        _ => ValueFormat::Timestamped,
    };
    let mut store = StoreBuilder::new(name, kind, format, key, value);
    // This makes the application's settings for DSL stores apply to it.
    store.is_of_dsl = true;
    store.emits_closed = emit == EmitStrategy::OnWindowClose;
    store.in_memory = materialized.in_memory;
    store.engine.clone_from(&materialized.engine);
    store.logged = materialized.logged;
    store
        .topic_settings
        .clone_from(&materialized.topic_settings);
    // A cache merges a window's updates before they are forwarded. With final results, no update is forwarded.
    store.cached = materialized.cached && emit == EmitStrategy::OnWindowUpdate;
    (Arc::new(store), error)
}

/// Describes the store of an aggregation over these windows, as [`time_store`] does.
pub(crate) fn window_store<K: 'static, A: 'static>(
    name: String,
    materialized: &Materialized<A>,
    serdes: (SharedSerde<K>, SharedSerde<A>),
    windows: Windows,
    emit: EmitStrategy,
) -> (Arc<StoreBuilder>, Option<TopologyError>) {
    let kind = |retention_ms| {
        StoreKind::Window(WindowSettings {
            size_ms: windows.size_ms(),
            retention_ms,
            duplicates: false,
        })
    };
    let needed = (windows.retention_ms(), emit);
    let (mut store, error) = time_store(name, materialized, serdes, needed, kind);

    Arc::make_mut(&mut store).windows = Some(windows);
    (store, error)
}

/// Makes the nodes of a windowed aggregation, one for each task. A node opens its `output` when its task starts, and
/// notes in `closing` how far it has sent final results.
pub(crate) fn window_supplier<K, V, A, F>(
    store: &str,
    (windows, emit): (Windows, EmitStrategy),
    fold: Arc<F>,
    sends_old: &Switch,
) -> Supplier
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    let store = store.to_owned();
    let sends_old = sends_old.clone();
    let fixed = match windows {
        Windows::Time(windows) => FixedWindows::Time(windows),
        Windows::Unlimited(windows) => FixedWindows::Unlimited(windows),
        Windows::Sliding(windows) => {
            return Arc::new(move || {
                Box::new(SlidingAggregate::<K, V, A, F> {
                    store: store.clone(),
                    windows,
                    fold: fold.clone(),
                    emit,
                    sends_old: sends_old.clone(),
                    closing: CloseProgress::default(),
                    output: None,
                    takes: PhantomData,
                })
            });
        }
    };

    Arc::new(move || {
        Box::new(WindowAggregate::<K, V, A, F> {
            store: store.clone(),
            windows: fixed,
            fold: fold.clone(),
            emit,
            sends_old: sends_old.clone(),
            closing: CloseProgress::default(),
            output: None,
            takes: PhantomData,
        })
    })
}

impl<K: Clone + 'static, V: 'static> WindowedKStream<K, V> {
    pub(crate) fn new(grouped: KGroupedStream<K, V>, windows: Windows) -> Self {
        if let Some(error) = windows.error() {
            grouped.place.fail(TopologyError::InvalidArgument(error));
        }
        Self {
            grouped,
            windows,
            emit: EmitStrategy::default(),
        }
    }

    /// Names the next operator.
    pub fn named(&self, name: &str) -> Self {
        Self {
            grouped: self.grouped.named(name),
            ..*self
        }
    }

    /// Says when results are sent.
    pub fn emit_strategy(&self, emit: EmitStrategy) -> Self {
        if matches!(self.windows, Windows::Unlimited(_)) && emit == EmitStrategy::OnWindowClose {
            let reason = "unlimited windows never close".to_owned();
            self.grouped
                .place
                .fail(TopologyError::InvalidArgument(reason));
        }
        Self {
            grouped: self.grouped.clone(),
            windows: self.windows,
            emit,
        }
    }

    /// Gives `build` the stream of the records that come after all their windows have closed. Without
    /// it, they are dropped and counted.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// let minutes = TimeWindows::of_size(std::time::Duration::from_secs(60));
    /// let clicks = builder.stream::<String, String>("clicks").group_by_key();
    /// clicks.windowed_by(minutes).on_late(|late| late.to("late-clicks")).count("counts");
    /// # builder.build().unwrap();
    /// ```
    pub fn on_late(&self, build: impl Fn(&KStream<K, V>) + 'static) -> Self {
        let mut windowed = self.clone();
        let key = Some(self.grouped.key.clone());
        let value = Some(self.grouped.value.clone());
        windowed.grouped.place.late = Some(LateBranch::new(key, value, build));
        windowed
    }

    /// Counts the records of each key and window. Records with null values count too, except in
    /// sliding windows.
    pub fn count(&self, materialized: impl Into<Materialized<i64>>) -> KTable<Windowed<K>, i64> {
        let materialized = materialized.into();
        skip_number(&self.grouped.place, &materialized);
        self.fold(AGGREGATE, materialized, i64::serde(), counting())
    }

    /// Combines the values of each key and window, two at a time.
    pub fn reduce(
        &self,
        reduce: impl Fn(V, &V) -> V + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<Windowed<K>, V>
    where
        V: Clone,
    {
        let reduce = move |old, new: Option<&V>| {
            Ok(Some(match new {
                Some(new) => reduce(old, new),
                None => old,
            }))
        };
        self.try_reduce(reduce, materialized)
    }

    /// Like [`Self::reduce`], with null values and a closure that may fail; `None` deletes the window's value.
    pub fn try_reduce(
        &self,
        reduce: impl Fn(V, Option<&V>) -> ProcessResult<Option<V>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<Windowed<K>, V>
    where
        V: Clone,
    {
        self.fold(
            REDUCE,
            materialized.into(),
            self.grouped.value.clone(),
            StreamReduce(reduce),
        )
    }

    /// Folds the values of each key and window into an aggregate. Null values leave it as it is.
    pub fn aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> A + Send + Sync + 'static,
        fold: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<Windowed<K>, A> {
        self.try_aggregate(move || Some(start()), plain_fold(fold), materialized)
    }

    /// Like [`Self::aggregate`], with null values and a closure that may fail; `None` deletes the window's value.
    pub fn try_aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        fold: impl Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<Windowed<K>, A> {
        self.fold(
            AGGREGATE,
            materialized.into(),
            A::serde(),
            StreamFold { start, fold },
        )
    }

    fn fold<A: Clone + 'static>(
        &self,
        prefix: &str,
        materialized: Materialized<A>,
        serde: SharedSerde<A>,
        fold: impl Fold<K, V, A>,
    ) -> KTable<Windowed<K>, A> {
        let place = &self.grouped.place;
        let key = self.grouped.key.clone();
        let value = materialized.value.clone().unwrap_or(serde);
        let (store, is_store_named) = place
            .graph()
            .store_name(materialized.name.as_deref(), prefix);

        let size_ms = self.windows.size_ms();
        let serdes = (key.clone(), value.clone());
        let (store, error) = window_store(store, &materialized, serdes, self.windows, self.emit);
        if let Some(error) = error {
            place.fail(error);
        }

        let name = place.next(prefix);
        let sends_old = Switch::default();
        let windows = (self.windows, self.emit);
        let supplier =
            window_supplier::<K, V, A, _>(&store.name, windows, Arc::new(fold), &sends_old);
        let view = Arc::new(WindowView {
            store: store.name.clone(),
            size_ms,
            sends_old,
        });
        let traits = Traits {
            versioned: Some(false),
            // `suppress` waits this long after a window's end.
            grace_ms: Some(self.windows.grace_ms()),
            ..Traits::default()
        };

        let place = self.grouped.add(Aggregation {
            name,
            supplier,
            store,
            is_store_named,
            traits,
        });
        KTable::new(
            place,
            Some(Arc::new(TimeWindowed::new(key, size_ms))),
            Some(value),
            view,
        )
    }
}

/// Returns a fold that leaves the aggregate as it is for a null value.
pub(crate) fn plain_fold<K, V, A>(
    fold: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
) -> impl Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static {
    move |key, value, aggregate| {
        Ok(match (value, aggregate) {
            (Some(value), Some(aggregate)) => Some(fold(key, value, aggregate)),
            (_, aggregate) => aggregate,
        })
    }
}

/// A stream grouped by key and sessions.
pub struct SessionWindowedKStream<K, V> {
    grouped: KGroupedStream<K, V>,
    windows: SessionWindows,
    emit: EmitStrategy,
}

impl<K, V> Clone for SessionWindowedKStream<K, V> {
    fn clone(&self) -> Self {
        Self {
            grouped: self.grouped.clone(),
            ..*self
        }
    }
}

impl<K: Clone + 'static, V: 'static> SessionWindowedKStream<K, V> {
    pub(crate) fn new(grouped: KGroupedStream<K, V>, windows: SessionWindows) -> Self {
        Self {
            grouped,
            windows,
            emit: EmitStrategy::default(),
        }
    }

    /// Names the next operator.
    pub fn named(&self, name: &str) -> Self {
        Self {
            grouped: self.grouped.named(name),
            ..*self
        }
    }

    /// Says when results are sent.
    pub fn emit_strategy(&self, emit: EmitStrategy) -> Self {
        Self {
            grouped: self.grouped.clone(),
            windows: self.windows,
            emit,
        }
    }

    /// Gives `build` the stream of the records that come after their session has closed. Without it,
    /// they are dropped and counted.
    pub fn on_late(&self, build: impl Fn(&KStream<K, V>) + 'static) -> Self {
        let mut windowed = self.clone();
        let key = Some(self.grouped.key.clone());
        let value = Some(self.grouped.value.clone());
        windowed.grouped.place.late = Some(LateBranch::new(key, value, build));
        windowed
    }

    /// Counts the records of each session.
    pub fn count(&self, materialized: impl Into<Materialized<i64>>) -> KTable<Windowed<K>, i64> {
        let materialized = materialized.into();
        skip_number(&self.grouped.place, &materialized);
        let merge: Merger<K, i64> = Arc::new(|_, a, b| Ok(a.zip(b).map(|(a, b)| a + b)));
        self.fold(AGGREGATE, materialized, i64::serde(), counting(), merge)
    }

    /// Combines the values of each session, two at a time.
    pub fn reduce(
        &self,
        reduce: impl Fn(V, &V) -> V + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<Windowed<K>, V>
    where
        V: Clone,
    {
        let reduce = move |old, new: Option<&V>| {
            Ok(Some(match new {
                Some(new) => reduce(old, new),
                None => old,
            }))
        };
        self.try_reduce(reduce, materialized)
    }

    /// Like [`Self::reduce`], with null values and a closure that may fail; `None` deletes the session.
    pub fn try_reduce(
        &self,
        reduce: impl Fn(V, Option<&V>) -> ProcessResult<Option<V>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<Windowed<K>, V>
    where
        V: Clone,
    {
        let reduce = Arc::new(reduce);
        let merging = reduce.clone();
        let merge: Merger<K, V> = Arc::new(move |_, a, b| match a {
            Some(a) => merging(a, b.as_ref()),
            None => Ok(b),
        });
        let fold = StreamReduce(move |old, new: Option<&V>| reduce(old, new));
        self.fold(
            REDUCE,
            materialized.into(),
            self.grouped.value.clone(),
            fold,
            merge,
        )
    }

    /// Folds the values of each session into an aggregate; `merge` joins those of two sessions that
    /// become one.
    pub fn aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> A + Send + Sync + 'static,
        fold: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
        merge: impl Fn(&K, A, A) -> A + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<Windowed<K>, A> {
        let merge =
            move |key: &K, a: Option<A>, b: Option<A>| Ok(a.zip(b).map(|(a, b)| merge(key, a, b)));
        self.try_aggregate(move || Some(start()), plain_fold(fold), merge, materialized)
    }

    /// Like [`Self::aggregate`], with null values and a closure that may fail; `None` deletes the session.
    pub fn try_aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        fold: impl Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        merge: impl Fn(&K, Option<A>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<Windowed<K>, A> {
        self.fold(
            AGGREGATE,
            materialized.into(),
            A::serde(),
            StreamFold { start, fold },
            Arc::new(merge),
        )
    }

    fn fold<A: Clone + 'static>(
        &self,
        prefix: &str,
        materialized: Materialized<A>,
        serde: SharedSerde<A>,
        fold: impl Fold<K, V, A>,
        merge: Merger<K, A>,
    ) -> KTable<Windowed<K>, A> {
        let place = &self.grouped.place;
        let key = self.grouped.key.clone();
        let value = materialized.value.clone().unwrap_or(serde);
        let (store, is_store_named) = place
            .graph()
            .store_name(materialized.name.as_deref(), prefix);

        let needed_ms = self.windows.gap_ms.saturating_add(self.windows.grace_ms);
        let kind = |retention_ms| StoreKind::Session { retention_ms };
        let serdes = (key.clone(), value.clone());
        let (store, error) = time_store(store, &materialized, serdes, (needed_ms, self.emit), kind);
        if let Some(error) = error {
            place.fail(error);
        }

        let name = place.next(prefix);
        let sends_old = Switch::default();
        let windows = (self.windows, self.emit);
        let supplier = session_supplier::<K, V, A, _>(
            &store.name,
            windows,
            (Arc::new(fold), merge),
            &sends_old,
        );
        let view = Arc::new(SessionView {
            store: store.name.clone(),
            sends_old,
        });
        let traits = Traits {
            versioned: Some(false),
            // `suppress` waits this long after a session's end, since a record within the gap still extends it.
            grace_ms: Some(needed_ms),
            ..Traits::default()
        };

        let place = self.grouped.add(Aggregation {
            name,
            supplier,
            store,
            is_store_named,
            traits,
        });
        KTable::new(
            place,
            Some(Arc::new(SessionWindowed::new(key))),
            Some(value),
            view,
        )
    }
}

/// Makes the nodes of an aggregation over sessions.
pub(crate) fn session_supplier<K, V, A, F>(
    store: &str,
    windows: (SessionWindows, EmitStrategy),
    (fold, merge): (Arc<F>, Merger<K, A>),
    sends_old: &Switch,
) -> Supplier
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    let store = store.to_owned();
    let sends_old = sends_old.clone();
    Arc::new(move || {
        let folds = (fold.clone(), merge.clone());
        Box::new(SessionAggregate::<K, V, A, F>::new(
            store.clone(),
            windows,
            folds,
            sends_old.clone(),
        ))
    })
}
