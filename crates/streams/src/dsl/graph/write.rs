//! Turning the graph into a topology.
//!
//! Sources and processors are inserted without `gives`, the types that they forward. The DSL has checked those already.

use super::{
    Graph, GraphId, Kind, ProcessorSpec, ROOT, Repartition, StreamJoin, TableJoin, TableSource,
};
use crate::config::StreamsConfig;
use crate::error::TopologyError;
use crate::operators::drop_null_keys;
use crate::task::stateless;
use crate::topology::Topology;

impl Graph {
    /// Writes all operators, each after its parents.
    pub(crate) fn build(&mut self, config: &StreamsConfig) -> Result<Topology, TopologyError> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }

        self.merge_sources()?;
        self.optimize(config.optimization);
        self.enable_versioned_semantics()?;

        let mut topology = Topology::new();
        topology.has_async_calls = self.has_async_calls;
        topology
            .internal_topics
            .extend(self.internal_topics.drain(..).map(|topic| (topic, None)));
        for id in self.order() {
            self.write(id, config, &mut topology)?;
        }
        topology.copartitioned = std::mem::take(&mut self.copartitioned);
        topology.merged_sources = std::mem::take(&mut self.merged_sources);

        topology.check_copartitioning()?;
        if config.explicit_names && !self.generated_names.is_empty() {
            return Err(TopologyError::GeneratedNames(
                self.generated_names.join(", "),
            ));
        }
        Ok(topology)
    }

    /// The operator with the smallest priority comes first, as soon as its parents are written.
    fn order(&self) -> Vec<GraphId> {
        let mut written = vec![false; self.nodes.len()];
        let mut order = Vec::new();
        let mut queue = std::collections::BinaryHeap::from([std::cmp::Reverse((0, ROOT))]);
        while let Some(std::cmp::Reverse((_, id))) = queue.pop() {
            if !written[id] && self.nodes[id].parents.iter().all(|&parent| written[parent]) {
                written[id] = true;
                order.push(id);
                let children = self.nodes[id].children.iter();
                queue.extend(
                    children.map(|&child| std::cmp::Reverse((self.nodes[child].priority, child))),
                );
            }
        }
        order
    }

    fn enable_versioned_semantics(&self) -> Result<(), TopologyError> {
        for (id, node) in self.nodes.iter().enumerate() {
            for (wanted, switch) in &node.traits.versioned_semantics {
                let is_wanted = |parent: GraphId| {
                    let name = &self.nodes[parent].name;
                    wanted.as_ref().is_none_or(|wanted| wanted == name)
                };
                let mut parents = node.parents.iter();
                if parents.any(|&parent| is_wanted(parent) && self.is_versioned(parent)) {
                    switch.set();
                }
            }

            if node.traits.suppresses && self.is_versioned_above(id) {
                return Err(TopologyError::VersionedSuppress);
            }
        }
        Ok(())
    }

    fn write(
        &self,
        id: GraphId,
        config: &StreamsConfig,
        topology: &mut Topology,
    ) -> Result<(), TopologyError> {
        let node = &self.nodes[id];
        if node.traits.takes_late_records {
            topology.late_branches.insert(node.name.clone());
        }
        if node.traits.ends_table {
            topology.table_ends.insert(node.name.clone());
        }

        let parents = || {
            node.parents
                .iter()
                .map(|&parent| self.nodes[parent].name.clone())
                .collect::<Vec<_>>()
        };
        match &node.kind {
            Kind::Root => Ok(()),
            Kind::Source(source) => {
                let topics = source.topics.clone();
                let reader = source.reader.clone();
                topology.insert_source(
                    &node.name,
                    topics,
                    reader,
                    source.reset,
                    /* gives */ None,
                )
            }
            Kind::Table(table) => write_table(table, config, topology),
            Kind::Global(global) => {
                let source = (&*global.source, &*global.topic);
                let processor = (&*global.processor, global.supplier.clone());
                topology.insert_global_store(
                    global.store.clone(),
                    source,
                    global.reader.clone(),
                    processor,
                )
            }
            Kind::Processor(processor) => write_processor(processor, parents(), topology),
            Kind::Sink { topic, supplier } => {
                topology.insert_sink(&node.name, topic.clone(), supplier.clone(), parents())
            }
            Kind::Repartition(repartition) => write_repartition(repartition, parents(), topology),
            Kind::StreamJoin(join) => write_stream_join(join, topology),
            Kind::TableJoin(join) => write_table_join(join, topology),
            Kind::Store(store) => topology.insert_store(store.clone()),
        }
    }
}

