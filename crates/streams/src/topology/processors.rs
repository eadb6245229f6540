//! Putting a topology together by hand.

use std::any::TypeId;
use std::sync::Arc;

use klamm_text::pattern::Pattern;

use super::{Consumed, Produced};
use super::{GlobalStore, NodeKind, StoreEntry, Topics, Topology, TopologyNode, Types};
use crate::error::TopologyError;
use crate::processor::{Processor, ProcessorNode};
use crate::serde::HasSerde;
use crate::task::state::StoreBuilder;
use crate::task::{SinkNode, SinkTopic, Supplier, TypedReader, ValueWriter};

fn types_of<K: 'static, V: 'static>() -> Types {
    (TypeId::of::<K>(), TypeId::of::<V>())
}

impl Topology {
    /// Adds a source that reads topics with the types' own serdes.
    pub fn add_source<K: HasSerde, V: HasSerde>(
        &mut self,
        name: &str,
        topics: impl Into<Topics>,
    ) -> Result<&mut Self, TopologyError> {
        self.add_source_with(name, topics, Consumed::<K, V>::new())
    }

    /// Adds a source.
    pub fn add_source_with<K: 'static, V: 'static>(
        &mut self,
        name: &str,
        topics: impl Into<Topics>,
        consumed: Consumed<K, V>,
    ) -> Result<&mut Self, TopologyError> {
        let Consumed {
            key,
            value,
            timestamps,
            reset,
            ..
        } = consumed;
        let reader = Arc::new(TypedReader::new(key, value, timestamps));
        self.insert_source(name, topics.into(), reader, reset, Some(types_of::<K, V>()))?;
        Ok(self)
    }

    /// Adds a processor below its parents. `new` makes one for each task.
    pub fn add_processor<K, V, P>(
        &mut self,
        name: &str,
        new: impl Fn() -> P + Send + Sync + 'static,
        parents: &[&str],
    ) -> Result<&mut Self, TopologyError>
    where
        K: 'static,
        V: 'static,
        P: Processor<K, V>,
    {
        self.check_types(name, parents, types_of::<K, V>())?;
        let supplier: Supplier = Arc::new(move || Box::new(ProcessorNode::<P, K, V>::new(new())));
        let parents = parents.iter().map(|&parent| parent.to_owned()).collect();
        self.insert_processor(
            name,
            supplier,
            parents,
            Some(types_of::<P::Key, P::Value>()),
        )?;
        Ok(self)
    }

    /// Adds a sink that writes to a topic with the types' own serdes.
    pub fn add_sink<K: HasSerde, V: HasSerde>(
        &mut self,
        name: &str,
        topic: impl Into<SinkTopic<K, V>>,
        parents: &[&str],
    ) -> Result<&mut Self, TopologyError> {
        self.add_sink_with(name, topic, Produced::new(), parents)
    }

    /// Adds a sink.
    pub fn add_sink_with<K: 'static, V: 'static>(
        &mut self,
        name: &str,
        topic: impl Into<SinkTopic<K, V>>,
        produced: Produced<K, V>,
        parents: &[&str],
    ) -> Result<&mut Self, TopologyError> {
        self.check_types(name, parents, types_of::<K, V>())?;
        let topic = topic.into();
        let parents = parents.iter().map(|&parent| parent.to_owned()).collect();
        self.insert_sink(name, topic_name(&topic), produced.supplier(topic), parents)?;
        Ok(self)
    }

    /// Adds a store and connects it to processors.
    pub fn add_state_store(
        &mut self,
        store: StoreBuilder,
        processors: &[&str],
    ) -> Result<&mut Self, TopologyError> {
        let name = store.name.clone();
        self.insert_store(Arc::new(store))?;
        for processor in processors {
            self.connect(processor, &name)?;
        }
        Ok(self)
    }

    /// Lets a processor use stores.
    pub fn connect_processor_and_state_stores(
        &mut self,
        processor: &str,
        stores: &[&str],
    ) -> Result<&mut Self, TopologyError> {
        for store in stores {
            self.connect(processor, store)?;
        }
        Ok(self)
    }

    /// Adds a store whose source topic is its changelog: the processor gets each record and puts it
    /// into the store.
    pub fn add_read_only_state_store<K, V, P>(
        &mut self,
        store: StoreBuilder,
        (source, topic): (&str, &str),
        processor: &str,
        new: impl Fn() -> P + Send + Sync + 'static,
        consumed: Consumed<K, V>,
    ) -> Result<&mut Self, TopologyError>
    where
        K: 'static,
        V: 'static,
        P: Processor<K, V>,
    {
        let name = store.name.clone();
        self.add_source_with(source, topic, consumed)?;
        self.add_processor(processor, new, &[source])?;
        self.add_state_store(store.without_changelog(), &[processor])?;
        self.use_source_as_changelog(&name, topic);
        Ok(self)
    }

