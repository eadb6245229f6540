//! Making tasks from a topology.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use super::processors::whole_name;
use super::{NodeKind, StoreEntry, Topics, Topology, hash_order};
use crate::config::StreamsConfig;
use crate::error::TaskError;
use crate::task::state::StoreSlot;
use crate::task::{
    Clock, ClockSpec, Context, Flow, InterceptedNode, Lane, Node, NodeSlot, Reader, SourceTopics,
    Stateless, Task, TaskGraph,
};

impl Topology {
    /// Makes the stores that all tasks of a thread share, empty and in memory.
    pub(crate) fn make_global_stores(&self, config: &StreamsConfig) -> Vec<Rc<StoreSlot>> {
        let specs = self.global_stores.iter().map(|store| store.spec.clone());
        specs
            .map(|spec| Rc::new(StoreSlot::new(spec, (None, None), config)))
            .collect()
    }

    /// Makes a task of these nodes and initializes its processors.
    pub(crate) fn make_task(
        &self,
        members: &[usize],
        mut graph: TaskGraph,
    ) -> Result<Task, TaskError> {
        graph.nodes = self.make_nodes(members, &graph.config);
        let full = |topic: &String| (topic.clone(), self.full_topic(topic, &graph.config).into());
        graph.internal_topics = self.internal_topics.keys().map(full).collect();
        let readers = self.readers(members, &graph.config);
        self.group_sources(members, &mut graph);
        Task::new(graph, readers)
    }

    /// Gives a task's operators their watermarks. Only a caller that advances those of the sources may
    /// ask for them.
    pub(crate) fn add_clocks(&self, members: &[usize], graph: &mut TaskGraph) {
        let flow = self.record_flow();
        let pipelines = self.pipelines(&flow);
        let in_task = |node: usize| members.iter().position(|member| *member == node);

        for (slot, &member) in graph.nodes.iter_mut().zip(members) {
            slot.is_behind_repartition = pipelines.behind_repartition.contains(&member);
            let own_pipelines = &pipelines.of_node[member];
            if own_pipelines.is_empty() {
                continue;
            }
            let parents = self.nodes[member].parents.iter();
            let parents = parents.filter_map(|parent| in_task(self.index(parent)?));
            let writers = flow
                .writers(member)
                .iter()
                .filter_map(|&node| in_task(node));

            let idle_after = self.idle_after(&flow, member, &graph.config);
            let lanes = own_pipelines.iter().map(|pipeline| {
                let mut children = flow.receivers(member);
                let has_children =
                    children.any(|child| pipelines.of_node[child].contains(pipeline));
                Lane::new(*pipeline, has_children, idle_after)
            });
            let subset = pipelines.subset_of.get(&member);
            let own_lane = own_pipelines.iter().position(|id| Some(id) == subset);
            slot.clock = Some(Clock::new(ClockSpec {
                parents: parents.collect(),
                writers: writers.collect(),
                id: self.clock_id(member),
                lanes: lanes.collect(),
                own_lane: own_lane.unwrap_or(0),
            }));
        }
        graph.timing.allows_back_pressure = graph.config.uses_watermarks()
            && !self.has_branch_without_window(&flow, &pipelines, members);
    }

    /// Names the sources whose keys must be on their right partitions: joined ones, and those of a task with stores.
    fn group_sources(&self, members: &[usize], graph: &mut TaskGraph) {
        let sources = |is_wanted: &dyn Fn(&String) -> bool| {
            let nodes = members
                .iter()
                .map(|&member| &self.nodes[member])
                .enumerate();
            let sources = nodes.filter(|(_, node)| matches!(node.kind, NodeKind::Source { .. }));
            Vec::from_iter(
                sources
                    .filter(|(_, node)| is_wanted(&node.name))
                    .map(|(index, _)| index),
            )
        };

        let schemas = graph.key_schemas.get_mut();
        if !graph.stores.is_empty() {
            for source in sources(&|_| true) {
                schemas.join(&[source]);
            }
        }
        for joined in &self.copartitioned {
            schemas.join(&sources(&|name| joined.contains(name)));
        }
    }

    /// Makes a task's operators from the topology's nodes at the indexes `members`, and links each
    /// to its children by their indexes in the result.
    fn make_nodes(&self, members: &[usize], config: &StreamsConfig) -> Vec<NodeSlot> {
        let position: BTreeMap<_, _> = members
            .iter()
            .enumerate()
            .map(|(i, &member)| (&*self.nodes[member].name, i))
            .collect();

        let new = |&member: &usize| {
            let node = &self.nodes[member];
            // Only processors give their errors to the processing error handler, and only they are wrapped
            // in the application's interceptor.
            let (made, stores, handles_errors) = match &node.kind {
                NodeKind::Source { .. } => {
                    let pass_on =
                        Stateless(|context: &Context<'_>, flow: Flow<'_>| context.forward(flow));
                    (Box::new(pass_on) as Box<dyn Node>, Vec::new(), false)
                }
                NodeKind::Processor { supplier, stores } => (supplier(), stores.clone(), true),
                NodeKind::Sink { supplier, .. } => (supplier(), Vec::new(), false),
            };
            let made = match config.interceptor.clone() {
                Some(interceptor) if handles_errors => Box::new(InterceptedNode {
                    node: made,
                    interceptor,
                }),
                _ => made,
            };
            NodeSlot {
                name: node.name.clone(),
                children: Vec::new(),
                late_child: None,
                // `add_clocks` sets these two.
                clock: None,
                is_behind_repartition: false,
                stores,
                handles_errors,
                processed: Cell::new(0),
                node: RefCell::new(made),
            }
        };

        let mut nodes: Vec<_> = members.iter().map(new).collect();
        for (i, &member) in members.iter().enumerate() {
            for parent in &self.nodes[member].parents {
                // A parent is always in its child's sub-topology.
                let Some(&parent) = position.get(&**parent) else {
                    continue;
                };
                // The first node of an `on_late` branch gets only the records that are too late for its parent.
                if self.late_branches.contains(&self.nodes[member].name) {
                    nodes[parent].late_child = Some(i);
                } else {
                    nodes[parent].children.push(i);
                }
            }
        }
        nodes
    }

