//! Joins of tables by a foreign key.
//!
//! A `GraphPlace` is an operator in the DSL's graph, with the source nodes of its sub-topology. A table's *view* is how
//! later operators read it. A `Switch` is a shared flag that can be turned on until the topology is built.

use std::marker::PhantomData;
use std::sync::Arc;

use super::graph::{Kind, ProcessorSpec, SourceSpec, Switch, Traits};
use super::place::GraphPlace;
use super::settings::{Materialized, unnamed};
use super::table::{KTable, table_store};
use crate::error::ProcessResult;
use crate::operators::{
    Announce, Answer, Receive, Respond, Response, ResponseSerde, SourceView, Subscribe,
    Subscription, SubscriptionSerde, TableJoinFn, TableView,
};
use crate::serde::{HasSerde, SharedSerde};
use crate::task::state::{StoreBuilder, StoreKind, ValueFormat};
use crate::task::{Flow, PartitionFn, SinkNode, SinkTopic, Supplier, TypedReader, ValueWriter};

/// Names of everything that a foreign-key join adds. The numbers of generated ones are taken in
/// this order.
struct Names {
    registration_topic: String,
    registration: String,
    registration_sink: String,
    registration_source: String,
    store: String,
    receive: String,
    answer: String,
    announce: String,
    response_topic: String,
    response_sink: String,
    response_source: String,
    respond: String,
    result: String,
}

impl Names {
    fn new(place: &GraphPlace) -> Self {
        let chosen = place.next_name.as_deref();
        let mut graph = place.graph();
        let mut next = |suffix: &str, prefix: &str| {
            graph.suffixed(chosen, suffix, &format!("KTABLE-{prefix}-"))
        };
        const REGISTRATION: &str = "FK-JOIN-SUBSCRIPTION-REGISTRATION";
        const PROCESSOR: &str = "FK-JOIN-SUBSCRIPTION-PROCESSOR";
        Self {
            registration_topic: next("-subscription-registration", REGISTRATION) + "-topic",
            registration: next("-subscription-registration-processor", REGISTRATION),
            registration_sink: next("-subscription-registration-sink", "SINK"),
            registration_source: next("-subscription-registration-source", "SOURCE"),
            store: next("-subscription-store", "FK-JOIN-SUBSCRIPTION-STATE-STORE"),
            receive: next("-subscription-receive", PROCESSOR),
            answer: next("-subscription-join-foreign", PROCESSOR),
            announce: next("-foreign-join-subscription", PROCESSOR),
            response_topic: next("-subscription-response", "FK-JOIN-SUBSCRIPTION-RESPONSE")
                + "-topic",
            response_sink: next("-subscription-response-sink", "SINK"),
            response_source: next("-subscription-response-source", "SOURCE"),
            respond: next(
                "-subscription-response-resolver",
                "FK-JOIN-SUBSCRIPTION-RESPONSE-RESOLVER-PROCESSOR",
            ),
            result: next("-result", "FK-JOIN-OUTPUT"),
        }
    }
}

/// Adds an internal topic between two operators; returns the place behind it.
fn add_topic<K: 'static, V: 'static>(
    place: &GraphPlace,
    parents: &[usize],
    (topic, sink, source): (&str, &str, &str),
    (key, value): (SharedSerde<K>, SharedSerde<V>),
    partitioner: Option<PartitionFn<K, V>>,
) -> GraphPlace {
    let supplier: Supplier = {
        let key = key.clone();
        let value = Arc::new(ValueWriter(value.clone()));
        let topic = topic.to_owned();
        Arc::new(move || {
            let topic = SinkTopic::Named(topic.clone());
            let mut sink = SinkNode::<K, V>::new(topic, key.clone(), value.clone());
            sink.partitioner.clone_from(&partitioner);
            Box::new(sink)
        })
    };

    let mut graph = place.graph();
    graph.internal_topics.push(topic.to_owned());
    let kind = Kind::Sink {
        topic: Some(topic.to_owned()),
        supplier,
    };
    let sink = graph.add(parents, sink, kind, Traits::default());

    // `Flow::of` forwards each record as it is, without an old value.
    let reader = Arc::new(TypedReader::internal(key, value, Flow::of));
    let kind = Kind::Source(SourceSpec {
        topics: topic.into(),
        reader,
        reset: None,
    });
    let id = graph.add(&[sink], source, kind, Traits::default());
    // A new sub-topology begins behind the topic.
    drop(graph);
    place
        .at(id, source.to_owned())
        .with_sources([source.to_owned()])
}

impl<K: HasSerde + Clone, V: HasSerde> KTable<K, V> {
    /// Joins each row with the row of the other table that its foreign key refers to.
    pub fn join_by<F, V2, R>(
        &self,
        other: &KTable<F, V2>,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Send + Sync + 'static,
        join: impl Fn(&V, &V2) -> R + Send + Sync + 'static,
    ) -> KTable<K, R>
    where
        F: HasSerde,
        V2: HasSerde + Clone,
        R: HasSerde,
    {
        let join = move |left: Option<&V>, right: Option<&V2>| {
            Ok(left.zip(right).map(|(left, right)| join(left, right)))
        };
        self.try_join_by(
            other,
            move |key, value| Ok(foreign_key(key, value)),
            join,
            /* is_left */ false,
            unnamed(),
        )
    }