    /// Adds a store of which every instance holds a full copy. The processor gets each record of
    /// the topic and fills the store; all other processors can read it.
    pub fn add_global_store<K, V, P>(
        &mut self,
        store: StoreBuilder,
        (source, topic): (&str, &str),
        processor: &str,
        new: impl Fn() -> P + Send + Sync + 'static,
        consumed: Consumed<K, V>,
    ) -> Result<&mut Self, TopologyError>
    where
        K: 'static,
        V: 'static,
        P: Processor<K, V>,
    {
        let Consumed {
            key,
            value,
            timestamps,
            ..
        } = consumed;
        let reader = Arc::new(TypedReader::new(key, value, timestamps));
        let supplier: Supplier = Arc::new(move || Box::new(ProcessorNode::<P, K, V>::new(new())));
        self.insert_global_store(
            Arc::new(store),
            (source, topic),
            reader,
            (processor, supplier),
        )?;
        Ok(self)
    }

    fn check_types(
        &self,
        child: &str,
        parents: &[&str],
        takes: Types,
    ) -> Result<(), TopologyError> {
        for &parent in parents {
            let gives = self.node(parent).and_then(|node| node.gives);
            if gives.is_some_and(|gives| gives != takes) {
                let reason = "forwards records of other types";
                return Err(TopologyError::BadParent {
                    child: child.into(),
                    parent: parent.into(),
                    reason,
                });
            }
        }
        Ok(())
    }

    fn check_name(&self, name: &str) -> Result<(), TopologyError> {
        match self.node(name) {
            Some(_) => Err(TopologyError::NameTaken(name.to_owned())),
            None => Ok(()),
        }
    }

