//! One aggregate of several grouped streams.
//!
//! A `GraphPlace` is an operator in the DSL's graph, and its `fail` keeps an error for `build`. There is always a first
//! stream, whose place gives access to the graph. Later operators read the result through its *view*, and turn on
//! `sends_old` if they need old values.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::graph::{Kind, ProcessorSpec, Switch, Traits};
use super::grouped::{KGroupedStream, aggregate_supplier};
use super::place::GraphPlace;
use super::settings::Materialized;
use super::table::{KTable, table_store};
use super::windowed::{plain_fold, session_supplier, time_store, window_store, window_supplier};
use crate::error::ProcessResult;
use crate::operators::{Fold, Merger, SessionView, StoredView, TableView, WindowView};
use crate::serde::{HasSerde, SessionWindowed, SharedSerde, TimeWindowed};
use crate::task::state::{StoreBuilder, StoreKind};
use crate::task::{Supplier, stateless};
use crate::windows::{EmitStrategy, SessionWindows, Windowed, Windows};

const AGGREGATE: &str = "COGROUPKSTREAM-AGGREGATE-";
const MERGE: &str = "COGROUPKSTREAM-MERGE-";

/// Returns the initial value of the aggregate.
type Start<A> = Arc<dyn Fn() -> Option<A> + Send + Sync>;

/// A grouped stream with its value type erased. It makes its own part of each aggregation.
trait Group<K, A> {
    fn place(&self) -> &GraphPlace;
    fn key(&self) -> SharedSerde<K>;
    /// The place behind the repartition topic, if one is needed.
    fn repartitioned(&self, store: &str, is_store_named: bool) -> GraphPlace;
    fn plain(&self, store: &str, start: &Start<A>, sends_old: &Switch) -> Supplier;
    fn windowed(
        &self,
        store: &str,
        windows: Windows,
        start: &Start<A>,
        sends_old: &Switch,
    ) -> Supplier;
    fn sessions(
        &self,
        store: &str,
        windows: SessionWindows,
        folds: (&Start<A>, Merger<K, A>),
        sends_old: &Switch,
    ) -> Supplier;
}

struct TypedGroup<K, V, F> {
    grouped: KGroupedStream<K, V>,
    fold: Arc<F>,
}

impl<K, V, F> TypedGroup<K, V, F> {
    fn with_start<A>(&self, start: &Start<A>) -> Arc<CogroupFold<A, F>> {
        Arc::new(CogroupFold {
            start: start.clone(),
            fold: self.fold.clone(),
        })
    }
}

/// A stream's own aggregator, and the initializer that all streams share.
struct CogroupFold<A, F> {
    start: Start<A>,
    fold: Arc<F>,
}

impl<K, V, A, F> Fold<K, V, A> for CogroupFold<A, F>
where
    A: 'static,
    F: Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
{
    fn start(&self) -> Option<A> {
        (self.start)()
    }

    fn fold(&self, key: &K, value: Option<&V>, aggregate: Option<A>) -> ProcessResult<Option<A>> {
        (self.fold)(key, value, aggregate)
    }
}

impl<K, V, A, F> Group<K, A> for TypedGroup<K, V, F>
where
    K: Clone + 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
{
    fn place(&self) -> &GraphPlace {
        &self.grouped.place
    }

    fn key(&self) -> SharedSerde<K> {
        self.grouped.key.clone()
    }

    fn repartitioned(&self, store: &str, is_store_named: bool) -> GraphPlace {
        if self.grouped.needs_repartition {
            self.grouped.repartition(store, is_store_named)
        } else {
            self.grouped.place.clone()
        }
    }

    fn plain(&self, store: &str, start: &Start<A>, sends_old: &Switch) -> Supplier {
        aggregate_supplier::<K, V, A, _>(store, self.with_start(start), sends_old)
    }

    fn windowed(
        &self,
        store: &str,
        windows: Windows,
        start: &Start<A>,
        sends_old: &Switch,
    ) -> Supplier {
        let windows = (windows, EmitStrategy::OnWindowUpdate);
        window_supplier::<K, V, A, _>(store, windows, self.with_start(start), sends_old)
    }

    fn sessions(
        &self,
        store: &str,
        windows: SessionWindows,
        (start, merge): (&Start<A>, Merger<K, A>),
        sends_old: &Switch,
    ) -> Supplier {
        let windows = (windows, EmitStrategy::OnWindowUpdate);
        session_supplier::<K, V, A, _>(store, windows, (self.with_start(start), merge), sends_old)
    }
}

