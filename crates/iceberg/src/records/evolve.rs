//! Changes a table's schema so that it takes new records, in the ways that keep all of its rows.
//!
//! Columns are added as optional ones, and widened. A column that records no longer have stays, and becomes optional.
//! Only fields with ids rename and drop columns (`following.rs`).
//!
//! A shape is a table's schema with the earlier names of its columns. The rescue column takes the values that fit no
//! other column, as JSON.

use klamm_columns::change::Typed;
use klamm_columns::copy::Definition;
use klamm_columns::plan::{self, Fields, Retyping};
use klamm_connect_api::Error;
use klamm_connect_api::data::Value;

use super::infer::{self, Trust};
use super::input::Input;
use super::names::{ColumnMatch, Names, ROOT, field_name};
use super::shape::Shape;
use crate::format::schema::{Field, Primitive, Type};
use crate::limits::{FIELDS_MAX, PRECISION_MAX};

/// The columns that records need.
#[derive(Clone, Default)]
pub(crate) struct NeededColumns {
    /// From the setting `columns`. Their types override those that were found.
    pub(crate) declared: Vec<Field>,
    pub(crate) found: Vec<Field>,
    /// Only a schema tells that a column is wider than before, or gone.
    pub(crate) is_from_schema: bool,
    /// Whether the record has a value that only the rescue column can take.
    pub(crate) needs_rescue: bool,
    /// Whether the record is a change event, which a new table remembers.
    pub(crate) is_event: bool,
    /// The fields with their ids, if the table is to follow those.
    pub(crate) fields: Option<Fields>,
}

impl NeededColumns {
    /// Returns the columns of a copy's table.
    pub(crate) fn of_definition(definition: Definition<'_>) -> Result<Self, Error> {
        let columns = |schema| {
            let null = Typed {
                schema: Some(schema),
                value: &Value::Null,
            };
            infer::columns(Input::Typed(null), "", Trust::Schema)
        };
        let mut found = columns(definition.key)?;
        super::require_key(&mut found)?;
        unite(&mut found, columns(definition.row)?);
        Ok(Self {
            found,
            is_from_schema: true,
            is_event: true,
            fields: Some(Fields::of_definition(definition)),
            ..Self::default()
        })
    }

    /// Returns the shape with exactly the wanted columns. One that cannot take its new type gives way to an empty one.
    pub(crate) fn replacing(&self, shape: &Shape) -> Result<Shape, Error> {
        let mut kept = shape.clone();
        self.follow(&mut kept);
        kept.schema
            .fields
            .retain(|column| self.found.iter().any(|field| takes(column, field)));
        self.applied_to(&kept)
    }

    /// Renames and drops columns by the fields' ids, and notes which id each column stands for.
    fn follow(&self, shape: &mut Shape) {
        if let Some(fields) = &self.fields {
            shape.follow(fields);
        }
    }