    /// Like [`Self::join_by`], but a row without a partner gives a result too.
    pub fn left_join_by<F, V2, R>(
        &self,
        other: &KTable<F, V2>,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Send + Sync + 'static,
        join: impl Fn(&V, Option<&V2>) -> R + Send + Sync + 'static,
    ) -> KTable<K, R>
    where
        F: HasSerde,
        V2: HasSerde + Clone,
        R: HasSerde,
    {
        let join =
            move |left: Option<&V>, right: Option<&V2>| Ok(left.map(|left| join(left, right)));
        self.try_join_by(
            other,
            move |key, value| Ok(foreign_key(key, value)),
            join,
            /* is_left */ true,
            unnamed(),
        )
    }

    /// The general form of a join by a foreign key, with closures that may fail.
    pub fn try_join_by<F, V2, R>(
        &self,
        other: &KTable<F, V2>,
        foreign_key: impl Fn(&K, &V) -> ProcessResult<Option<F>> + Send + Sync + 'static,
        join: impl Fn(Option<&V>, Option<&V2>) -> ProcessResult<Option<R>> + Send + Sync + 'static,
        is_left: bool,
        stored: Materialized<R>,
    ) -> KTable<K, R>
    where
        F: HasSerde,
        V2: HasSerde + Clone,
        R: HasSerde,
    {
        // Both tables must send old values, and get a store for that if they have none. A row's old value names the
        // foreign key that it unsubscribes from.
        other.view.send_old_values(/* force */ true);
        self.view.send_old_values(/* force */ true);

        let names = Names::new(&self.place);
        let key = self.key.clone().unwrap_or_else(K::serde);
        let value = self.value.clone().unwrap_or_else(V::serde);
        let foreign_serde = other.key.clone().unwrap_or_else(F::serde);
        let subscriptions: SharedSerde<Subscription<K>> = Arc::new(SubscriptionSerde(key.clone()));

        // Each row of this table sends a subscription to the partition of its foreign key.
        let subscribe = Subscribe {
            extract: Arc::new(foreign_key),
            foreign_key: foreign_serde.clone(),
            value,
            is_left,
            versioned_semantics: Switch::default(),
        };
        let subscribed = self.subscribe(&names, subscribe.clone());
        let registration = (
            &*names.registration_topic,
            &*names.registration_sink,
            &*names.registration_source,
        );
        let serdes = (foreign_serde.clone(), subscriptions.clone());
        // If the other table has a partitioner of its own, subscriptions must follow it to reach their rows.
        let to_owner =
            other
                .partitioner
                .clone()
                .map(|partition| -> PartitionFn<F, Subscription<K>> {
                    Arc::new(move |record, count| Some(partition(record.key?, count)))
                });
        let registered = add_topic(
            &subscribed,
            &[subscribed.id],
            registration,
            serdes,
            to_owner,
        );
        registered.copartition(&[&other.place.sources]);

        // That side stores the subscription and answers it. It also answers all subscribers of a
        // row again when the row changes.
        let store = subscription_store(&names.store, subscriptions);
        let received = receive(&registered, &names, &store, (&key, &foreign_serde));
        let answered = answer::<K, F, V2>(&received, &names, other, &foreign_serde);
        let announced = announce::<K, F, V2>(other, &names, &store, &foreign_serde);

        // The responses return to the subscriber's partition, where they are joined.
        let responses = Arc::new(ResponseSerde(other.value.clone().unwrap_or_else(V2::serde)));
        let response = (
            &*names.response_topic,
            &*names.response_sink,
            &*names.response_source,
        );
        // Kafka 4.4 and Klamm 0.4 store partition -1 for a row from a punctuation. The key's hash selects the
        // partition in place of an invalid one, since the task would otherwise fail on that record at every start.
        let to_asker: PartitionFn<K, Response<V2>> = Arc::new(|record, count| {
            let partition = record.value?.partition?;
            (0..count).contains(&partition).then_some(partition)
        });
        let parents = [answered.id, announced.id];
        let responded = add_topic(
            &answered,
            &parents,
            response,
            (key.clone(), responses),
            Some(to_asker),
        );

        let sources = responded.copartition(&[&self.place.sources]);
        let joined = self.respond(&responded, &names, Arc::new(join), subscribe);
        self.result(&joined.with_sources(sources), names.result, key, stored)
    }

