//! Streams of records: the plain forms of their operators.

use std::fmt::Display;
use std::io::Write as _;

use super::branched::BranchedStream;
use super::grouped::KGroupedStream;
use super::place::GraphPlace;
use crate::serde::{HasSerde, SharedSerde};
use crate::task::{Context, Flow, SinkTopic, stateless};
use crate::topology::Produced;

/// A stream of records. The `try_` form of an operator sees null keys and values, and can fail.
pub struct KStream<K, V> {
    pub(crate) place: GraphPlace,
    /// Serdes that are known from operators above; others are the types' own.
    pub(crate) key: Option<SharedSerde<K>>,
    pub(crate) value: Option<SharedSerde<V>>,
    /// Whether keys have changed since the records were partitioned.
    pub(crate) needs_repartition: bool,
    /// The repartition topic that joins of this stream share.
    pub(crate) repartition: super::stream_joins::SharedRepartition,
}

impl<K, V> Clone for KStream<K, V> {
    fn clone(&self) -> Self {
        Self {
            place: self.place.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
            needs_repartition: self.needs_repartition,
            repartition: self.repartition.clone(),
        }
    }
}

impl<K: 'static, V: 'static> KStream<K, V> {
    pub(crate) fn new(
        place: GraphPlace,
        key: Option<SharedSerde<K>>,
        value: Option<SharedSerde<V>>,
        needs_repartition: bool,
    ) -> Self {
        Self {
            place,
            key,
            value,
            needs_repartition,
            repartition: super::stream_joins::SharedRepartition::default(),
        }
    }