    /// Makes the members' stores, empty and in memory, in the order in which they are flushed.
    pub(crate) fn make_stores(
        &self,
        members: &[usize],
        config: &StreamsConfig,
    ) -> Vec<Rc<StoreSlot>> {
        let mut opened: Vec<Rc<StoreSlot>> = Vec::new();
        for &member in members {
            let NodeKind::Processor { stores, .. } = &self.nodes[member].kind else {
                continue;
            };
            // Kafka opens a processor's stores in the order of a Java `HashSet`, and the order of results follows it.
            for name in hash_order(stores.iter().map(String::as_str)) {
                if opened.iter().any(|slot| slot.spec.name == name) {
                    continue;
                }
                // Only the tasks' own stores are listed there. `make_global_stores` makes the global ones.
                let Some(entry) = self.stores.iter().find(|entry| entry.spec.name == name) else {
                    continue;
                };

                // A table's store may be restored from its input topic in place of a changelog. It then
                // needs that source's reader to deserialize the records.
                let source_topic = entry.source_topic.as_ref();
                let source = source_topic.map(|topic| self.full_topic(topic, config).into());
                let changelog = entry
                    .has_changelog()
                    .then(|| self.changelog_topic(name, config).into());
                let mut slot = StoreSlot::new(entry.spec.clone(), (changelog, source), config);
                self.stored_name(name).clone_into(&mut slot.stored_name);
                slot.source = source_topic.and_then(|topic| self.reader_of(topic));
                opened.push(Rc::new(slot));
            }
        }
        opened
    }

    pub(crate) fn reader_of(&self, topic: &str) -> Option<Arc<dyn Reader>> {
        self.nodes.iter().find_map(|node| match &node.kind {
            NodeKind::Source {
                topics: Topics::Names(names),
                reader,
                ..
            } if names.iter().any(|name| name == topic) => Some(reader.clone()),
            _ => None,
        })
    }

    fn readers(
        &self,
        members: &[usize],
        config: &StreamsConfig,
    ) -> Vec<(usize, SourceTopics, Arc<dyn Reader>)> {
        let reader = |(i, &member): (usize, &usize)| match &self.nodes[member].kind {
            NodeKind::Source { topics, reader, .. } => {
                Some((i, self.source_topics(topics, config), reader.clone()))
            }
            _ => None,
        };
        members.iter().enumerate().filter_map(reader).collect()
    }

    fn source_topics(&self, topics: &Topics, config: &StreamsConfig) -> SourceTopics {
        match topics {
            Topics::Names(names) => {
                let names: Vec<_> = names
                    .iter()
                    .map(|name| self.full_topic(name, config))
                    .collect();
                Arc::new(move |topic| names.iter().any(|name| name == topic))
            }
            // The pattern was compiled when the source was added, so it is valid. A task gets only topics
            // that the plan has matched, and a match that is given up fails the plan.
            Topics::Pattern(pattern) => match whole_name(pattern) {
                Ok(pattern) => Arc::new(move |topic| pattern.matches(topic) == Ok(true)),
                Err(_) => Arc::new(|_| false),
            },
        }
    }

    /// Returns a topic's name, with the application's id in front if it is internal.
    pub(crate) fn full_topic(&self, topic: &str, config: &StreamsConfig) -> String {
        if self.internal_topics.contains_key(topic) {
            format!("{}-{}", config.application_id, self.stored_name(topic))
        } else {
            topic.to_owned()
        }
    }

    pub(crate) fn changelog_topic(&self, store: &str, config: &StreamsConfig) -> String {
        let store = self.stored_name(store);
        format!("{}-{store}-changelog", config.application_id)
    }

    /// Returns the name that a store or a repartition topic has outside this process.
    pub(crate) fn stored_name<'n>(&'n self, name: &'n str) -> &'n str {
        let former = self.former_names.get().and_then(|names| names.get(name));
        former.map_or(name, String::as_str)
    }
}

impl StoreEntry {
    /// Returns whether its changes are written to a topic of its own.
    pub(crate) fn has_changelog(&self) -> bool {
        self.spec.logged && self.source_topic.is_none()
    }
}
