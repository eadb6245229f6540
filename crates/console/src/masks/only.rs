//! Hides all of a value but the fields that a rule lists.

use klamm_filter::{Json, Path};
use klamm_serdes::unstable::{FieldTags, Position};

use super::cover::has_fields;
use super::rules::{ANY_NAME, Only, PAYLOAD, plain};
use super::{MASKED, PayloadSchema};
use crate::limits::EMBEDDED_JSON_DEPTH_MAX;

/// The ways to listed fields that are open at a place in a value.
#[derive(Clone)]
struct Ways<'r> {
    /// The rest of each path that leads here. An empty one has arrived.
    paths: Vec<&'r [String]>,
    /// The schema and the place in it, while it declares fields.
    schema: Option<(&'r FieldTags, Position)>,
    /// The number of strings with JSON around this place.
    depth: usize,
}

impl Only {
    pub(super) fn restrict(
        &self,
        json: &mut Json<'_>,
        described: Option<&PayloadSchema>,
        is_payload: bool,
    ) {
        let paths = self.paths.iter();
        let paths = paths.map(|path| {
            if is_payload {
                within_payload(path)
            } else {
                path
            }
        });
        let schema = described.map(|described| (&described.marks.schema, described.root.clone()));
        let schema = schema.filter(|(_, root)| root.has_fields());
        self.keep(
            json,
            &Ways {
                paths: paths.collect(),
                schema,
                depth: 0,
            },
        );
    }

    /// Returns whether a filter's path leads away from all listed fields, whatever the record's schema is.
    pub(super) fn excludes(&self, path: &Path) -> bool {
        let names: Vec<String> = path
            .names()
            .flat_map(|name| name.split('.'))
            .map(plain)
            .collect();
        let meets = |listed: &[String]| {
            listed
                .iter()
                .zip(&names)
                .all(|(step, name)| fits(step, name))
        };
        self.tags.is_empty()
            && !self
                .paths
                .iter()
                .any(|listed| meets(listed) || meets(within_payload(listed)))
    }

    /// Masks all of `json` except the fields that a listed path reaches or that have a listed tag. Those stay
    /// whole.
    fn keep(&self, json: &mut Json<'_>, ways: &Ways<'_>) {
        if ways.paths.iter().any(|rest| rest.is_empty()) {
            return;
        }

        // A field to show may lie further down if a path goes on, or if the schema may still have a tagged field.
        let leads_on = !ways.paths.is_empty() || ways.schema.is_some() && !self.tags.is_empty();
        match json {
            Json::Object(members) if leads_on => {
                for (name, member) in members {
                    if let Some(within) = ways.within_branch(name) {
                        self.keep(member, &within);
                    } else if !self.is_tagged(ways, name) {
                        self.keep(member, &ways.below(name));
                    }
                }
            }
            Json::List(items) if leads_on => {
                for item in items {
                    self.keep(item, ways);
                }
            }
            Json::Null if leads_on => {}
            // A path may go on in a string that holds JSON. The schema does not describe that JSON.
            Json::Text(text) if !ways.paths.is_empty() && ways.depth < EMBEDDED_JSON_DEPTH_MAX => {
                let kept = Json::parse(text).filter(has_fields).map(|mut inner| {
                    self.keep(
                        &mut inner,
                        &Ways {
                            paths: ways.paths.clone(),
                            schema: None,
                            depth: ways.depth + 1,
                        },
                    );
                    inner.to_string()
                });
                *text = kept.unwrap_or_else(|| MASKED.to_owned()).into();
            }
            _ => *json = Json::Text(MASKED.into()),
        }
    }

    fn is_tagged(&self, ways: &Ways<'_>, name: &str) -> bool {
        let Some((schema, position)) = &ways.schema else {
            return false;
        };
        self.tags
            .iter()
            .any(|tag| schema.member_has(position, name, tag))
    }
}

impl Ways<'_> {
    /// `None` unless the member names the branch of an Avro union. That level is no step of a path.
    fn within_branch(&self, member: &str) -> Option<Self> {
        let (schema, position) = self.schema.as_ref()?;
        Some(Self {
            paths: self.paths.clone(),
            schema: Some((*schema, schema.branch(position, member)?)),
            depth: self.depth,
        })
    }

    /// A flattened record has several names in one, with dots between them.
    fn below(&self, member: &str) -> Self {
        let mut paths = self.paths.clone();
        for name in member.split('.').map(plain) {
            paths.retain(|rest| rest.first().is_none_or(|step| fits(step, &name)));
            for rest in &mut paths {
                *rest = rest.get(1..).unwrap_or_default();
            }
        }

        let schema = self
            .schema
            .as_ref()
            .map(|(schema, position)| (*schema, schema.member(position, member)));
        Self {
            paths,
            schema: schema.filter(|(_, position)| position.has_fields()),
            depth: self.depth,
        }
    }
}

/// Returns a path without the name of the envelope's payload, if it begins with that.
fn within_payload(path: &[String]) -> &[String] {
    match path {
        [first, rest @ ..] if first == PAYLOAD => rest,
        _ => path,
    }
}

fn fits(step: &str, name: &str) -> bool {
    step == ANY_NAME || step == name
}