    fn check_parents(&self, child: &str, parents: &[String]) -> Result<(), TopologyError> {
        let bad = |parent: &str, reason| {
            Err(TopologyError::BadParent {
                child: child.to_owned(),
                parent: parent.to_owned(),
                reason,
            })
        };
        if parents.is_empty() {
            return bad("nobody", "is not a node");
        }

        for parent in parents {
            match self.node(parent).map(|node| &node.kind) {
                None => return bad(parent, "is not added"),
                Some(NodeKind::Sink { .. }) => return bad(parent, "is a sink"),
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Checks that no other source reads the topics.
    fn check_topics(&self, topics: &Topics) -> Result<(), TopologyError> {
        let taken = self.nodes.iter().filter_map(|node| match &node.kind {
            NodeKind::Source { topics, .. } => Some(topics),
            _ => None,
        });
        for known in taken {
            let overlap = match (known, topics) {
                (Topics::Names(known), Topics::Names(new)) => {
                    new.iter().find(|topic| known.contains(topic))
                }
                (Topics::Pattern(pattern), Topics::Names(names))
                | (Topics::Names(names), Topics::Pattern(pattern)) => {
                    let pattern = whole_name(pattern)?;
                    matching(&pattern, names)?.first().copied()
                }
                (Topics::Pattern(_), Topics::Pattern(_)) => None,
            };
            if let Some(topic) = overlap {
                return Err(TopologyError::TopicTaken(topic.clone()));
            }
        }
        Ok(())
    }

    pub(crate) fn insert_source(
        &mut self,
        name: &str,
        topics: Topics,
        reader: Arc<dyn crate::task::Reader>,
        reset: Option<super::OffsetReset>,
        gives: Option<Types>,
    ) -> Result<(), TopologyError> {
        self.check_name(name)?;
        if let Topics::Pattern(pattern) = &topics {
            whole_name(pattern)?;
        }
        self.check_topics(&topics)?;

        let kind = NodeKind::Source {
            topics,
            reader,
            reset,
        };
        self.nodes.push(TopologyNode {
            name: name.to_owned(),
            parents: Vec::new(),
            kind,
            gives,
        });
        Ok(())
    }

    pub(crate) fn insert_processor(
        &mut self,
        name: &str,
        supplier: Supplier,
        parents: Vec<String>,
        gives: Option<Types>,
    ) -> Result<(), TopologyError> {
        self.check_name(name)?;
        self.check_parents(name, &parents)?;
        let kind = NodeKind::Processor {
            supplier,
            stores: Vec::new(),
        };
        self.nodes.push(TopologyNode {
            name: name.to_owned(),
            parents,
            kind,
            gives,
        });
        Ok(())
    }

    pub(crate) fn insert_sink(
        &mut self,
        name: &str,
        topic: Option<String>,
        supplier: Supplier,
        parents: Vec<String>,
    ) -> Result<(), TopologyError> {
        self.check_name(name)?;
        self.check_parents(name, &parents)?;
        let kind = NodeKind::Sink { topic, supplier };
        self.nodes.push(TopologyNode {
            name: name.to_owned(),
            parents,
            kind,
            gives: None,
        });
        Ok(())
    }

    pub(crate) fn insert_store(&mut self, spec: Arc<StoreBuilder>) -> Result<(), TopologyError> {
        let known = self
            .stores
            .iter()
            .find(|store| store.spec.name == spec.name);
        let is_global = self
            .global_stores
            .iter()
            .any(|store| store.spec.name == spec.name);
        match known {
            Some(known) if Arc::ptr_eq(&known.spec, &spec) => Ok(()),
            None if !is_global => {
                self.stores.push(StoreEntry {
                    spec,
                    processors: Vec::new(),
                    source_topic: None,
                });
                Ok(())
            }
            _ => Err(TopologyError::StoreTaken(spec.name.clone())),
        }
    }

    pub(crate) fn insert_global_store(
        &mut self,
        spec: Arc<StoreBuilder>,
        (source, topic): (&str, &str),
        reader: Arc<dyn crate::task::Reader>,
        (processor, supplier): (&str, Supplier),
    ) -> Result<(), TopologyError> {
        let names = self.stores.iter().map(|store| &store.spec.name);
        let mut names = names.chain(self.global_stores.iter().map(|store| &store.spec.name));
        if names.any(|name| *name == spec.name) {
            return Err(TopologyError::StoreTaken(spec.name.clone()));
        }

        self.insert_source(source, topic.into(), reader, None, None)?;
        self.insert_processor(processor, supplier, vec![source.to_owned()], None)?;
        if let Some(TopologyNode {
            kind: NodeKind::Processor { stores, .. },
            ..
        }) = self.nodes.last_mut()
        {
            stores.push(spec.name.clone());
        }
        self.global_stores.push(GlobalStore {
            spec,
            topic: topic.to_owned(),
        });
        Ok(())
    }

    pub(crate) fn connect(&mut self, processor: &str, store: &str) -> Result<(), TopologyError> {
        let Some(entry) = self
            .stores
            .iter_mut()
            .find(|entry| entry.spec.name == store)
        else {
            return Err(TopologyError::UnknownStore(store.to_owned()));
        };
        let node = self.nodes.iter_mut().find(|node| node.name == processor);
        let Some(TopologyNode {
            kind: NodeKind::Processor { stores, .. },
            ..
        }) = node
        else {
            return Err(TopologyError::UnknownProcessor(processor.to_owned()));
        };

        if !stores.iter().any(|known| known == store) {
            stores.push(store.to_owned());
            entry.processors.push(processor.to_owned());
        }
        Ok(())
    }

    /// Restores a store from its source topic instead of a changelog.
    pub(crate) fn use_source_as_changelog(&mut self, store: &str, topic: &str) {
        let entry = self
            .stores
            .iter_mut()
            .find(|entry| entry.spec.name == store);
        if let Some(entry) = entry {
            entry.source_topic = Some(topic.to_owned());
        }
    }
}

fn topic_name<K, V>(topic: &SinkTopic<K, V>) -> Option<String> {
    match topic {
        SinkTopic::Named(topic) => Some(topic.clone()),
        SinkTopic::Chosen(_) => None,
    }
}

/// Compiles a pattern in Java's dialect, which has to match the whole name.
pub(crate) fn whole_name(pattern: &str) -> Result<Pattern, TopologyError> {
    Pattern::new(pattern).map_err(|error| TopologyError::InvalidArgument(error.to_string()))
}

/// Returns the names that a pattern matches.
pub(crate) fn matching<'n>(
    pattern: &Pattern,
    names: &'n [String],
) -> Result<Vec<&'n String>, TopologyError> {
    let matched = |name: &'n String| {
        pattern
            .matches(name)
            .map(|matches| matches.then_some(name))
            .transpose()
    };
    let found: Result<_, _> = names.iter().filter_map(matched).collect();
    found.map_err(|error| TopologyError::InvalidArgument(error.to_string()))
}

impl<K: 'static, V: 'static> Produced<K, V> {
    /// Makes sinks that write to the topic.
    pub(crate) fn supplier(self, topic: SinkTopic<K, V>) -> Supplier {
        let Self {
            key,
            value,
            partitioner,
            multicast,
        } = self;
        let value = Arc::new(ValueWriter(value));
        Arc::new(move || {
            let mut sink = SinkNode::new(topic.clone(), key.clone(), value.clone());
            sink.partitioner.clone_from(&partitioner);
            sink.multicast.clone_from(&multicast);
            Box::new(sink)
        })
    }
}
