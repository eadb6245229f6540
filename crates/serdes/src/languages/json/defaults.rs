//! Gives a value the defaults of a reader's schema, on which the registry's compatibility rules rely.
//!
//! A missing property gets its default if the reader requires it, or if the writer's schema does not
//! know it. A property that a writer has left out on purpose stays out.

use std::collections::BTreeSet;

use klamm_formats::json::{Json, Raw};

use super::{Combinator, Graph, Id, JsonSchema, Object, Others, ROOT, Shape};
use crate::limits::Budget;

impl JsonSchema {
    /// Returns the text with this schema's defaults; `None` if it needs none, or is not JSON.
    pub(crate) fn with_defaults(
        &self,
        writer: &Self,
        text: &str,
    ) -> Result<Option<String>, TooLarge> {
        let (Ok(reader), Ok(written)) = (&self.graph, &writer.graph) else {
            return Ok(None);
        };
        if reader.nodes.iter().all(|node| node.default.is_none()) {
            return Ok(None);
        }

        let Some(mut value) = Json::parse(text) else {
            let is_json = Raw::whole(text.as_bytes()).is_ok();
            return if is_json { Err(TooLarge) } else { Ok(None) };
        };
        let mut filling = DefaultFiller {
            reader,
            writer: written,
            budget: Budget::default(),
            has_filled: false,
        };
        filling.fill(&mut value, &[ROOT], &[ROOT]);

        if filling.budget.is_spent() {
            return Err(TooLarge);
        }
        Ok(filling.has_filled.then(|| value.to_string()))
    }
}

/// A value has too many parts to be given defaults.
#[derive(Debug, thiserror::Error)]
#[error(
    "the value is too large or nested too deeply to fill in the default values of the reader's schema"
)]
pub(crate) struct TooLarge;

struct DefaultFiller<'g> {
    reader: &'g Graph,
    writer: &'g Graph,
    budget: Budget,
    has_filled: bool,
}

impl<'g> DefaultFiller<'g> {
    /// `read` and `written` are the schemas of each side for this place.
    fn fill(&mut self, value: &mut Json<'g>, read: &[Id], written: &[Id]) {
        if read.is_empty() || !matches!(value, Json::Object(_) | Json::List(_)) {
            return;
        }
        if !self.budget.enter() {
            return;
        }

        let read = self.reader.certain_shapes(read, value);
        let written = self.writer.possible_shapes(written);
        if let Json::List(items) = value {
            let read = item_schemas(&read);
            let written = item_schemas(&written);
            for item in items {
                self.fill(item, &read, &written);
            }
        } else {
            self.fill_object(value, &objects(&read), &objects(&written));
        }
        self.budget.leave();
    }

    fn fill_object(&mut self, value: &mut Json<'g>, read: &[&'g Object], written: &[&Object]) {
        let Json::Object(members) = value else {
            return;
        };
        for (name, member) in members.iter_mut() {
            self.fill(
                member,
                &member_schemas(read, name),
                &member_schemas(written, name),
            );
        }

        for (name, id) in read.iter().flat_map(|object| &object.properties) {
            let is_due = read.iter().any(|object| object.required.contains(name))
                || written
                    .iter()
                    .all(|object| !object.properties.contains_key(name));
            if is_due
                && let Some(default) = self.reader.default_of(*id)
                && members.iter().all(|(given, _)| given != name)
            {
                members.push((name.into(), default));
                self.has_filled = true;
            }
        }
    }
}

impl Graph {
    /// Returns the shapes that a value surely has. Of a choice, that is the only branch of its kind.
    fn certain_shapes(&self, ids: &[Id], value: &Json<'_>) -> Vec<&Shape> {
        let is_of_kind = |shape: &Shape| {
            matches!(
                (shape, value),
                (Shape::Object(_), Json::Object(_)) | (Shape::Array(_), Json::List(_))
            )
        };
        self.shapes(ids, |branches| {
            let mut fitting = branches.to_vec();
            fitting.retain(|branch| self.possible_shapes(&[*branch]).into_iter().any(is_of_kind));
            if fitting.len() == 1 {
                fitting
            } else {
                Vec::new()
            }
        })
    }

    fn possible_shapes(&self, ids: &[Id]) -> Vec<&Shape> {
        self.shapes(ids, <[Id]>::to_vec)
    }

    /// Follows references and `allOf`, and the chosen branches of `oneOf` and `anyOf`.
    fn shapes(&self, ids: &[Id], choose: impl Fn(&[Id]) -> Vec<Id>) -> Vec<&Shape> {
        let mut open = ids.to_vec();
        let mut found = BTreeSet::new();
        while let Some(id) = open.pop() {
            match &self.nodes[id].shape {
                _ if !found.insert(id) => {}
                Shape::Ref(target) => open.push(*target),
                Shape::Combined(Combinator::All, parts) => open.extend(parts),
                Shape::Combined(_, branches) => open.extend(choose(branches)),
                _ => {}
            }
        }
        found.into_iter().map(|id| &self.nodes[id].shape).collect()
    }

    /// Returns the default of a property, which may stand behind a reference.
    fn default_of(&self, id: Id) -> Option<Json<'_>> {
        let node = &self.nodes[id];
        let referred = match node.shape {
            Shape::Ref(target) => self.nodes[target].default.as_deref(),
            _ => None,
        };
        Json::parse(node.default.as_deref().or(referred)?)
    }
}

fn objects<'g>(shapes: &[&'g Shape]) -> Vec<&'g Object> {
    let object = |shape: &&'g Shape| match shape {
        Shape::Object(object) => Some(&**object),
        _ => None,
    };
    shapes.iter().filter_map(object).collect()
}

fn item_schemas(shapes: &[&Shape]) -> Vec<Id> {
    let items = |shape: &&Shape| match shape {
        Shape::Array(array) if array.tuple.is_empty() => array.items,
        _ => None,
    };
    shapes.iter().filter_map(items).collect()
}

fn member_schemas(objects: &[&Object], name: &str) -> Vec<Id> {
    let member = |object: &&Object| match (object.properties.get(name), object.others) {
        (Some(id), _) => Some(*id),
        (None, Others::Matching(id)) if object.patterns.is_empty() => Some(id),
        _ => None,
    };
    objects.iter().filter_map(member).collect()
}
