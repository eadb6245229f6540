//! A directed graph in SVG, drawn from top to bottom in layers.

use maud::{Html, html};

use super::empty;
use crate::limits::DIAGRAM_NODES_MAX;
use crate::text::cut;

const WIDTH: usize = 250;
const HEIGHT: usize = 52;
const COLUMN: usize = WIDTH + 24;
const ROW: usize = HEIGHT + 36;
const LABEL_BYTES_MAX: usize = 30;

#[derive(Default)]
pub(crate) struct Diagram {
    nodes: Vec<Node>,
    edges: Vec<(usize, usize)>,
}

pub(crate) struct Node {
    /// Identifies the node, and is its tooltip.
    pub(crate) name: String,
    pub(crate) label: String,
    pub(crate) detail: String,
    pub(crate) class: &'static str,
    pub(crate) href: Option<String>,
}

impl Diagram {
    /// Adds a node unless one has its name, and returns its index.
    pub(crate) fn add(&mut self, node: Node) -> usize {
        let known = self
            .nodes
            .iter()
            .take(DIAGRAM_NODES_MAX)
            .position(|known| known.name == node.name);
        known.unwrap_or_else(|| {
            self.nodes.push(node);
            self.nodes.len() - 1
        })
    }

    pub(crate) fn connect(&mut self, from: usize, to: usize) {
        self.edges.push((from, to));
    }

    pub(crate) fn draw(&self) -> Html {
        if self.nodes.len() > DIAGRAM_NODES_MAX {
            return empty(
                "The topology is too large to draw",
                "klamm streams describe lists its topics.",
            );
        }

        let corners = self.corners();
        let width = corners.iter().map(|(x, _)| x + WIDTH).max().unwrap_or(0);
        let height = corners.iter().map(|(_, y)| y + HEIGHT).max().unwrap_or(0);
        let drawing = html! {
            svg.diagram width=(width) height=(height) role="group" aria-label="Topology" {
                @for (from, to) in &self.edges { path d=(arrow(corners[*from], corners[*to])) {} }
                @for (node, (x, y)) in self.nodes.iter().zip(&corners) {
                    a.(node.class) href=[&node.href] {
                        title { (node.name) }
                        rect x=(x) y=(y) width=(WIDTH) height=(HEIGHT) rx="8" {}
                        text x=(x + WIDTH / 2) y=(y + 22) { (cut(&node.label, LABEL_BYTES_MAX)) }
                        text.detail x=(x + WIDTH / 2) y=(y + 40) { (node.detail) }
                    }
                }
            }
        };
        html! { div.card.padded.scrolls { (drawing) } }
    }

    /// Returns each node's top left corner. A layer is centred, and ordered by its nodes' predecessors.
    fn corners(&self) -> Vec<(usize, usize)> {
        let mut layers = vec![Vec::new(); self.nodes.len()];
        for (node, depth) in self.depths().into_iter().enumerate() {
            layers[depth].push(node);
        }
        layers.retain(|layer| !layer.is_empty());

        let widest = layers.iter().map(Vec::len).max().unwrap_or(0);
        let mut corners = vec![(0, 0); self.nodes.len()];
        for (row, layer) in layers.iter_mut().enumerate() {
            let above = |node: &usize| {
                self.edges
                    .iter()
                    .find(|(_, to)| to == node)
                    .map(|(from, _)| corners[*from].0)
            };
            layer.sort_by_cached_key(above);
            for (column, node) in layer.iter().enumerate() {
                corners[*node] = (
                    (widest - layer.len()) * COLUMN / 2 + column * COLUMN,
                    row * ROW,
                );
            }
        }
        corners
    }

    /// A node lies below all its predecessors, and an input right above its reader. Cycles end at the bound.
    fn depths(&self) -> Vec<usize> {
        let mut depths = vec![0; self.nodes.len()];
        for _ in &self.nodes {
            for &(from, to) in &self.edges {
                depths[to] = depths[to].max(depths[from] + 1).min(self.nodes.len() - 1);
            }
        }

        for &(from, to) in &self.edges {
            if self
                .edges
                .iter()
                .filter(|(start, end)| *start == from || *end == from)
                .count()
                == 1
            {
                depths[from] = depths[to] - 1;
            }
        }
        depths
    }
}

fn arrow(from: (usize, usize), to: (usize, usize)) -> String {
    let x1 = from.0 + WIDTH / 2;
    let y1 = from.1 + HEIGHT;
    let x2 = to.0 + WIDTH / 2;
    let y2 = to.1;
    let middle = y1.midpoint(y2);
    format!("M{x1} {y1}C{x1} {middle} {x2} {y1} {x2} {y2}m-4 -7l4 6l4 -6")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_follow_their_predecessors_and_never_overlap() {
        let mut diagram = Diagram {
            nodes: Vec::new(),
            edges: vec![(2, 3), (1, 2), (0, 1), (4, 3)],
        };
        for name in ["in", "0", "repartition", "1", "in", "joined"] {
            diagram.add(Node {
                name: name.into(),
                label: String::new(),
                detail: String::new(),
                class: "",
                href: None,
            });
        }
        assert_eq!(diagram.depths(), [0, 1, 2, 3, 2]);
        diagram.connect(3, 2);
        assert_eq!(
            diagram
                .corners()
                .into_iter()
                .collect::<std::collections::BTreeSet<_>>()
                .len(),
            5
        );
    }
}
