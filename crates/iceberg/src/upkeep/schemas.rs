//! Removes the schemas that no snapshot has. Each new column leaves one behind, with all other columns in it.

use std::collections::HashSet;

use klamm_connect_api::Error;

use super::expire::unmoved;
use crate::format::metadata::{Metadata, Requirement, Update};
use crate::format::schema::{Field, Schema};
use crate::records::names::{self, Names};
use crate::table::{Table, set_mapping};

/// The same commit stores the earlier names of columns in the name mapping, since so far these
/// schemas have held them.
/// If another writer comes first, the next round tries again.
pub(super) fn remove_unused(table: &mut Table) -> Result<(), Error> {
    let metadata = &table.metadata;
    let schema_ids = unused(&table.metadata);
    if schema_ids.is_empty() {
        return Ok(());
    }

    let mut requirements = unmoved(metadata);
    requirements.push(Requirement::Schema {
        current_schema_id: metadata.schema().schema_id,
    });
    let updates = [
        set_mapping(metadata.schema(), &Names::of(metadata)?),
        Update::RemoveSchemas { schema_ids },
    ];
    table.update(requirements, &updates).map(drop)
}

fn unused(metadata: &Metadata) -> Vec<i32> {
    let current = metadata.schema();
    let used: HashSet<i32> = metadata
        .snapshots
        .iter()
        .filter_map(|snapshot| snapshot.schema_id)
        .collect();
    let sources: HashSet<i32> = metadata
        .partition_specs
        .iter()
        .flat_map(|spec| &spec.fields)
        .map(|field| field.source_id)
        .collect();

    // An old partition spec needs the type of its column. The name mapping cannot hold a field's name that has a dot
    // or that engines refuse. So the newest schema with such a column stays.
    let mut covered: HashSet<(i32, String)> = HashSet::new();
    let mut covers_more = |schema: &Schema| {
        let is_needed =
            |column: &&Field| sources.contains(&column.id) || names::is_unmappable(column);
        let known = covered.len();
        let needed = schema.all_fields().into_iter().filter(is_needed);
        covered.extend(needed.map(|column| (column.id, names::field_name(column).to_owned())));
        covered.len() > known
    };
    // The current schema always stays, so its columns are covered from the start.
    covers_more(current);

    // A later schema stays too, so that no id is used twice.
    let older = metadata
        .schemas
        .iter()
        .rev()
        .filter(|schema| schema.schema_id < current.schema_id);
    let mut unused = Vec::new();
    for schema in older {
        if !used.contains(&schema.schema_id) && !covers_more(schema) {
            unused.push(schema.schema_id);
        }
    }
    unused
}
