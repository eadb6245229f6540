//! From the schema in a request to the one that the registry keeps: references are resolved, and
//! the text is printed again.

use std::collections::HashSet;

use klamm_serdes::unstable::{Import, Parsed};
use klamm_serdes::{Reference, Schema, SchemaType};
use serde_json::Value;

use super::Rights;
use super::call::{Call, member};
use super::error::{Refusal, Result};
use crate::limits::{IMPORTS_MAX, NESTING_MAX};
use crate::store::{Store, Version, subject};

/// A schema in the form in which it is kept.
pub(super) struct Canonical {
    pub(super) schema: Schema,
    pub(super) parsed: Parsed,
}

/// Reads the schema of a body. Rule sets are dropped, as in Confluent's community edition.
pub(super) fn schema_in(body: &Value) -> Result<Schema> {
    Ok(Schema {
        schema_type: member(body, "schemaType")?.unwrap_or_default(),
        references: member(body, "references")?.unwrap_or_default(),
        metadata: member(body, "metadata")?,
        rule_set: None,
        text: member(body, "schema")?.unwrap_or_default(),
    })
}

pub(super) fn invalid(schema: &Schema, details: String) -> Refusal {
    Refusal::invalid_schema(format!(
        "Invalid schema of type {}, details: {details}",
        schema.schema_type
    ))
}

impl Call<'_> {
    /// Parses a schema that may refer to deleted versions.
    pub(super) fn parsed(&self, subject: &str, schema: &Schema) -> Result<Parsed> {
        let imports = Resolver::new(self, true).imports(subject, &schema.references);
        imports
            .and_then(|imports| Parsed::new(schema, &imports))
            .map_err(|details| invalid(schema, details))
    }

    /// A new schema must meet stricter rules than one that is looked up or imported.
    pub(super) fn canonical(
        &self,
        subject: &str,
        schema: &Schema,
        is_new: bool,
    ) -> Result<Canonical> {
        if schema.is_blank() {
            return Err(Refusal::invalid_schema("Empty schema"));
        }
        self.reprint(subject, schema.clone(), is_new)
            .map_err(|details| invalid(schema, details))
    }

    /// Parses and checks a schema, and replaces its text with the printed or normalized form.
    fn reprint(
        &self,
        subject: &str,
        mut schema: Schema,
        is_new: bool,
    ) -> std::result::Result<Canonical, String> {
        let config = self.config_of(subject);
        let is_strict = is_new
            && config["validateNewSchemas"]
                .as_bool()
                .unwrap_or(self.registry.config.validates_new_schemas);

        let resolver = Resolver::new(self, /* with_deleted */ !is_strict);
        // A reference to the latest version is stored with the number that this has now.
        for reference in &mut schema.references {
            reference.version = resolver.target(subject, reference)?.number;
        }
        let imports = resolver.imports(subject, &schema.references)?;
        let parsed = Parsed::new(&schema, &imports)?;

        // Avro's validation concerns names and defaults, which older schemas may have wrong. That of the other types
        // resolves their definitions, and only an import skips it.
        let is_validated = if schema.schema_type == SchemaType::Avro {
            is_strict
        } else {
            !self.is_importing(subject)
        };
        if is_validated {
            parsed.validate()?;
        }
        // Confluent's registry reserves these names.
        if self.validates_fields(subject)
            && parsed
                .top_level_fields()
                .iter()
                .any(|name| name.starts_with("$$"))
        {
            return Err("field names cannot start with $$".to_owned());
        }

        if self.flag("normalize") || config["normalize"] == true {
            schema.text = parsed.normalized()?;
            schema.references.sort();
            schema.references.dedup();
        } else {
            schema.text = parsed.text();
        }

        // The kept text is parsed too, so that nothing is stored that cannot be read back.
        Ok(Canonical {
            parsed: Parsed::new(&schema, &imports)?,
            schema,
        })
    }
}

struct Resolver<'a> {
    store: &'a Store,
    rights: &'a Rights,
    with_deleted: bool,
    seen: HashSet<String>,
    imports: Vec<Import>,
}

impl<'a> Resolver<'a> {
    fn new(call: &Call<'a>, with_deleted: bool) -> Self {
        Self {
            store: call.store,
            rights: call.rights,
            with_deleted,
            seen: HashSet::new(),
            imports: Vec::new(),
        }
    }

    fn imports(
        mut self,
        parent: &str,
        references: &[Reference],
    ) -> std::result::Result<Vec<Import>, String> {
        self.add(parent, references, 0).map(|()| self.imports)
    }

    fn target(
        &self,
        parent: &str,
        reference: &Reference,
    ) -> std::result::Result<&'a Version, String> {
        let subject = subject::beside(parent, &reference.subject);
        let number = reference.version;
        if reference.name.is_empty() || number == 0 {
            return Err("a reference needs a name, a subject and a version".to_owned());
        }

        // A reference would show a schema that the caller may not see, so such a one counts as missing.
        match self.store.version(&subject, number, self.with_deleted) {
            Some(found) if self.rights.may_follow(&subject) => Ok(found),
            _ => Err(format!(
                "No schema reference found for subject \"{subject}\" and version {number}"
            )),
        }
    }

    fn add(
        &mut self,
        parent: &str,
        references: &[Reference],
        depth: usize,
    ) -> std::result::Result<(), String> {
        if depth > NESTING_MAX || self.seen.len() > IMPORTS_MAX {
            return Err(format!(
                "it has more than {IMPORTS_MAX} references, or a chain of more than {NESTING_MAX}"
            ));
        }

        for reference in references {
            let target = self.target(parent, reference)?;
            if self.seen.insert(reference.name.clone()) {
                self.add(&target.subject, &target.schema.references, depth + 1)?;
                self.imports.push(Import {
                    name: reference.name.clone(),
                    text: target.schema.text.clone(),
                });
            }
        }
        Ok(())
    }
}