    /// Names the next operator. Generated names change when operators are added or removed
    /// elsewhere, and chosen ones do not. So name every operator that has a store or a repartition
    /// topic.
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self.clone()
        }
    }

    /// Uses this serde for repartition topics, stores and sinks below, until an operator changes the keys.
    pub fn key_serde(&self, serde: SharedSerde<K>) -> Self {
        Self {
            key: Some(serde),
            ..self.clone()
        }
    }

    /// Uses this serde below, until an operator changes the values.
    pub fn value_serde(&self, serde: SharedSerde<V>) -> Self {
        Self {
            value: Some(serde),
            ..self.clone()
        }
    }

    /// Keeps the records that match. A null value does not match.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.filter(|_, line| line.contains("ERROR")).to("errors");
    /// # builder.build().unwrap();
    /// ```
    pub fn filter(&self, matches: impl Fn(Option<&K>, &V) -> bool + Send + Sync + 'static) -> Self {
        self.try_filter(move |key, value| Ok(value.is_some_and(|value| matches(key, value))))
    }

    /// Keeps the records that do not match. A null value does not match.
    pub fn filter_not(
        &self,
        matches: impl Fn(Option<&K>, &V) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.try_filter_not(move |key, value| Ok(value.is_some_and(|value| matches(key, value))))
    }

    /// Gives each record a new key and value. Records with null values are left out.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.map(|_, line| (line.clone(), line.len() as i64)).to("lengths");
    /// # builder.build().unwrap();
    /// ```
    pub fn map<K2, V2>(
        &self,
        map: impl Fn(Option<&K>, &V) -> (K2, V2) + Send + Sync + 'static,
    ) -> KStream<K2, V2>
    where
        K2: 'static,
        V2: 'static,
    {
        let map = move |context: &Context<'_>, flow: Flow<'_>| {
            let Some((key, value)) = flow.value().map(|value| map(flow.key(), value)) else {
                return Ok(());
            };
            context.forward(flow.with_key(Some(&key)).with_value(Some(&value)))
        };
        self.rekey("KSTREAM-MAP-", stateless(map))
    }

    /// Gives each record a new value. Null values stay null.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.map_values(|line| line.to_uppercase()).to("loud");
    /// # builder.build().unwrap();
    /// ```
    pub fn map_values<V2: 'static>(
        &self,
        map: impl Fn(&V) -> V2 + Send + Sync + 'static,
    ) -> KStream<K, V2> {
        self.try_map_values(move |_, value| Ok(value.map(&map)))
    }

    /// Gives each record a new key; null if the value is null.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.select_key(|_, line| line.to_lowercase()).to("keyed");
    /// # builder.build().unwrap();
    /// ```
    pub fn select_key<K2: 'static>(
        &self,
        select: impl Fn(Option<&K>, &V) -> K2 + Send + Sync + 'static,
    ) -> KStream<K2, V> {
        self.try_select_key(move |key, value| Ok(value.map(|value| select(key, value))))
    }

    /// Turns each record into any number of records. Null values give none.
    pub fn flat_map<K2, V2, I>(
        &self,
        map: impl Fn(Option<&K>, &V) -> I + Send + Sync + 'static,
    ) -> KStream<K2, V2>
    where
        K2: 'static,
        V2: 'static,
        I: IntoIterator<Item = (K2, V2)>,
    {
        self.try_flat_map(move |key, value| {
            let records = value.map(|value| map(key, value)).into_iter().flatten();
            Ok(records.map(|(key, value)| (Some(key), Some(value))))
        })
    }

    /// Turns each value into any number of values. Null values give none.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.flat_map_values(|line| line.split(' ').map(str::to_owned).collect::<Vec<_>>()).to("words");
    /// # builder.build().unwrap();
    /// ```
    pub fn flat_map_values<V2, I>(
        &self,
        map: impl Fn(&V) -> I + Send + Sync + 'static,
    ) -> KStream<K, V2>
    where
        V2: 'static,
        I: IntoIterator<Item = V2>,
    {
        self.try_flat_map_values(move |_, value| {
            Ok(value.map(&map).into_iter().flatten().map(Some))
        })
    }

    /// Calls the closure for each record, and passes it on.
    pub fn peek(&self, see: impl Fn(Option<&K>, Option<&V>) + Send + Sync + 'static) -> Self {
        self.try_peek(move |key, value| {
            see(key, value);
            Ok(())
        })
    }

    /// Calls the closure for each record; the stream ends here.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.for_each(|key, line| println!("{key:?}: {line:?}"));
    /// # builder.build().unwrap();
    /// ```
    pub fn for_each(&self, act: impl Fn(Option<&K>, Option<&V>) + Send + Sync + 'static) {
        self.try_for_each(move |key, value| {
            act(key, value);
            Ok(())
        });
    }

    /// Writes each record to standard output: `[label]: key, value`. The label is the name of the
    /// operator above unless another is given.
    pub fn print(&self, label: Option<&str>)
    where
        K: Display,
        V: Display,
    {
        // A failed write to standard output cannot be reported anywhere.
        self.print_with(label, |line| drop(writeln!(std::io::stdout(), "{line}")));
    }

    /// Groups the records by their key, to aggregate them.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.group_by_key().count("lines-per-key");
    /// # builder.build().unwrap();
    /// ```
    pub fn group_by_key(&self) -> KGroupedStream<K, V>
    where
        K: HasSerde,
        V: HasSerde,
    {
        let (key, value) = self.serdes();
        self.group_by_key_with(key, value)
    }

    /// Groups the records by their keys, with these serdes. The types need no [`HasSerde`].
    pub fn group_by_key_with(
        &self,
        key: SharedSerde<K>,
        value: SharedSerde<V>,
    ) -> KGroupedStream<K, V> {
        KGroupedStream::new(
            self.place.clone(),
            self.place.next_name.clone(),
            key,
            value,
            self.needs_repartition,
        )
    }

    /// Groups the records by a new key. Those with null values are left out.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.group_by(|_, line| line.to_lowercase()).count("equal-lines");
    /// # builder.build().unwrap();
    /// ```
    pub fn group_by<K2>(
        &self,
        select: impl Fn(Option<&K>, &V) -> K2 + Send + Sync + 'static,
    ) -> KGroupedStream<K2, V>
    where
        K2: HasSerde,
        V: HasSerde,
    {
        self.try_group_by(move |key, value| Ok(value.map(|value| select(key, value))))
    }

    /// Splits the stream: each record goes to the first branch that it matches.
    pub fn split(&self) -> BranchedStream<K, V> {
        BranchedStream::new(self)
    }

    /// Writes the records to a topic, with the serdes that are known from above or the types' own.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.to("copies");
    /// # builder.build().unwrap();
    /// ```
    pub fn to(&self, topic: impl Into<SinkTopic<K, V>>)
    where
        K: HasSerde,
        V: HasSerde,
    {
        let (key, value) = self.serdes();
        self.to_with(topic, Produced::with(key, value));
    }

    /// Returns the serdes that are known from above, or the types' own.
    pub(crate) fn serdes(&self) -> (SharedSerde<K>, SharedSerde<V>)
    where
        K: HasSerde,
        V: HasSerde,
    {
        (
            self.key.clone().unwrap_or_else(K::serde),
            self.value.clone().unwrap_or_else(V::serde),
        )
    }
}