/// Several streams, grouped by keys of one type, that make one aggregate.
pub struct CogroupedKStream<K, A> {
    groups: Vec<Arc<dyn Group<K, A>>>,
    next_name: Option<String>,
}

impl<K, A> Clone for CogroupedKStream<K, A> {
    fn clone(&self) -> Self {
        Self {
            groups: self.groups.clone(),
            next_name: self.next_name.clone(),
        }
    }
}

impl<K: Clone + 'static, A: HasSerde + Clone> CogroupedKStream<K, A> {
    pub(crate) fn new() -> Self {
        Self {
            groups: Vec::new(),
            next_name: None,
        }
    }

    /// Names the next operator.
    pub fn named(&self, name: &str) -> Self {
        Self {
            next_name: Some(name.to_owned()),
            ..self.clone()
        }
    }

    /// Adds a stream, and how its values are folded into the aggregate.
    pub fn cogroup<V: 'static>(
        &self,
        grouped: &KGroupedStream<K, V>,
        fold: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
    ) -> Self {
        self.try_cogroup(grouped, plain_fold(fold))
    }

    /// Like [`Self::cogroup`], with a closure that may fail; `None` deletes the key.
    pub fn try_cogroup<V: 'static>(
        &self,
        grouped: &KGroupedStream<K, V>,
        fold: impl Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
    ) -> Self {
        let mut groups = self.groups.clone();
        groups.push(Arc::new(TypedGroup {
            grouped: grouped.clone(),
            fold: Arc::new(fold),
        }));
        Self {
            groups,
            next_name: None,
        }
    }

    /// Makes the aggregate of each key.
    pub fn aggregate(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<K, A> {
        let materialized = materialized.into();
        let (key, value) = self.serdes(&materialized);
        let place = self.groups[0].place();
        let serdes = (key.clone(), value.clone());
        let (store, is_named) = table_store(&mut place.graph(), materialized, AGGREGATE, serdes);

        let start: Start<A> = Arc::new(start);
        let sends_old = Switch::default();
        let name = store.name.clone();
        let traits = Traits {
            versioned: Some(store.is_versioned()),
            ..Traits::default()
        };
        let suppliers = self
            .groups
            .iter()
            .map(|group| group.plain(&name, &start, &sends_old))
            .collect();
        let place = self.add(store, is_named, suppliers, &traits);

        let view: Arc<dyn TableView<K, A>> = Arc::new(StoredView {
            store: name,
            sends_old,
        });
        KTable::new(place, Some(key), Some(value), view)
    }

    /// Makes an aggregate for each key and window.
    pub fn windowed_by(&self, windows: impl Into<Windows>) -> WindowedCogroupedKStream<K, A> {
        WindowedCogroupedKStream {
            streams: self.clone(),
            windows: windows.into(),
        }
    }

    /// Makes an aggregate for each key and session.
    pub fn windowed_by_sessions(&self, windows: SessionWindows) -> SessionCogroupedKStream<K, A> {
        SessionCogroupedKStream {
            streams: self.clone(),
            windows,
        }
    }

    fn serdes(&self, materialized: &Materialized<A>) -> (SharedSerde<K>, SharedSerde<A>) {
        (
            self.groups[0].key(),
            materialized.value.clone().unwrap_or_else(A::serde),
        )
    }

    /// Adds an aggregation for each stream, and the place where their results come together.
    fn add(
        &self,
        store: Arc<StoreBuilder>,
        is_named: bool,
        suppliers: Vec<Supplier>,
        traits: &Traits,
    ) -> GraphPlace {
        let first = self.groups[0].place();
        let parents: Vec<_> = self
            .groups
            .iter()
            .map(|group| group.repartitioned(&store.name, is_named))
            .collect();
        let sources: Vec<&BTreeSet<String>> =
            parents.iter().map(|parent| &parent.sources).collect();
        first.copartition(&sources);

        let mut aggregations = Vec::new();
        for (i, (parent, supplier)) in parents.iter().zip(suppliers).enumerate() {
            let suffix = format!("-cogroup-agg-{i}");
            let name = first
                .graph()
                .suffixed(self.next_name.as_deref(), &suffix, AGGREGATE);
            let spec = ProcessorSpec::new(&name, supplier).with_store(store.clone());
            aggregations.push(parent.add(name, Kind::Processor(spec), traits.clone()).id);
        }

        let name = first
            .graph()
            .suffixed(self.next_name.as_deref(), "-cogroup-merge", MERGE);
        let spec = ProcessorSpec::new(&name, stateless(|context, flow| context.forward(flow)));
        let id = first.graph().add(
            &aggregations,
            &name,
            Kind::Processor(spec),
            Traits::default(),
        );
        // The result names the merge as its only source, so the group does not co-partition a later join with the
        // inputs' topics. The instance compares their partition counts itself.
        first.at(id, name.clone()).with_sources([name])
    }
}

