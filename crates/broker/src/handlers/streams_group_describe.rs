//! StreamsGroupDescribe v0–1: state, topology, members and tasks of streams groups (KIP-1071).

use klamm_protocol::Reader;
use klamm_protocol::messages::streams_group_describe_response::DescribedGroup;
use klamm_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use crate::handlers::group_description::describe_groups;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// The status of a topology's description on a broker without a plug-in that keeps them (KIP-1331).
const DESCRIPTION_NOT_STORED: i8 = 1;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: StreamsGroupDescribeRequest<'_> = context.decode(&mut body)?;
    let mut groups: Vec<DescribedGroup<'_>> =
        describe_groups!(context, request, Streams, describe_streams_group, topics);

    for group in &mut groups {
        if request.include_topology_description && !group.error_code.is_error() {
            group.topology_description_status = DESCRIPTION_NOT_STORED;
        }
    }

    context.respond(&StreamsGroupDescribeResponse {
        groups,
        ..StreamsGroupDescribeResponse::default()
    })
}

fn topics<'g>(group: &'g DescribedGroup<'_>) -> impl Iterator<Item = &'g str> {
    let subtopologies = group
        .topology
        .iter()
        .flat_map(|topology| topology.subtopologies.iter().flatten());
    subtopologies.flat_map(|subtopology| {
        let names = subtopology
            .source_topics
            .iter()
            .chain(&subtopology.repartition_sink_topics);
        let infos = subtopology
            .repartition_source_topics
            .iter()
            .chain(&subtopology.state_changelog_topics);
        names
            .map(|name| &**name)
            .chain(infos.map(|topic| &*topic.name))
    })
}
