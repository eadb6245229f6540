//! Joins of tables by their keys.

use std::sync::Arc;

use super::graph::{Kind, ProcessorSpec, Switch, TableJoin, Traits};
use super::settings::Materialized;
use super::stream_joins::JoinType;
use super::table::{KTable, table_store};
use crate::error::ProcessResult;
use crate::operators::{
    JoinKind, JoinMerge, JoinMergeView, JoinView, TableJoinFn, TableJoiner, TableView,
};
use crate::serde::HasSerde;
use crate::task::Supplier;

const MERGE: &str = "KTABLE-MERGE-";

impl<K: HasSerde, V: 'static> KTable<K, V> {
    /// Joins the rows of both tables that have the same key.
    pub fn join<V2: 'static, R: HasSerde>(
        &self,
        other: &KTable<K, V2>,
        join: impl Fn(&V, &V2) -> R + Send + Sync + 'static,
    ) -> KTable<K, R> {
        let join = move |left: Option<&V>, right: Option<&V2>| {
            Ok(left.zip(right).map(|(left, right)| join(left, right)))
        };
        self.try_join(JoinType::Inner, other, join, None)
    }

    /// Joins each row of this table with the other's row of the same key, or nothing.
    pub fn left_join<V2: 'static, R: HasSerde>(
        &self,
        other: &KTable<K, V2>,
        join: impl Fn(&V, Option<&V2>) -> R + Send + Sync + 'static,
    ) -> KTable<K, R> {
        let join =
            move |left: Option<&V>, right: Option<&V2>| Ok(left.map(|left| join(left, right)));
        self.try_join(JoinType::Left, other, join, None)
    }

    /// Joins the rows of both tables; either may be missing.
    pub fn outer_join<V2: 'static, R: HasSerde>(
        &self,
        other: &KTable<K, V2>,
        join: impl Fn(Option<&V>, Option<&V2>) -> R + Send + Sync + 'static,
    ) -> KTable<K, R> {
        self.try_join(
            JoinType::Outer,
            other,
            move |left, right| Ok(Some(join(left, right))),
            None,
        )
    }

    /// The general form of a join of two tables. The result is kept in a store if one is given.
    ///
    /// The value serde of `stored` applies only to that store. Later topics and stores use `R`'s own serde unless
    /// they are given another, as by `to_stream().value_serde(..)`.
    pub fn try_join<V2: 'static, R: HasSerde>(
        &self,
        kind: JoinType,
        other: &KTable<K, V2>,
        join: impl Fn(Option<&V>, Option<&V2>) -> ProcessResult<Option<R>> + Send + Sync + 'static,
        stored: Option<Materialized<R>>,
    ) -> KTable<K, R> {
        let store = stored.map(|stored| {
            let value = stored.value.clone().unwrap_or_else(R::serde);
            let serdes = (self.key.clone().unwrap_or_else(K::serde), value);
            let (store, _is_named) = table_store(&mut self.place.graph(), stored, MERGE, serdes);
            store
        });
        let name = self.place.next(MERGE);
        let sources = self.place.copartition(&[&other.place.sources]);

        // A row of an outer side has a result without a partner. When it is deleted, only its old value
        // shows that there is a result to delete.
        if kind != JoinType::Inner {
            self.view.send_old_values(/* force */ true);
        }
        if kind == JoinType::Outer {
            other.view.send_old_values(/* force */ true);
        }

        // Each table gets a node that joins its changes, and that sees this table as the left one.
        let (this_kind, other_kind) = match kind {
            JoinType::Inner => (JoinKind::Inner, JoinKind::Inner),
            JoinType::Left => (JoinKind::Left, JoinKind::Right),
            JoinType::Outer => (JoinKind::Outer, JoinKind::Outer),
        };
        let join: TableJoinFn<V, V2, R> = Arc::new(join);
        let reversed: TableJoinFn<V2, V, R> = {
            let join = join.clone();
            Arc::new(move |right, left| join(left, right))
        };
        let this = side(this_kind, self, other, join);
        let that = side(other_kind, other, self, reversed);
        let (this_name, other_name) = {
            let mut graph = self.place.graph();
            let chosen = self.place.next_name.as_deref();
            let this = graph.suffixed(chosen, "-join-this", "KTABLE-JOINTHIS-");
            let other = graph.suffixed(chosen, "-join-other", "KTABLE-JOINOTHER-");
            (this, other)
        };

        // A third node merges the results of both. It forwards old values once a later operator turns this on.
        let sends_old = Switch::default();
        let store_name = store.as_ref().map(|store| store.name.clone());
        let merge: Supplier = {
            let store = store_name.clone();
            let sends_old = sends_old.clone();
            Arc::new(move || Box::new(JoinMerge::<K, R>::new(store.clone(), sends_old.clone())))
        };
        let mut merge = ProcessorSpec::new(&name, merge);
        let is_versioned = store.as_ref().is_some_and(|store| store.is_versioned());
        merge.stores.extend(store.map(Into::into));

        let traits = Traits {
            versioned: Some(is_versioned),
            // `build` turns a side's switch on if its table is versioned. The side then drops out-of-order updates.
            versioned_semantics: vec![
                (
                    Some(self.place.name.clone()),
                    this.versioned_semantics.clone(),
                ),
                (
                    Some(other.place.name.clone()),
                    that.versioned_semantics.clone(),
                ),
            ],
            ..Traits::default()
        };
        let node = TableJoin {
            this: ProcessorSpec::new(&this_name, joiner(&this)).using(other.view.store_names()),
            this_parent: self.place.name.clone(),
            other: ProcessorSpec::new(&other_name, joiner(&that)).using(self.view.store_names()),
            other_parent: other.place.name.clone(),
            merge,
        };

        let parents = [self.place.id, other.place.id];
        let id = self
            .place
            .graph()
            .add(&parents, &name, Kind::TableJoin(Box::new(node)), traits);
        let place = self.place.at(id, name).with_sources(sources);
        let view = Arc::new(JoinMergeView {
            this,
            other: that,
            store: store_name,
            sends_old,
        });
        // The store's serde is not passed on, since applications have rows in `R`'s own format below this join.
        KTable::new(
            place,
            self.key.clone(),
            /* value serde */ None,
            view as Arc<dyn TableView<K, R>>,
        )
    }
}

fn side<K: 'static, T: 'static, U: 'static, R: 'static>(
    kind: JoinKind,
    this: &KTable<K, T>,
    other: &KTable<K, U>,
    join: TableJoinFn<T, U, R>,
) -> Arc<JoinView<K, T, U, R>> {
    Arc::new(JoinView {
        kind,
        this: this.view.clone(),
        other: other.view.clone(),
        join,
        sends_old: Switch::default(),
        versioned_semantics: Switch::default(),
    })
}

fn joiner<K: 'static, T: 'static, U: 'static, R: 'static>(
    side: &Arc<JoinView<K, T, U, R>>,
) -> Supplier {
    let side = side.clone();
    Arc::new(move || Box::new(TableJoiner::new((*side).clone())))
}