    /// Returns the shape with the wanted columns.
    pub(crate) fn applied_to(&self, shape: &Shape) -> Result<Shape, Error> {
        let mut changed = shape.clone();
        self.follow(&mut changed);
        let is_new = shape.schema.fields.is_empty();
        let Shape {
            schema,
            names,
            last_id,
            ..
        } = &mut changed;

        let declared = |name: &str| self.declared.iter().find(|column| column.name == name);
        // A field with the name of the rescue column must not decide that column's type.
        let rescue = shape.declared.rescue.as_deref();
        let found = self
            .found
            .iter()
            .filter(|field| Some(&*field.name) != rescue);

        // A new table has its columns in the record's order, with the declared types where there are any.
        let in_order = found.clone().map(|found| match declared(&found.name) {
            Some(declared) => Field {
                of: declared.of.clone(),
                ..found.clone()
            },
            None => found.clone(),
        });
        if is_new {
            schema.fields = in_order.collect();
        }
        let widens = true;
        extend(names, ROOT, &mut schema.fields, &self.declared, widens);

        // A declared primitive keeps its type, but a declared nested column may still gain fields.
        let further = found.filter(|field| {
            declared(&field.name).is_none_or(|column| !column.of.parts().is_empty())
        });
        let mut further: Vec<Field> = further.cloned().collect();
        if let Some(name) = rescue
            && self.needs_rescue
        {
            further.push(Field::optional(name, Primitive::String));
        }
        extend(
            names,
            ROOT,
            &mut schema.fields,
            &further,
            self.is_from_schema,
        );

        if self.is_from_schema {
            relax(
                names,
                ROOT,
                &mut schema.fields,
                &self.found,
                &schema.identifier_field_ids,
            );
        }

        // New columns whose names an engine would refuse are renamed while their id 0 still tells them apart.
        names.make_acceptable(&mut schema.fields);
        settle(names, ROOT, &mut schema.fields, last_id);
        if is_new {
            // Only the columns of an upsert's key are required.
            schema.identifier_field_ids = schema
                .fields
                .iter()
                .filter(|field| field.required)
                .map(|field| field.id)
                .collect();
        }
        // The new columns have their ids by now, so they can be tied to the source's fields and to the settings.
        self.follow(&mut changed);
        changed.find_declared();

        match changed.schema.all_fields().len() {
            0 => Err(Error::data(
                "the record has no field with a value, so no table can be created for it",
            )),
            // A table that is above the limit already must not grow. With nothing found, the one new column is the
            // rescue column, which may exceed the limit because it takes the fields that get no column.
            count
                if count > FIELDS_MAX.max(shape.schema.all_fields().len())
                    && !self.found.is_empty() =>
            {
                Err(Error::data(format!(
                    "the table would have more than {FIELDS_MAX} fields; declare objects with changing names as maps in `columns`"
                )))
            }
            _ => Ok(changed),
        }
    }
}

/// Whether a column is that of a field, and holds its values as it is or after a promotion.
fn takes(column: &Field, field: &Field) -> bool {
    let has_type = match (&column.of, &field.of) {
        (Type::Primitive(of), Type::Primitive(wanted)) => {
            let kinds = infer::kind(*of).zip(infer::kind(*wanted));
            match kinds.map(|(column, field)| plan::retyping(column, field)) {
                Some(Retyping::None) => true,
                Some(Retyping::Widen) => is_promotion(*of, *wanted),
                Some(Retyping::Convert) | None => of == wanted,
            }
        }
        (of, wanted) => {
            let mut pairs = of.parts().iter().zip(wanted.parts());
            std::mem::discriminant(of) == std::mem::discriminant(wanted)
                && of.parts().len() == wanted.parts().len()
                && pairs.all(|(part, wanted)| takes(part, wanted))
        }
    };
    has_type && field_name(column) == field.name
}

/// Adds the wanted fields that have no column yet, as optional ones. With `widens` it also widens
/// existing columns.
fn extend(names: &mut Names, parent: i32, fields: &mut Vec<Field>, wanted: &[Field], widens: bool) {
    for field in wanted {
        join_aliases(names, parent, fields, field, wanted);
        match names.find(parent, fields, &field.name, 0) {
            ColumnMatch::Column(at) => extend_type(names, &mut fields[at], &field.of, widens),
            ColumnMatch::Dropped => {}
            ColumnMatch::Unknown => fields.push(Field {
                required: false,
                ..field.clone()
            }),
        }
    }
}

/// Maps all names of a field that the records' schema has renamed to the column of one of those
/// names, even if that column is dropped.
fn join_aliases(
    names: &mut Names,
    parent: i32,
    columns: &[Field],
    field: &Field,
    siblings: &[Field],
) {
    let aliases = field
        .aliases
        .iter()
        .filter(|alias| siblings.iter().all(|other| other.name != **alias));
    let all = std::iter::once(&field.name).chain(aliases);
    let id = all
        .clone()
        .find_map(|name| match names.find(parent, columns, name, 0) {
            ColumnMatch::Column(at) => Some(columns[at].id),
            ColumnMatch::Dropped => names.other(parent, name),
            ColumnMatch::Unknown => None,
        });

    // A new column gets its aliases with its id.
    if let Some(id) = id
        && id != 0
        && !field.aliases.is_empty()
    {
        for name in all {
            names.add(parent, columns, name, id);
        }
    }
}

