//! Streams of records: the `try_` forms of their operators, and those that need no plain form.

use std::fmt::Display;
use std::sync::Arc;

use super::graph::{Connection, Kind, ProcessorSpec, Switch, Traits};
use super::grouped::KGroupedStream;
use super::place::GraphPlace;
use super::repartition::{add_repartition, repartition_sink};
use super::settings::Materialized;
use super::stream::KStream;
use super::table::{KTable, table_store};
use crate::error::ProcessResult;
use crate::operators::{SourceView, TableView};
use crate::processor::{
    FixedKeyNode, FixedKeyProcessor, Processor, ProcessorNode, ProcessorSupplier,
};
use crate::serde::HasSerde;
use crate::task::{Context, Flow, Node, PartitionFn, SinkTopic, Supplier, TypedReader, stateless};
use crate::topology::Produced;

/// How a stream is repartitioned.
pub struct Repartitioned<K, V> {
    pub(crate) partitions: Option<i32>,
    pub(crate) partitioner: Option<PartitionFn<K, V>>,
}

impl<K, V> Default for Repartitioned<K, V> {
    fn default() -> Self {
        Self {
            partitions: None,
            partitioner: None,
        }
    }
}

impl<K, V> Repartitioned<K, V> {
    /// Gives the topic this number of partitions, instead of as many as its source has.
    pub fn partitions(self, partitions: i32) -> Self {
        Self {
            partitions: Some(partitions),
            ..self
        }
    }

    /// Chooses the partition of each record.
    pub fn partitioner(self, partitioner: PartitionFn<K, V>) -> Self {
        Self {
            partitioner: Some(partitioner),
            ..self
        }
    }
}

const CHANGES_KEY: fn() -> Traits = || Traits {
    changes_key: true,
    ..Traits::default()
};
const CHANGES_VALUE: fn() -> Traits = || Traits {
    changes_value: true,
    ..Traits::default()
};

impl<K: 'static, V: 'static> KStream<K, V> {
    /// Adds a stateless operator that keeps types and keys.
    fn keep(&self, prefix: &str, supplier: Supplier) -> Self {
        let place = self
            .place
            .process(self.place.next(prefix), supplier, Traits::default());
        Self::new(
            place,
            self.key.clone(),
            self.value.clone(),
            self.needs_repartition,
        )
    }

