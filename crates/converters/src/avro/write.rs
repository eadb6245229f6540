//! From Connect's values to Avro's binary encoding.
//!
//! The Avro schema need not be the one that was derived from the data: with `use.latest.version` anybody may
//! have written it. So fields are matched by name, and numbers are converted only where that is exact.

use klamm_connect_api::data::{
    DECIMAL, Map, Schema, SchemaAndValue, Struct, Type as ConnectType, Value,
};
use klamm_formats::avro::Encode;
use klamm_formats::avro::{Avro, Field, Id, Kind, Type};

use super::{AvroFormat, ENUM, UNION, anything, is_map_entry, number_property, text_property};
use crate::format::within;
use crate::names::split;
use crate::units;
use crate::values::{self, FIXED_SIZE, chosen_member, field_value, in_java_order, mismatch};

/// Greater than all values of [`Encoder::name_distance`].
const UNNAMED_DISTANCE: u8 = 2;

pub(super) struct Encoder<'a> {
    pub(super) format: &'a AvroFormat,
    pub(super) avro: &'a Avro,
    pub(super) out: &'a mut Vec<u8>,
    /// Whether the schema is a reader's, which may leave out fields and symbols.
    pub(super) is_projection: bool,
}

impl Encoder<'_> {
    pub(super) fn root(&mut self, data: &SchemaAndValue) -> Result<(), String> {
        let root = &self.avro.types[self.avro.root];
        let schema = data.schema.as_ref();
        if self.avro.is_bare_bytes() {
            self.out.extend(bytes(root, schema, &data.value)?);
            Ok(())
        } else if root.name == anything::NAME && schema.is_none() {
            anything::write(&data.value, self.out)
        } else {
            self.any(self.avro.root, schema, &data.value)
        }
    }

    /// Writes a value as the Avro type `id`. `schema` is the value's Connect schema, if it has one.
    fn any(&mut self, id: Id, schema: Option<&Schema>, value: &Value) -> Result<(), String> {
        // Connect has a union as a struct in which at most one field is set. Only that field is written.
        if let Value::Struct(union) = value
            && union.schema().name() == Some(UNION)
        {
            return match chosen_member(union) {
                Some((index, member)) => {
                    self.member(id, &union.schema().fields()[index].schema, member)
                }
                None => self.any(id, None, &Value::Null),
            };
        }

        let of = &self.avro.types[id];
        match (&of.kind, value) {
            (Kind::Union(branches), _) => self.union(branches, schema, value)?,
            (Kind::Primitive("null"), Value::Null) => {}
            (Kind::Primitive("boolean"), Value::Boolean(truth)) => self.out.put_boolean(*truth),
            (Kind::Primitive("int" | "long"), _) => self.out.put_long(integer(of, schema, value)?),
            (Kind::Primitive("float"), _) => self.out.put_float(values::float(value)?),
            (Kind::Primitive("double"), _) => self.out.put_double(values::double(value)?),
            (Kind::Primitive("string"), Value::String(text)) => self.out.put_bytes(text.as_bytes()),
            (Kind::Primitive("string"), Value::Bytes(text)) if str::from_utf8(text).is_ok() => {
                self.out.put_bytes(text)
            }
            (Kind::Primitive("bytes"), _) => self.out.put_bytes(&bytes(of, schema, value)?),
            (Kind::Fixed(size), _) => self.fixed(*size, &bytes(of, schema, value)?, value)?,
            (Kind::Enum { symbols, default }, Value::String(text)) => {
                // An enum's default stands in for an unknown symbol only for a reader. A writer would lose data.
                let find = |text: &String| symbols.iter().position(|symbol| symbol == text);
                let index = match find(text) {
                    None if self.is_projection => default.as_ref().and_then(find),
                    index => index,
                };
                self.out.put_long(
                    index.ok_or_else(|| {
                        format!("the value is not a symbol of the enum {}", of.name)
                    })? as i64,
                );
            }
            (Kind::Array(of), Value::Array(items)) => {
                let schema = schema.and_then(Schema::value_schema);
                self.block(items, |encoder, item| encoder.any(*of, schema, item))?
            }
            (Kind::Array(_) | Kind::Map(_), Value::Map(map)) => self.map(of, schema, map)?,
            (Kind::Record { fields, .. }, Value::Struct(value)) => self.record(fields, value)?,
            // Data without a schema has maps in place of structs.
            (Kind::Record { fields, .. }, Value::Map(map)) => {
                let given = map
                    .iter()
                    .map(|(name, value)| (name.to_string(), None, value));
                self.by_name(fields, given.collect())?
            }
            _ => return Err(mismatch(of.label(), value)),
        }
        Ok(())
    }

    /// The name of a union's record is a part of its value, so another record cannot stand in for it.
    fn member(&mut self, id: Id, schema: &Schema, value: &Value) -> Result<(), String> {
        if let (Value::Struct(_), Some(name)) = (value, schema.name()) {
            let branches = if let Kind::Union(branches) = &self.avro.types[id].kind {
                &branches[..]
            } else {
                &[id]
            };
            if !branches.iter().any(|branch| {
                self.name_distance(&self.avro.types[*branch], schema)
                    .is_some()
            }) {
                return Err(format!(
                    "the registered schema has no record {name} at this position"
                ));
            }
        }
        self.any(id, Some(schema), value)
    }

    /// Returns 0 for the schema's own name, and 1 for its name in another namespace.
    fn name_distance(&self, of: &Type, schema: &Schema) -> Option<u8> {
        let given = schema.name()?;
        let name = self
            .format
            .naming
            .full(given)
            .unwrap_or_else(|_| given.to_owned());

        if of.name == name
            || of.notes.aliases.contains(&name)
            || text_property(of, "connect.name") == Some(given)
        {
            return Some(0);
        }
        (split(&of.name).1 == split(&name).1).then_some(1)
    }

    fn fixed(&mut self, size: usize, bytes: &[u8], value: &Value) -> Result<(), String> {
        match (value, size.checked_sub(bytes.len())) {
            (_, Some(0)) => {}
            // A decimal is padded by extending its sign.
            (Value::Decimal(_), Some(missing @ ..=crate::limits::DECIMAL_BYTES_MAX)) => {
                self.out.extend(std::iter::repeat_n(
                    if bytes[0] >= 0x80 { 0xff } else { 0 },
                    missing,
                ))
            }
            _ => return Err(format!("expected {size} bytes, found {}", bytes.len())),
        }
        self.out.extend(bytes);
        Ok(())
    }

    fn block<T>(
        &mut self,
        items: &[T],
        write: impl Fn(&mut Self, &T) -> Result<(), String>,
    ) -> Result<(), String> {
        self.out.begin_items(items.len());
        for item in items {
            write(self, item)?;
        }
        self.out.end_items();
        Ok(())
    }

    fn map(&mut self, of: &Type, schema: Option<&Schema>, map: &Map) -> Result<(), String> {
        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        self.block(&in_java_order(map), |encoder, (key, value)| match of.kind {
            Kind::Map(of) => {
                encoder.out.put_bytes(
                    key.as_str()
                        .ok_or_else(|| mismatch("a string as key", key))?
                        .as_bytes(),
                );
                encoder.any(of, values, value)
            }
            Kind::Array(entry) if is_map_entry(&encoder.avro.types[entry]) => {
                let fields = encoder.avro.types[entry].fields();
                encoder.any(fields[0].of, keys, key)?;
                encoder.any(fields[1].of, values, value)
            }
            _ => Err("expected an array, found map".to_owned()),
        })
    }

    fn record(&mut self, fields: &[Field], value: &Struct) -> Result<(), String> {
        let own = value.schema().fields();
        let keeps_nulls = self.format.keeps_nulls || self.is_projection;
        if fields.len() == own.len()
            && fields
                .iter()
                .zip(own)
                .all(|(field, own)| field.name == own.name)
        {
            for (index, (field, own)) in fields.iter().zip(own).enumerate() {
                self.any(
                    field.of,
                    Some(&own.schema),
                    field_value(value, index, keeps_nulls),
                )
                .map_err(within(&own.name))?;
            }
            return Ok(());
        }

        let given = own.iter().enumerate().map(|(index, field)| {
            (
                field.name.clone(),
                Some(&field.schema),
                field_value(value, index, keeps_nulls),
            )
        });
        self.by_name(fields, given.collect())
    }

    fn by_name(
        &mut self,
        fields: &[Field],
        mut given: Vec<(String, Option<&Schema>, &Value)>,
    ) -> Result<(), String> {
        // With `scrub.invalid.names`, the schema has the names with their illegal characters replaced.
        if self.format.naming.scrubs {
            for (name, ..) in &mut given {
                *name = self.format.naming.simple(name)?;
            }
        }

        for field in fields {
            let by_alias = || {
                given
                    .iter()
                    .position(|(name, ..)| field.notes.aliases.contains(name))
            };
            let found = given
                .iter()
                .position(|(name, ..)| *name == field.name)
                .or_else(by_alias);
            let written = match (found.map(|index| given.remove(index)), &field.default) {
                (Some((_, schema, value)), _) => self.any(field.of, schema, value),
                (None, Some(default)) => self
                    .avro
                    .encode_default(field.of, default)
                    .map(|encoded| self.out.extend(encoded))
                    .map_err(|error| error.to_string()),
                (None, None) => Err("the field is missing and has no default".to_owned()),
            };
            written.map_err(within(&field.name))?;
        }

        // The values that are left have no field. Only a null, or a reader's schema, may drop them.
        match given
            .iter()
            .find(|(.., value)| !value.is_null() && !self.is_projection)
        {
            Some((name, ..)) => Err(format!(
                "the registered schema has no field {name}, so its value would be lost"
            )),
            None => Ok(()),
        }
    }

    fn union(
        &mut self,
        branches: &[Id],
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<(), String> {
        let types = &self.avro.types;
        let sole = match branches {
            _ if value.is_null() => branches.iter().position(|branch| types[*branch].is_null()),
            [null, _] if types[*null].is_null() => Some(1),
            [_, null] if types[*null].is_null() => Some(0),
            _ => self.own_branch(branches, schema, value),
        };
        if let Some(index) = sole {
            self.out.put_long(index as i64);
            return self.any(branches[index], schema, value);
        }

        // No branch has the value's own type, so the first one that it can be converted to is taken.
        let start = self.out.len();
        // Trying several records could take exponential time, so a nested value needs a branch of its own type.
        let is_simple = value.kind().is_none_or(ConnectType::is_primitive);
        if is_simple {
            for (index, branch) in branches.iter().enumerate() {
                self.out.put_long(index as i64);
                if self.any(*branch, schema, value).is_ok() {
                    return Ok(());
                }
                self.out.truncate(start);
            }
        }

        let labels: Vec<_> = branches
            .iter()
            .map(|branch| types[*branch].label())
            .collect();
        Err(mismatch(&labels.join(" or "), value))
    }

    /// Returns the branch that has the type of the value, by its name if there are several. If no
    /// record has a struct's name, the struct gets the only record that can hold all its fields.
    fn own_branch(&self, branches: &[Id], schema: Option<&Schema>, value: &Value) -> Option<usize> {
        let schema = value.as_struct().map(Struct::schema).or(schema);
        let has =
            |parameter| schema.is_some_and(|schema| schema.parameters().contains_key(parameter));
        let kind = schema.map(Schema::kind).or(value.kind())?;

        // Connect has an enum as a string and a fixed as bytes, each marked by a parameter. A boolean needs no
        // ranking: `union` finds its branch by trying.
        let is_of_kind = |of: &Type| match (&of.kind, kind) {
            (
                Kind::Primitive("int"),
                ConnectType::Int8 | ConnectType::Int16 | ConnectType::Int32,
            )
            | (Kind::Primitive("long"), ConnectType::Int64)
            | (Kind::Primitive("float"), ConnectType::Float32)
            | (Kind::Primitive("double"), ConnectType::Float64)
            | (Kind::Map(_), ConnectType::Map)
            | (Kind::Record { .. }, ConnectType::Struct) => true,
            (Kind::Primitive("string"), ConnectType::String) => !has(ENUM),
            (Kind::Enum { .. }, ConnectType::String) => has(ENUM),
            (Kind::Primitive("bytes"), ConnectType::Bytes) => !has(FIXED_SIZE),
            (Kind::Fixed(_), ConnectType::Bytes) => has(FIXED_SIZE),
            (Kind::Array(items), ConnectType::Map) => is_map_entry(&self.avro.types[*items]),
            (Kind::Array(_), ConnectType::Array) => true,
            _ => false,
        };

        let fields = schema.map_or(&[][..], Schema::fields);
        // A branch ranks by its name first, and then by whether it has exactly the same fields.
        let distance = |of: &Type| {
            let by_name = schema.and_then(|schema| self.name_distance(of, schema));
            let has_same = of
                .fields()
                .iter()
                .map(|field| &field.name)
                .eq(fields.iter().map(|field| &field.name));
            let has = |name: String| {
                of.fields()
                    .iter()
                    .any(|field| field.name == name || field.notes.aliases.contains(&name))
            };
            let has_all = || {
                fields
                    .iter()
                    .all(|field| has(self.format.naming.simple(&field.name).unwrap_or_default()))
            };
            (by_name.is_some() || has_all())
                .then_some((by_name.unwrap_or(UNNAMED_DISTANCE), !has_same))
        };

        let candidates = branches
            .iter()
            .map(|id| &self.avro.types[*id])
            .enumerate()
            .filter(|(_, of)| is_of_kind(of));
        let mut ranked: Vec<_> = candidates
            .filter_map(|(index, of)| Some((distance(of)?, index)))
            .collect();
        ranked.sort_unstable();
        match ranked[..] {
            // Two records fit equally well, and a guess could change the value's meaning.
            [(best, _), (next, _), ..] if best == next && kind == ConnectType::Struct => None,
            _ => ranked.first().map(|(_, index)| *index),
        }
    }
}