/// Types that do not go together stay as they are. Each value then fits its column or is refused.
fn extend_type(names: &mut Names, column: &mut Field, wanted: &Type, widens: bool) {
    match (&mut column.of, wanted) {
        (Type::Primitive(of), Type::Primitive(wanted)) if widens && is_promotion(*of, *wanted) => {
            *of = *wanted
        }
        (Type::Struct(fields), Type::Struct(wanted)) => {
            extend(names, column.id, fields, wanted, widens)
        }
        (Type::List(element), Type::List(wanted)) => {
            extend_type(names, element, &wanted.of, widens)
        }
        (Type::Map(pair), Type::Map(wanted)) => {
            extend_type(names, &mut pair[1], &wanted[1].of, widens)
        }
        _ => {}
    }
}

/// Whether Iceberg allows a column to change from the one type to the other.
pub(crate) fn is_promotion(from: Primitive, to: Primitive) -> bool {
    use Primitive::{Decimal, Double, Float, Int, Long};
    match (from, to) {
        (
            Decimal { precision, scale },
            Decimal {
                precision: more,
                scale: same,
            },
        ) => more > precision && scale == same,
        pair => matches!(pair, (Int, Long) | (Float, Double)),
    }
}

/// Makes the columns optional that the records' schema no longer has, except the identifier fields.
fn relax(names: &Names, parent: i32, fields: &mut [Field], wanted: &[Field], identifiers: &[i32]) {
    for field in fields {
        match wanted
            .iter()
            .find(|wanted_field| names.is_for(parent, field, &wanted_field.name))
        {
            Some(wanted)
                if std::mem::discriminant(&wanted.of) == std::mem::discriminant(&field.of) =>
            {
                relax(
                    names,
                    field.id,
                    field.of.parts_mut(),
                    wanted.of.parts(),
                    identifiers,
                );
            }
            None if !identifiers.contains(&field.id) => field.required = false,
            _ => {}
        }
    }
}

/// Gives new fields their ids and aliases, and a type to those whose type is not known.
fn settle(names: &mut Names, parent: i32, fields: &mut [Field], last_id: &mut i32) {
    for field in fields.iter_mut().filter(|field| field.id == 0) {
        *last_id += 1;
        field.id = *last_id;
    }

    // Older records, with the earlier name, may still come from another partition.
    for at in 0..fields.len() {
        for alias in std::mem::take(&mut fields[at].aliases) {
            names.add(parent, fields, &alias, fields[at].id);
        }
    }

    for field in fields {
        let text = || Type::from(Primitive::String);
        match &mut field.of {
            Type::Struct(parts) if parts.is_empty() => field.of = Type::map(text(), text()),
            Type::List(element) if is_unknown(&element.of) => element.of = text(),
            _ => {}
        }
        settle(names, field.id, field.of.parts_mut(), last_id);
    }
}

/// A struct without fields stands for a type that is not known yet, such as that of an empty array's items.
fn is_unknown(of: &Type) -> bool {
    matches!(of, Type::Struct(parts) if parts.is_empty())
}

/// Adds the fields of further values to those of earlier ones, before any of them is a column.
pub(crate) fn unite(fields: &mut Vec<Field>, further: Vec<Field>) {
    for other in further {
        match fields.iter_mut().find(|field| field.name == other.name) {
            Some(field) => unite_types(&mut field.of, other.of),
            None => fields.push(other),
        }
    }
}

/// Widens `of` for the values of `other`. If the two do not go together, the earlier type stays.
fn unite_types(of: &mut Type, other: Type) {
    use Primitive::{Decimal, Double, Int, Long};
    match (of, other) {
        (of, other) if is_unknown(of) => *of = other,
        (Type::Struct(fields), Type::Struct(further)) => unite(fields, further),
        (Type::List(element), Type::List(other)) => unite_types(&mut element.of, other.of),
        (Type::Primitive(of), Type::Primitive(other)) => match (*of, other) {
            // JSON writes the same field as 10 and as 10.5. A number of JSON that fits neither a long nor a double is
            // inferred as a decimal with `PRECISION_MAX`.
            (Int | Long, Double)
            | (
                Long | Double,
                Decimal {
                    precision: PRECISION_MAX,
                    ..
                },
            ) => *of = other,
            (
                Decimal {
                    precision: PRECISION_MAX,
                    scale,
                },
                Decimal {
                    precision: PRECISION_MAX,
                    scale: more,
                },
            ) if more > scale => *of = other,
            _ if is_promotion(*of, other) => *of = other,
            _ => {}
        },
        _ => {}
    }
}