    fn subscribe<F: 'static>(&self, names: &Names, subscribe: Subscribe<K, V, F>) -> GraphPlace {
        let versioned_semantics = vec![(None, subscribe.versioned_semantics.clone())];
        let traits = Traits {
            versioned_semantics,
            ..Traits::default()
        };
        let supplier: Supplier = Arc::new(move || Box::new(subscribe.clone()));
        self.place
            .process(names.registration.clone(), supplier, traits)
    }

    fn respond<F: 'static, U: 'static, R: 'static>(
        &self,
        place: &GraphPlace,
        names: &Names,
        join: TableJoinFn<V, U, R>,
        subscribe: Subscribe<K, V, F>,
    ) -> GraphPlace {
        let view = self.view.clone();
        let subscribe_name = names.registration.clone();
        let uses = view.store_names();
        let supplier: Supplier = Arc::new(move || {
            Box::new(Respond {
                table: view.getter(),
                join: join.clone(),
                subscribe: subscribe.clone(),
                subscribe_name: subscribe_name.clone(),
            })
        });

        let spec = ProcessorSpec::new(&names.respond, supplier).using(uses);
        place.add(
            names.respond.clone(),
            Kind::Processor(spec),
            Traits::default(),
        )
    }

    /// Turns the joined records into a table, with the processor that also makes a table of a topic.
    fn result<R: HasSerde>(
        &self,
        place: &GraphPlace,
        name: String,
        key: SharedSerde<K>,
        stored: Materialized<R>,
    ) -> KTable<K, R> {
        let value = stored.value.clone().unwrap_or_else(R::serde);
        let serdes = (key.clone(), value.clone());
        let (store, is_named) =
            table_store(&mut place.graph(), stored, "KTABLE-FK-JOIN-OUTPUT-", serdes);

        // An unnamed store is created only if a later operator needs it.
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
        let connection = super::graph::Connection {
            store,
            is_needed: view.is_stored.clone(),
        };

        let supplier = super::builder::source_supplier::<K, R>(view.clone());
        let spec = ProcessorSpec::new(&name, supplier).with_store(connection);
        let place = place.add(name, Kind::Processor(spec), traits);
        KTable::new(
            place,
            Some(key),
            Some(value),
            Arc::new(view) as Arc<dyn TableView<K, R>>,
        )
    }
}

fn subscription_store<K: 'static>(
    name: &str,
    subscriptions: SharedSerde<Subscription<K>>,
) -> Arc<StoreBuilder> {
    let kind = StoreKind::KeyValue { capacity: None };
    Arc::new(StoreBuilder::new(
        name,
        kind,
        ValueFormat::Timestamped,
        Vec::<u8>::serde(),
        subscriptions,
    ))
}

fn receive<K: 'static, F: 'static>(
    place: &GraphPlace,
    names: &Names,
    store: &Arc<StoreBuilder>,
    (key, foreign_key): (&SharedSerde<K>, &SharedSerde<F>),
) -> GraphPlace {
    let key = key.clone();
    let foreign_key = foreign_key.clone();
    let name = store.name.clone();
    let supplier: Supplier = Arc::new(move || {
        Box::new(Receive {
            store: name.clone(),
            foreign_key: foreign_key.clone(),
            key: key.clone(),
            open: None,
        })
    });

    let spec = ProcessorSpec::new(&names.receive, supplier).with_store(store.clone());
    place.add(
        names.receive.clone(),
        Kind::Processor(spec),
        Traits::default(),
    )
}

fn answer<K: 'static, F: 'static, U: 'static>(
    place: &GraphPlace,
    names: &Names,
    other: &KTable<F, U>,
    foreign_key: &SharedSerde<F>,
) -> GraphPlace {
    let view = other.view.clone();
    let foreign_key = foreign_key.clone();
    let uses = view.store_names();
    let supplier: Supplier = Arc::new(move || {
        Box::new(Answer::<K, F, U> {
            table: view.getter(),
            foreign_key: foreign_key.clone(),
            takes: PhantomData,
        })
    });

    let spec = ProcessorSpec::new(&names.answer, supplier).using(uses);
    place.add(
        names.answer.clone(),
        Kind::Processor(spec),
        Traits::default(),
    )
}

fn announce<K: 'static, F: 'static, U: Clone + 'static>(
    other: &KTable<F, U>,
    names: &Names,
    store: &Arc<StoreBuilder>,
    foreign_key: &SharedSerde<F>,
) -> GraphPlace {
    let foreign_key = foreign_key.clone();
    let name = store.name.clone();
    let versioned_semantics = Switch::default();
    let traits = Traits {
        versioned_semantics: vec![(None, versioned_semantics.clone())],
        ..Traits::default()
    };

    let supplier: Supplier = Arc::new(move || {
        Box::new(Announce::<K, F, U> {
            store: name.clone(),
            foreign_key: foreign_key.clone(),
            versioned_semantics: versioned_semantics.clone(),
            takes: PhantomData,
        })
    });

    let spec = ProcessorSpec::new(&names.announce, supplier).with_store(store.clone());
    other
        .place
        .add(names.announce.clone(), Kind::Processor(spec), traits)
}
