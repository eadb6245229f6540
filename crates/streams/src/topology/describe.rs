//! A topology as text, equal to what Kafka's `Topology.describe()` prints, and as a Mermaid
//! diagram.

use std::collections::HashMap;
use std::fmt::{self, Write as _};

use super::hash_order::{ShapedSet, hash_order};
use super::{NodeKind, Topics, Topology, TopologyNode};

/// A topology's nodes and their links, from [`Topology::describe`]; print it with `{}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyDescription {
    subtopologies: Vec<Subtopology>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Subtopology {
    is_global: bool,
    nodes: Vec<DescribedNode>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct DescribedNode {
    name: String,
    what: What,
    successors: Vec<String>,
    predecessors: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum What {
    /// Its pattern and its topics. One of the two is empty.
    Source(String, Vec<String>),
    /// Its stores.
    Processor(Vec<String>),
    /// Its topic; `None` if it is chosen for each record.
    Sink(Option<String>),
}

/// A node while its place among the others is computed: nodes with more below them come first.
struct RankedNode<'t> {
    node: &'t TopologyNode,
    /// The node itself and all below it, once for each path.
    size: usize,
    predecessors: ShapedSet,
    successors: ShapedSet,
}

impl Topology {
    /// Describes all sub-topologies.
    pub fn describe(&self) -> TopologyDescription {
        let groups = self.groups();
        let subtopologies = groups
            .iter()
            .map(|members| self.describe_group(members))
            .collect();
        TopologyDescription { subtopologies }
    }

    /// Describes the sub-topology whose nodes have the indexes `members`.
    fn describe_group(&self, members: &[usize]) -> Subtopology {
        // `hash_order` is the order of Java's hash tables. Kafka copies the names from a `HashSet` into a `HashMap`.
        let names = hash_order(hash_order(
            members
                .iter()
                .map(|&member| self.nodes[member].name.as_str()),
        ));
        let index: HashMap<_, _> = names
            .iter()
            .enumerate()
            .map(|(i, name)| (*name, i))
            .collect();

        let new = |name: &&str| RankedNode {
            node: self.node(name).expect("a member of the group"),
            size: 1,
            predecessors: ShapedSet::default(),
            successors: ShapedSet::default(),
        };
        let mut ranked: Vec<_> = names.iter().map(new).collect();
        // A `ShapedSet` is Java's `TreeSet`, and places a node by its size at that moment. Sizes grow with
        // each edge, so the edges have to be added in Kafka's order.
        for i in 0..ranked.len() {
            for parent in &ranked[i].node.parents {
                connect(&mut ranked, index[parent.as_str()], i);
            }
        }

        let mut order: Vec<_> = (0..ranked.len()).collect();
        order.sort_by(|&a, &b| rank(&ranked, a).cmp(&rank(&ranked, b)));
        let is_global = members.iter().any(|&member| self.is_global(member));
        // Kafka prints a global store's source first.
        if is_global {
            order.sort_by_key(|&i| !matches!(ranked[i].node.kind, NodeKind::Source { .. }));
        }
        Subtopology {
            is_global,
            nodes: order.iter().map(|&i| described(&ranked, i)).collect(),
        }
    }
}

fn rank<'r>(ranked: &'r [RankedNode<'_>], i: usize) -> (std::cmp::Reverse<usize>, &'r str) {
    (std::cmp::Reverse(ranked[i].size), &ranked[i].node.name)
}

fn connect(ranked: &mut [RankedNode<'_>], parent: usize, child: usize) {
    let mut predecessors = std::mem::take(&mut ranked[child].predecessors);
    predecessors.add(parent, |other| rank(ranked, parent) < rank(ranked, other));
    ranked[child].predecessors = predecessors;
    let mut successors = std::mem::take(&mut ranked[parent].successors);
    successors.add(child, |other| rank(ranked, child) < rank(ranked, other));
    ranked[parent].successors = successors;
    let size = ranked[child].size;
    grow(ranked, parent, size);
}

/// Adds to the size of a node and of all nodes above it.
fn grow(ranked: &mut [RankedNode<'_>], i: usize, by: usize) {
    let mut pending = vec![i];
    while let Some(node) = pending.pop() {
        ranked[node].size += by;
        pending.extend(ranked[node].predecessors.items());
    }
}

fn described(ranked: &[RankedNode<'_>], i: usize) -> DescribedNode {
    let names = |set: &ShapedSet| {
        set.items()
            .into_iter()
            .map(|i| ranked[i].node.name.clone())
            .collect()
    };
    let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();

    let node = ranked[i].node;
    let what = match &node.kind {
        NodeKind::Source {
            topics: Topics::Pattern(pattern),
            ..
        } => What::Source(pattern.clone(), Vec::new()),
        NodeKind::Source {
            topics: Topics::Names(topics),
            ..
        } => What::Source(
            String::new(),
            owned(hash_order(topics.iter().map(String::as_str))),
        ),
        // Kafka copies the stores from one `HashSet` into another.
        NodeKind::Processor { stores, .. } => What::Processor(owned(hash_order(hash_order(
            stores.iter().map(String::as_str),
        )))),
        NodeKind::Sink { topic, .. } => What::Sink(topic.clone()),
    };

    DescribedNode {
        name: node.name.clone(),
        what,
        successors: names(&ranked[i].successors),
        predecessors: names(&ranked[i].predecessors),
    }
}

fn joined(names: &[String]) -> String {
    if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    }
}

impl fmt::Display for DescribedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            what,
            successors,
            predecessors,
        } = self;
        match what {
            What::Source(pattern, topics) if topics.is_empty() => {
                write!(f, "Source: {name} (topics: {pattern})")?;
            }
            What::Source(_, topics) => {
                write!(f, "Source: {name} (topics: [{}])", topics.join(", "))?
            }
            What::Processor(stores) => {
                write!(f, "Processor: {name} (stores: [{}])", stores.join(", "))?
            }
            What::Sink(Some(topic)) => write!(f, "Sink: {name} (topic: {topic})")?,
            What::Sink(None) => {
                write!(f, "Sink: {name} (extractor class: chosen for each record)")?
            }
        }

        if !matches!(what, What::Sink(_)) {
            write!(f, "\n      --> {}", joined(successors))?;
        }
        if !matches!(what, What::Source(..)) {
            write!(f, "\n      <-- {}", joined(predecessors))?;
        }
        Ok(())
    }
}