fn write_processor(
    processor: &ProcessorSpec,
    parents: Vec<String>,
    topology: &mut Topology,
) -> Result<(), TopologyError> {
    topology.insert_processor(&processor.name, processor.supplier.clone(), parents, None)?;
    for connection in processor
        .stores
        .iter()
        .filter(|connection| connection.is_needed.is_on())
    {
        topology.insert_store(connection.store.clone())?;
        topology.connect(&processor.name, &connection.store.name)?;
    }

    let needed = processor.needs_history_ms;
    for store in &processor.uses {
        topology.connect(&processor.name, store)?;
        if needed.is_some_and(|needed| topology.history_ms(store).is_none_or(|kept| kept < needed))
        {
            let reason = format!(
                "{} needs more history than table store {store} keeps; a join with a grace period requires a versioned \
                 table whose history retention is at least that long",
                processor.name
            );
            return Err(TopologyError::InvalidArgument(reason));
        }
    }
    Ok(())
}

fn write_table(
    table: &TableSource,
    config: &StreamsConfig,
    topology: &mut Topology,
) -> Result<(), TopologyError> {
    let TableSource {
        source,
        topic,
        spec,
        processor,
    } = table;

    topology.insert_source(
        source,
        spec.topics.clone(),
        spec.reader.clone(),
        spec.reset,
        /* gives */ None,
    )?;
    write_processor(processor, vec![source.clone()], topology)?;
    topology
        .table_sources
        .insert(processor.name.clone(), topic.clone());

    if config.optimization.reuse_source_topics {
        // A table has its store only if that is named, or if another operator needs it.
        for connection in processor
            .stores
            .iter()
            .filter(|connection| connection.is_needed.is_on())
        {
            topology.use_source_as_changelog(&connection.store.name, topic);
        }
    }
    Ok(())
}

fn write_repartition(
    repartition: &Repartition,
    parents: Vec<String>,
    topology: &mut Topology,
) -> Result<(), TopologyError> {
    let Repartition {
        topic,
        partitions,
        filter,
        sink,
        sink_supplier,
        source,
        reader,
        ..
    } = repartition;
    topology.internal_topics.insert(topic.clone(), *partitions);

    let mut parents = parents;
    if let Some(filter) = filter {
        // An explicit repartition and some joins take records without a key. The filter's node then passes everything.
        let supplier = if repartition.keeps_null_keys {
            stateless(|context, flow| context.forward(flow))
        } else {
            stateless(drop_null_keys)
        };
        topology.insert_processor(filter, supplier, parents, /* gives */ None)?;
        parents = vec![filter.clone()];
    }

    topology.insert_sink(sink, Some(topic.clone()), sink_supplier.clone(), parents)?;
    topology.insert_source(
        source,
        topic.as_str().into(),
        reader.clone(),
        /* reset */ None,
        /* gives */ None,
    )
}

fn write_stream_join(join: &StreamJoin, topology: &mut Topology) -> Result<(), TopologyError> {
    if join.is_self_join {
        return write_processor(&join.self_join, vec![join.this_windowed.clone()], topology);
    }

    write_processor(&join.this, vec![join.this_windowed.clone()], topology)?;
    write_processor(&join.other, vec![join.other_windowed.clone()], topology)?;
    write_processor(
        &join.merge,
        vec![join.this.name.clone(), join.other.name.clone()],
        topology,
    )
}

fn write_table_join(join: &TableJoin, topology: &mut Topology) -> Result<(), TopologyError> {
    let without_stores =
        |processor: &ProcessorSpec| ProcessorSpec::new(&processor.name, processor.supplier.clone());
    write_processor(
        &without_stores(&join.this),
        vec![join.this_parent.clone()],
        topology,
    )?;
    write_processor(
        &without_stores(&join.other),
        vec![join.other_parent.clone()],
        topology,
    )?;
    write_processor(
        &join.merge,
        vec![join.this.name.clone(), join.other.name.clone()],
        topology,
    )?;

    for side in [&join.this, &join.other] {
        for store in &side.uses {
            topology.connect(&side.name, store)?;
        }
    }
    Ok(())
}
