//! A drawing in three columns: writers, topics and readers. The boxes are HTML and shrink with the screen; only
//! the lines between them are SVG.

use maud::{Html, html};

use super::Tone;
use crate::text::name;

/// The height of a row in pixels, as the style sheet has it.
const ROW: usize = 60;

pub(crate) struct Node {
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) detail: String,
    pub(crate) href: String,
    pub(crate) tone: Tone,
    /// The topics of a writer or reader, by their index, each with its records per second.
    pub(crate) edges: Vec<(usize, f64)>,
}

pub(crate) fn draw(writers: &[Node], topics: &[Node], readers: &[Node]) -> Html {
    // A topic gets as many rows as it has neighbours on one side, so that these can lie beside it.
    // `places` has the writers and the readers, and `middle` the topics, each node with its row. A writer or reader
    // lies beside its first topic.
    let mut places = [Vec::new(), Vec::new()];
    let mut next = 0;
    let mut middle = Vec::new();
    for (topic, own) in topics.iter().enumerate() {
        let mut height = 1;
        for (nodes, places) in [writers, readers].iter().zip(&mut places) {
            let own = nodes
                .iter()
                .filter(|node| node.edges.first().is_some_and(|(first, _)| *first == topic));
            let before = places.len();
            places.extend(own.zip(next..));
            height = height.max(places.len() - before);
        }
        middle.push((own, next + (height - 1) / 2));
        next += height;
    }

    // Each edge is a curve from the middle of a row on the left (x = 0) to that of a row on the right (x = 100).
    let lines = |side: &[(&Node, usize)], is_writing: bool| {
        html! { svg viewBox={ "0 0 100 " (next * ROW) } height=(next * ROW) preserveAspectRatio="none" aria-hidden="true" {
            @for (node, row) in side { @for (topic, rate) in &node.edges {
                @let (_, topic_row) = middle[*topic];
                @let ends = [*row, topic_row].map(|row| row * ROW + ROW / 2);
                @let [from, to] = if is_writing { ends } else { [ends[1], ends[0]] };
                path.flows[*rate > 0.0] d={ "M0 " (from) "C50 " (from) " 50 " (to) " 100 " (to) } {}
            } }
        } }
    };

    html! {
        div.card.map {
            h2 { "Producers" } span {} h2 { "Topics" } span {} h2 { "Consumers" }
            (column(&places[0])) (lines(&places[0], true)) (column(&middle)) (lines(&places[1], false)) (column(&places[1]))
        }
    }
}

fn column(places: &[(&Node, usize)]) -> Html {
    html! { div { @for (at, (node, row)) in places.iter().enumerate() {
        @for _ in at.checked_sub(1).map_or(0, |before| places[before].1 + 1)..*row { div {} }
        div {
            a.(node.tone) href=(node.href) title={ (node.kind) " " (name(&node.name)) ": " (node.detail) } {
                strong { (name(&node.name)) }
                small { @if !node.kind.is_empty() { span { (node.kind) " · " } } (node.detail) }
            }
        }
    } } }
}