/// Several streams that make one aggregate for each key and window.
pub struct WindowedCogroupedKStream<K, A> {
    streams: CogroupedKStream<K, A>,
    windows: Windows,
}

impl<K: Clone + 'static, A: HasSerde + Clone> WindowedCogroupedKStream<K, A> {
    /// Makes the aggregates.
    pub fn aggregate(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<Windowed<K>, A> {
        let materialized = materialized.into();
        let (key, value) = self.streams.serdes(&materialized);
        let place = self.streams.groups[0].place();
        let (name, is_named) = place
            .graph()
            .store_name(materialized.name.as_deref(), AGGREGATE);

        let size_ms = self.windows.size_ms();
        let emit = EmitStrategy::OnWindowUpdate;
        let serdes = (key.clone(), value.clone());
        let (store, error) = window_store(name.clone(), &materialized, serdes, self.windows, emit);
        if let Some(error) = error {
            place.fail(error);
        }

        let start: Start<A> = Arc::new(start);
        let sends_old = Switch::default();
        let windowed =
            |group: &Arc<dyn Group<K, A>>| group.windowed(&name, self.windows, &start, &sends_old);
        let suppliers = self.streams.groups.iter().map(windowed).collect();
        let traits = Traits {
            grace_ms: Some(self.windows.grace_ms()),
            ..Traits::default()
        };
        let place = self.streams.add(store, is_named, suppliers, &traits);

        let view = Arc::new(WindowView {
            store: name,
            size_ms,
            sends_old,
        });
        KTable::new(
            place,
            Some(Arc::new(TimeWindowed::new(key, size_ms))),
            Some(value),
            view,
        )
    }
}

/// Several streams that make one aggregate for each key and session.
pub struct SessionCogroupedKStream<K, A> {
    streams: CogroupedKStream<K, A>,
    windows: SessionWindows,
}

impl<K: Clone + 'static, A: HasSerde + Clone> SessionCogroupedKStream<K, A> {
    /// Makes the aggregates; `merge` joins those of two sessions that become one.
    pub fn aggregate(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        merge: impl Fn(&K, Option<A>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<Windowed<K>, A> {
        let materialized = materialized.into();
        let (key, value) = self.streams.serdes(&materialized);
        let place = self.streams.groups[0].place();
        let (name, is_named) = place
            .graph()
            .store_name(materialized.name.as_deref(), AGGREGATE);

        // A session can change for this long after its end. `time_store` gives an error if the retention is shorter.
        let needed_ms = self.windows.gap_ms.saturating_add(self.windows.grace_ms);
        let kind = |retention_ms| StoreKind::Session { retention_ms };
        let serdes = (key.clone(), value.clone());
        let limits = (needed_ms, EmitStrategy::OnWindowUpdate);
        let (store, error) = time_store(name.clone(), &materialized, serdes, limits, kind);
        if let Some(error) = error {
            place.fail(error);
        }

        let start: Start<A> = Arc::new(start);
        let merge: Merger<K, A> = Arc::new(merge);
        let sends_old = Switch::default();
        let sessions = |group: &Arc<dyn Group<K, A>>| {
            group.sessions(&name, self.windows, (&start, merge.clone()), &sends_old)
        };
        let suppliers = self.streams.groups.iter().map(sessions).collect();
        let traits = Traits {
            grace_ms: Some(needed_ms),
            ..Traits::default()
        };
        let place = self.streams.add(store, is_named, suppliers, &traits);

        let view = Arc::new(SessionView {
            store: name,
            sends_old,
        });
        KTable::new(
            place,
            Some(Arc::new(SessionWindowed::new(key))),
            Some(value),
            view,
        )
    }
}