impl fmt::Display for TopologyDescription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Topologies:\n ")?;
        for (id, subtopology) in self.subtopologies.iter().enumerate() {
            let global = if subtopology.is_global {
                " for global store (will not generate tasks)"
            } else {
                ""
            };
            writeln!(f, "  Sub-topology: {id}{global}")?;
            for node in &subtopology.nodes {
                writeln!(f, "    {node}")?;
            }
            if !subtopology.is_global {
                writeln!(f)?;
            }
        }
        Ok(())
    }
}

impl TopologyDescription {
    /// Returns the topology as a Mermaid flowchart of topics, nodes and stores, for READMEs and
    /// wikis.
    pub fn mermaid(&self) -> String {
        let mut chart = "flowchart TD\n".to_owned();
        for (id, subtopology) in self.subtopologies.iter().enumerate() {
            let _ = writeln!(chart, "  subgraph s{id}[\"Sub-topology {id}\"]");
            for node in &subtopology.nodes {
                let _ = writeln!(chart, "    {0}[\"{0}\"]", node.name);
            }
            chart.push_str("  end\n");
            for node in &subtopology.nodes {
                node.draw_edges(&mut chart);
            }
        }
        chart
    }
}

impl DescribedNode {
    fn draw_edges(&self, chart: &mut String) {
        let name = &self.name;
        let mut edge = |edge: String| {
            let _ = writeln!(chart, "  {edge}");
        };

        match &self.what {
            What::Source(pattern, topics) if topics.is_empty() => {
                edge(format!("t_{name}([\"{pattern}\"]) --> {name}"));
            }
            What::Source(_, topics) => {
                for topic in topics {
                    edge(format!("{topic}([\"{topic}\"]) --> {name}"));
                }
            }
            What::Processor(stores) => {
                for store in stores {
                    edge(format!("{name} --- {store}[(\"{store}\")]"));
                }
            }
            What::Sink(topic) => {
                let topic = topic.as_deref().unwrap_or("chosen-for-each-record");
                edge(format!("{name} --> {topic}([\"{topic}\"])"));
            }
        }

        for successor in &self.successors {
            edge(format!("{name} --> {successor}"));
        }
    }
}
