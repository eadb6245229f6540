//! Carries watermarks between the tasks of a test driver.
//!
//! The clocks and their rules are those of the runtime. Only the transport differs: there are no
//! commits, and a survey runs when every topic is drained.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_client::TopicPartition;

use crate::config::{StreamsConfig, TimeLimits};
use crate::runtime::{Front, SourceClock};
use crate::task::{Clock, NO_TIME, Task};
use crate::topology::{NodeKind, Topics, Topology};

/// The sources and sinks that carry time, for each of the driver's tasks in their order.
#[derive(Default)]
pub(super) struct DriverWatermarks(Vec<TaskEdges>);

#[derive(Default)]
struct TaskEdges {
    sources: Vec<Source>,
    /// The repartition topic of each sink.
    sinks: BTreeMap<usize, String>,
}

struct Source {
    node: usize,
    pipeline: usize,
    repartition_topic: Option<String>,
    /// By queue. Empty for a repartition topic, and for a pattern that has matched nothing yet.
    inputs: BTreeMap<usize, Input>,
}

struct Input {
    partition: TopicPartition,
    clock: SourceClock,
}

/// Returns whether the application or one of its sources has a setting for time.
pub(super) fn are_configured(topology: &Topology, config: &StreamsConfig) -> bool {
    let of_sources = topology.nodes.iter().filter_map(|node| match &node.kind {
        NodeKind::Source { reader, .. } => Some(reader.time_limits()),
        _ => None,
    });
    let mut limits = of_sources.chain([config.time_limits]);
    config.window_closing.is_some() || limits.any(|limits| limits != TimeLimits::default())
}

impl DriverWatermarks {
    pub(super) fn add_task(&mut self, topology: &Topology, members: &[usize], task: &mut Task) {
        topology.add_clocks(members, &mut task.graph);
        let pipelines = topology.pipelines(&topology.record_flow());

        let mut edges = TaskEdges::default();
        for (node, &member) in members.iter().enumerate() {
            let Some(pipeline) = pipelines.of_node[member] else {
                continue;
            };
            match &topology.nodes[member].kind {
                NodeKind::Source { topics, .. } => {
                    edges.sources.push(Source {
                        node,
                        pipeline,
                        repartition_topic: topology.repartition_topic_of(member).map(str::to_owned),
                        inputs: BTreeMap::new(),
                    });
                    if let Topics::Names(names) = topics {
                        for name in names {
                            edges.add_topic(&name.as_str().into(), task);
                        }
                    }
                }
                NodeKind::Sink { topic, .. } => {
                    edges.sinks.extend(topic.clone().map(|topic| (node, topic)));
                }
                NodeKind::Processor { .. } => {}
            }
        }
        self.0.push(edges);
    }

    /// Gives all partitions of a topic a clock. A pattern's topics are known only from their records.
    pub(super) fn add_topic(&mut self, topic: &Arc<str>, tasks: &mut [Task]) {
        for (edges, task) in self.0.iter_mut().zip(tasks) {
            edges.add_topic(topic, task);
        }
    }

    /// Sets the watermarks of all sources. Returns whether one has advanced.
    pub(super) fn survey(&mut self, tasks: &mut [Task], elapsed: Duration) -> bool {
        for (edges, task) in self.0.iter_mut().zip(&*tasks) {
            for (queue, input) in edges
                .sources
                .iter_mut()
                .flat_map(|source| &mut source.inputs)
            {
                input.clock.read_queue(task, *queue);
            }
        }
        let fronts = self.fronts(tasks);
        let topic_times = self.topic_times(tasks);

        let mut has_moved = false;
        for (edges, task) in self.0.iter_mut().zip(tasks) {
            let mut own_fronts = Vec::new();
            for source in &mut edges.sources {
                let Some(front) = fronts.get(&source.pipeline) else {
                    continue;
                };
                own_fronts.push(front);
                let time = match &source.repartition_topic {
                    Some(topic) => topic_times.get(topic).copied().unwrap_or(NO_TIME),
                    None => source.wait_at_end(front, elapsed),
                };
                if let Some(clock) = task.graph.clock(source.node) {
                    has_moved |= time > clock.time();
                    clock.advance_to(time);
                }
            }
            Front::inform(task, &own_fronts, elapsed, /* is_drained */ true);
        }
        has_moved
    }

    fn fronts(&self, tasks: &[Task]) -> BTreeMap<usize, Front> {
        let mut times = BTreeMap::<_, Vec<_>>::new();
        let mut backdated = BTreeSet::new();
        for (edges, task) in self.0.iter().zip(tasks) {
            for source in &edges.sources {
                let inputs = source.inputs.values();
                let of_pipeline = times.entry(source.pipeline).or_default();
                of_pipeline.extend(inputs.map(|input| (&input.partition, input.clock.time())));
                if task.graph.timing.is_backdated.get() {
                    backdated.insert(source.pipeline);
                }
            }
        }

        let fronts = times.into_iter().filter_map(|(pipeline, times)| {
            Some((pipeline, Front::of(&times, backdated.contains(&pipeline))?))
        });
        fronts.collect()
    }

    /// Returns the watermark of the slowest writer of each repartition topic.
    fn topic_times(&self, tasks: &[Task]) -> BTreeMap<String, i64> {
        let mut times = BTreeMap::new();
        for (edges, task) in self.0.iter().zip(tasks) {
            for (node, topic) in &edges.sinks {
                let time = task.graph.clock(*node).map_or(NO_TIME, Clock::time);
                let slowest = times.entry(topic.clone()).or_insert(time);
                *slowest = time.min(*slowest);
            }
        }
        times
    }
}

impl TaskEdges {
    fn add_topic(&mut self, topic: &Arc<str>, task: &mut Task) {
        let partition = task.id().partition;
        let Some(queue) = task.queue_of(topic, partition) else {
            return;
        };
        for source in &mut self.sources {
            if source.node == task.source_of(queue) && source.repartition_topic.is_none() {
                source.inputs.entry(queue).or_insert_with(|| Input {
                    partition: TopicPartition {
                        topic: topic.clone(),
                        partition,
                    },
                    clock: SourceClock::of_queue(task, queue, NO_TIME),
                });
            }
        }
    }
}

impl Source {
    /// Advances the idle timers, and returns the time of the slowest input.
    fn wait_at_end(&mut self, front: &Front, elapsed: Duration) -> i64 {
        let times = self.inputs.values_mut().map(|input| {
            input
                .clock
                .wait_at_end(front, /* is_confirmed */ true, elapsed);
            input.clock.time().time
        });
        times.min().unwrap_or(front.slowest)
    }
}