    /// Adds a stateless operator that makes new values.
    pub(super) fn revalue<V2: 'static>(&self, prefix: &str, supplier: Supplier) -> KStream<K, V2> {
        let place = self
            .place
            .process(self.place.next(prefix), supplier, CHANGES_VALUE());
        KStream::new(place, self.key.clone(), None, self.needs_repartition)
    }

    /// Adds a stateless operator that makes new keys and values.
    pub(super) fn rekey<K2: 'static, V2: 'static>(
        &self,
        prefix: &str,
        supplier: Supplier,
    ) -> KStream<K2, V2> {
        let place = self
            .place
            .process(self.place.next(prefix), supplier, CHANGES_KEY());
        KStream::new(place, None, None, /* needs_repartition */ true)
    }

    /// Keeps the records that match.
    pub fn try_filter(
        &self,
        matches: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<bool> + Send + Sync + 'static,
    ) -> Self {
        let filter = move |context: &Context<'_>, flow: Flow<'_>| {
            if matches(flow.key(), flow.value())? {
                context.forward(flow)
            } else {
                Ok(())
            }
        };
        self.keep("KSTREAM-FILTER-", stateless(filter))
    }

    /// Keeps the records that do not match.
    pub fn try_filter_not(
        &self,
        matches: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<bool> + Send + Sync + 'static,
    ) -> Self {
        self.try_filter(move |key, value| Ok(!matches(key, value)?))
    }

    /// Gives each record a new key and value.
    pub fn try_map<K2, V2>(
        &self,
        map: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<(Option<K2>, Option<V2>)>
        + Send
        + Sync
        + 'static,
    ) -> KStream<K2, V2>
    where
        K2: 'static,
        V2: 'static,
    {
        let map = move |context: &Context<'_>, flow: Flow<'_>| {
            let (key, value) = map(flow.key(), flow.value())?;
            context.forward(flow.with_key(key.as_ref()).with_value(value.as_ref()))
        };
        self.rekey("KSTREAM-MAP-", stateless(map))
    }

    /// Gives each record a new value.
    pub fn try_map_values<V2: 'static>(
        &self,
        map: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<Option<V2>> + Send + Sync + 'static,
    ) -> KStream<K, V2> {
        let map = move |context: &Context<'_>, flow: Flow<'_>| {
            let value = map(flow.key(), flow.value())?;
            context.forward(flow.with_value(value.as_ref()))
        };
        self.revalue("KSTREAM-MAPVALUES-", stateless(map))
    }

    /// Turns each record into any number of records.
    pub fn try_flat_map<K2, V2, I>(
        &self,
        map: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<I> + Send + Sync + 'static,
    ) -> KStream<K2, V2>
    where
        K2: 'static,
        V2: 'static,
        I: IntoIterator<Item = (Option<K2>, Option<V2>)>,
    {
        let map = move |context: &Context<'_>, flow: Flow<'_>| {
            for (key, value) in map(flow.key(), flow.value())? {
                context.forward(flow.with_key(key.as_ref()).with_value(value.as_ref()))?;
            }
            Ok(())
        };
        self.rekey("KSTREAM-FLATMAP-", stateless(map))
    }

    /// Turns each value into any number of values.
    pub fn try_flat_map_values<V2, I>(
        &self,
        map: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<I> + Send + Sync + 'static,
    ) -> KStream<K, V2>
    where
        V2: 'static,
        I: IntoIterator<Item = Option<V2>>,
    {
        let map = move |context: &Context<'_>, flow: Flow<'_>| {
            for value in map(flow.key(), flow.value())? {
                context.forward(flow.with_value(value.as_ref()))?;
            }
            Ok(())
        };
        self.revalue("KSTREAM-FLATMAPVALUES-", stateless(map))
    }

    /// Gives each record a new key.
    pub fn try_select_key<K2: 'static>(
        &self,
        select: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<Option<K2>> + Send + Sync + 'static,
    ) -> KStream<K2, V> {
        let select = move |context: &Context<'_>, flow: Flow<'_>| {
            let key = select(flow.key::<K>(), flow.value::<V>())?;
            context.forward(flow.with_key(key.as_ref()))
        };
        KStream {
            value: self.value.clone(),
            ..self.rekey("KSTREAM-KEY-SELECT-", stateless(select))
        }
    }

    /// Groups the records by a new key; those that get none are left out.
    pub fn try_group_by<K2>(
        &self,
        select: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<Option<K2>> + Send + Sync + 'static,
    ) -> KGroupedStream<K2, V>
    where
        K2: HasSerde,
        V: HasSerde,
    {
        let stream = self.try_select_key(select);
        let (key, value) = stream.serdes();
        KGroupedStream::new(
            stream.place,
            self.place.next_name.clone(),
            key,
            value,
            /* needs_repartition */ true,
        )
    }

    /// Calls the closure for each record, and passes it on.
    pub fn try_peek(
        &self,
        see: impl Fn(Option<&K>, Option<&V>) -> ProcessResult + Send + Sync + 'static,
    ) -> Self {
        let peek = move |context: &Context<'_>, flow: Flow<'_>| {
            see(flow.key(), flow.value())?;
            context.forward(flow)
        };
        self.keep("KSTREAM-PEEK-", stateless(peek))
    }

    /// Calls the closure for each record; the stream ends here.
    pub fn try_for_each(
        &self,
        act: impl Fn(Option<&K>, Option<&V>) -> ProcessResult + Send + Sync + 'static,
    ) {
        let act = move |_: &Context<'_>, flow: Flow<'_>| act(flow.key(), flow.value());
        self.keep("KSTREAM-FOREACH-", stateless(act));
    }

    /// Gives each record as a line, `[label]: key, value`, to the closure.
    pub fn print_with(&self, label: Option<&str>, write: impl Fn(&str) + Send + Sync + 'static)
    where
        K: Display,
        V: Display,
    {
        let label = label.unwrap_or(&self.place.name).to_owned();
        let print = move |_: &Context<'_>, flow: Flow<'_>| {
            let key = flow
                .key::<K>()
                .map_or_else(|| "null".to_owned(), ToString::to_string);
            let value = flow
                .value::<V>()
                .map_or_else(|| "null".to_owned(), ToString::to_string);
            write(&format!("[{label}]: {key}, {value}"));
            Ok(())
        };
        self.keep("KSTREAM-PRINTER-", stateless(print));
    }

    /// Joins the records of both streams into one; their order is that of processing.
    pub fn merge(&self, other: &Self) -> Self {
        let name = self.place.next("KSTREAM-MERGE-");
        let kind = Kind::Processor(ProcessorSpec::new(
            &name,
            stateless(|context, flow| context.forward(flow)),
        ));
        let traits = Traits {
            merges: true,
            ..Traits::default()
        };
        let id = self
            .place
            .graph()
            .add(&[self.place.id, other.place.id], &name, kind, traits);

        let sources = self.place.sources.union(&other.place.sources).cloned();
        let place = self.place.at(id, name).with_sources(sources);
        Self::new(
            place,
            None,
            None,
            self.needs_repartition || other.needs_repartition,
        )
    }

    /// Writes the records to an internal topic and reads them back, partitioned by their keys.
    /// Records without a key are left out. Groupings and joins repartition by themselves when they
    /// have to.
    pub fn repartition(&self, repartitioned: Repartitioned<K, V>) -> Self
    where
        K: HasSerde,
        V: HasSerde,
    {
        let name = self.place.next_name.clone();
        let (key, value) = self.serdes();
        let prefix = name
            .clone()
            .unwrap_or_else(|| self.place.graph().generate("KSTREAM-REPARTITION-"));
        let sink = repartition_sink(
            &prefix,
            key.clone(),
            value.clone(),
            repartitioned.partitioner,
        );
        // `Flow::of` passes each record on unchanged.
        let reader = Arc::new(TypedReader::internal(key.clone(), value.clone(), Flow::of));

        let mut repartition = self.place.graph().repartition(&prefix, sink, reader);
        // `ensure.explicit.internal.resource.naming` refuses a name that is noted here.
        if name.is_none() {
            self.place.graph().note_generated(repartition.topic.clone());
        }
        repartition.partitions = repartitioned.partitions;
        // The application has asked for this very topic, so the optimizer must not merge it with others.
        repartition.can_share = false;

        let source = repartition.source.clone();
        let place = self.place.add(
            source.clone(),
            Kind::Repartition(repartition),
            Traits::default(),
        );
        Self::new(
            place.with_sources([source]),
            Some(key),
            Some(value),
            /* needs_repartition */ false,
        )
    }

    /// Gives each record to a processor of your own. Whatever is grouped or joined behind it is
    /// repartitioned, since it may have changed keys.
    pub fn process<P: Processor<K, V>>(
        &self,
        processor: impl ProcessorSupplier<P>,
    ) -> KStream<P::Key, P::Value> {
        let place = self.add_processor("KSTREAM-PROCESSOR-", processor, |processor| {
            Box::new(ProcessorNode::<P, K, V>::new(processor))
        });
        KStream::new(place, None, None, /* needs_repartition */ true)
    }

    /// Gives each record to a processor of your own that keeps its key.
    pub fn process_values<P: FixedKeyProcessor<K, V>>(
        &self,
        processor: impl ProcessorSupplier<P>,
    ) -> KStream<K, P::Value> {
        let place = self.add_processor("KSTREAM-PROCESSVALUES-", processor, |processor| {
            Box::new(FixedKeyNode::<P, K, V>::new(processor))
        });
        KStream::new(place, self.key.clone(), None, self.needs_repartition)
    }

    fn add_processor<P: 'static>(
        &self,
        prefix: &str,
        processor: impl ProcessorSupplier<P>,
        to_node: fn(P) -> Box<dyn Node>,
    ) -> GraphPlace {
        // A processor that has a name takes no number.
        let name = self
            .place
            .next_name
            .clone()
            .unwrap_or_else(|| self.place.graph().generate(prefix));
        let stores = processor
            .own_stores()
            .iter()
            .cloned()
            .map(Into::into)
            .collect();
        let connected = processor.connected_stores().to_vec();

        let supplier: Supplier = Arc::new(move || to_node(processor.new_processor()));
        let mut spec = ProcessorSpec::new(&name, supplier).using(connected);
        spec.stores = stores;
        self.place
            .add(name, Kind::Processor(spec), Traits::default())
    }

    /// Writes the records to a topic.
    pub fn to_with(&self, topic: impl Into<SinkTopic<K, V>>, produced: Produced<K, V>) {
        let topic = topic.into();
        let name = self.place.next("KSTREAM-SINK-");
        let named = match &topic {
            SinkTopic::Named(topic) => Some(topic.clone()),
            SinkTopic::Chosen(_) => None,
        };
        let kind = Kind::Sink {
            topic: named,
            supplier: produced.supplier(topic),
        };
        self.place.add(name, kind, Traits::default());
    }

    /// Makes a table of the stream: each record is the newest value of its key.
    pub fn to_table(&self, materialized: impl Into<Materialized<V>>) -> KTable<K, V>
    where
        K: HasSerde,
        V: HasSerde,
    {
        const PREFIX: &str = "KSTREAM-TOTABLE-";
        let materialized = materialized.into();
        let name = self.place.next(PREFIX);
        let (key, own_value) = self.serdes();
        let value = materialized.value.clone().unwrap_or(own_value);
        let serdes = (key.clone(), value.clone());
        let (store, is_named) = table_store(
            &mut self.place.graph(),
            materialized,
            PREFIX,
            serdes.clone(),
        );

        let parent = if self.needs_repartition {
            let is_topic_named = self.place.next_name.is_some();
            add_repartition(&self.place, &name, serdes, is_topic_named)
        } else {
            self.place.clone()
        };

        // An unnamed store is created only if a later operator reads the table by key or needs its old
        // values. That operator turns the switches on through `view`.
        let is_stored = if is_named {
            Switch::on()
        } else {
            Switch::default()
        };
        let view = SourceView {
            store: store.name.clone(),
            is_stored,
            sends_old: Switch::default(),
        };
        let traits = Traits {
            versioned: Some(store.is_versioned()),
            ..Traits::default()
        };
        let connection = Connection {
            store,
            is_needed: view.is_stored.clone(),
        };

        let supplier = super::builder::source_supplier::<K, V>(view.clone());
        let spec = ProcessorSpec::new(&name, supplier).with_store(connection);
        let place = parent.add(name, Kind::Processor(spec), traits);
        KTable::new(
            place,
            Some(key),
            Some(value),
            Arc::new(view) as Arc<dyn TableView<K, V>>,
        )
    }
}
