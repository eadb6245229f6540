//! Finds the settings that an existing table does not follow, since they only shape a new one.

use klamm_connect_api::Error;

use super::settings::Settings;
use crate::format::partition::Transform;
use crate::format::schema::{Field, Type};
use crate::records::evolve::is_promotion;
use crate::records::names::{ColumnMatch, ROOT};
use crate::records::shape::Shape;
use crate::table::Table;

/// Returns one sentence with all such settings and the remedy. `None` if the table follows all.
pub(super) fn settings(settings: &Settings, table: &Table) -> Result<Option<String>, Error> {
    let metadata = &table.metadata;
    let topic = &table.target.topic;
    let shape = Shape::of(metadata, topic, &settings.declared)?;

    let mut unmet = Vec::new();
    let declared = Columns {
        shape: &shape,
        evolves: settings.evolves,
    };
    declared.compare(
        ROOT,
        &shape.schema.fields,
        &settings.declared.columns,
        "",
        &mut unmet,
    );

    if !settings.partitioning.is_empty() && !has_partitions(settings, table, &shape)? {
        unmet.push("its partitioning differs from partition.by".to_owned());
    }

    // `format-version` is given as a property, but a catalog does not store it as one.
    for (name, value) in settings
        .given_properties
        .iter()
        .filter(|(name, _)| *name != "format-version")
    {
        if metadata.properties.get(name) != Some(value) {
            unmet.push(format!("its property {name} is not {value}"));
        }
    }
    if unmet.is_empty() {
        return Ok(None);
    }

    Ok(Some(format!(
        "the table {} exists and does not match the settings: {}. Remove those settings, or apply them with klamm \
         table rebuild {topic}",
        table.target.name,
        unmet.join("; ")
    )))
}

/// Whether the table's current partition spec has the fields of `partition.by`, in their order.
fn has_partitions(settings: &Settings, table: &Table, shape: &Shape) -> Result<bool, Error> {
    let spec = table
        .metadata
        .partitioner(table.metadata.default_spec_id)?
        .spec;
    // Iceberg may leave a removed partition field in the spec, with the transform `void`.
    let fields = spec
        .fields
        .iter()
        .filter(|field| field.transform != Transform::Void);

    // A name is a column's path with dots, or else another name of a top-level column, as before a rename.
    let scalars = shape.schema.scalars();
    let id_of = |name: &str| {
        let by_path = scalars
            .iter()
            .find(|scalar| scalar.name == name)
            .map(|scalar| scalar.id);
        by_path.or_else(|| {
            shape
                .column(ROOT, &shape.schema.fields, name)
                .map(|column| column.id)
        })
    };

    let wanted = settings
        .partitioning
        .iter()
        .map(|(name, transform)| (id_of(name), *transform));
    Ok(fields
        .map(|field| (Some(field.source_id), field.transform))
        .eq(wanted))
}

struct Columns<'c> {
    shape: &'c Shape,
    evolves: bool,
}

impl Columns<'_> {
    /// Adds to `unmet` each declared column that the struct with the id `parent` neither has nor can get. `prefix` is
    /// the path of that struct.
    fn compare(
        &self,
        parent: i32,
        columns: &[Field],
        declared: &[Field],
        prefix: &str,
        unmet: &mut Vec<String>,
    ) {
        for wanted in declared {
            let name = format!("{prefix}{}", wanted.name);
            let first_index = 0;
            let column = match self
                .shape
                .names
                .find(parent, columns, &wanted.name, first_index)
            {
                ColumnMatch::Column(at) => &columns[at],
                // The sink will add a column that is new, but not one that was dropped.
                ColumnMatch::Unknown if self.evolves => continue,
                ColumnMatch::Unknown | ColumnMatch::Dropped => {
                    unmet.push(format!("it has no column {name}"));
                    continue;
                }
            };

            let is_met = match (&column.of, &wanted.of) {
                (Type::Primitive(has), Type::Primitive(wants)) => {
                    has == wants || (self.evolves && is_promotion(*has, *wants))
                }
                (has, wants) => std::mem::discriminant(has) == std::mem::discriminant(wants),
            };
            if is_met {
                self.compare(
                    column.id,
                    column.of.parts(),
                    wanted.of.parts(),
                    &format!("{name}."),
                    unmet,
                )
            } else {
                unmet.push(format!(
                    "its column {name} has the type {}, not {}",
                    column.of, wanted.of
                ))
            }
        }
    }
}