fn integer(of: &Type, schema: Option<&Schema>, value: &Value) -> Result<i64, String> {
    let mut number = values::integer(schema, value)?;
    // Debezium's times have no logical type, so only the name tells their unit.
    let by_name = || units::logical_type(text_property(of, "connect.name")?);
    if let Some(name) = schema.and_then(Schema::name)
        && let Some(logical_type) = text_property(of, "logicalType").or_else(by_name)
    {
        number = units::convert(number, name, logical_type)?;
    }

    match of.kind {
        Kind::Primitive("int") if i32::try_from(number).is_err() => {
            Err("the number is too large for int".to_owned())
        }
        _ => Ok(number),
    }
}

fn bytes(of: &Type, schema: Option<&Schema>, value: &Value) -> Result<Vec<u8>, String> {
    let is_decimal = text_property(of, "logicalType") == Some("decimal");
    match value {
        Value::Decimal(number) if is_decimal => {
            // Avro's default scale is 0. `rescaled` fails rather than round, and a scale beyond 32 bits is left for
            // it to refuse.
            let scale = number_property(of, "scale")
                .unwrap_or(0)
                .try_into()
                .unwrap_or(i32::MAX);

            let number = values::rescaled(number, scale)?;
            let precision = number_property(of, "precision");
            match precision.filter(|precision| values::digits(&number) as i64 > *precision) {
                Some(precision) => Err(format!(
                    "a decimal has more than the {precision} digits of its schema"
                )),
                None => Ok(number.to_bytes()),
            }
        }
        // Old versions of Confluent's converter marked a decimal only with Connect's attributes.
        Value::Decimal(number) if text_property(of, "connect.name") == Some(DECIMAL) => {
            let scale = of
                .notes
                .properties
                .get("connect.parameters")
                .and_then(|parameters| parameters["scale"].as_str()?.parse().ok());
            Ok(values::rescaled(
                number,
                scale.or(schema.and_then(Schema::scale)).unwrap_or(0),
            )?
            .to_bytes())
        }
        _ if is_decimal => Err(mismatch("decimal", value)),
        _ => value
            .as_bytes()
            .map(<[u8]>::to_vec)
            .ok_or_else(|| mismatch("bytes", value)),
    }
}
