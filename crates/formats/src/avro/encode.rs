//! Writes values in Avro's binary encoding.
//!
//! A value is written exactly or refused. Only a fraction is ever rounded, and only to a `float` or a
//! `double`. `branches.rs` says which branch of a union a value takes.
//!
//! A `Given` is a value of serde's data model. Its `Variant` is an enum's variant with content, and its `Symbol`
//! one without. Structs and maps have `members`, and a `Variant` counts as a map with one entry.

use serde_json::{Map, Value};

use super::branches::{Candidate, Choice, is_named};
use super::logical::Logical;
use super::{Avro, Encode, Field, Id, Kind, Type};
use crate::ValueError;
use crate::given::{Given, Member};
use crate::json::words;
use crate::limits::Budget;

impl Avro {
    /// Appends the encoding of a value to `out`. With `is_standard` the value is in Avro's own JSON
    /// encoding: a string is the bytes of a logical type, and an object with the name of a union's
    /// branch is that branch.
    pub fn encode(
        &self,
        value: &Given<'_>,
        is_standard: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), ValueError> {
        if self.is_bare_bytes() {
            let underlying = underlying(&self.types[self.root], value, is_standard)?;
            let bytes = underlying.as_ref().unwrap_or(value).bytes();
            out.extend_from_slice(&bytes.ok_or_else(|| value.mismatch("bytes"))?);
            return Ok(());
        }

        let choice = if is_standard {
            Choice::Standard
        } else {
            Choice::Best
        };
        Encoder::new(self, out, &mut Budget::default(), choice).any(self.root, value)
    }

    /// Encodes a default, which a schema has in Avro's JSON encoding.
    pub fn encode_default(&self, of: Id, value: &Value) -> Result<Vec<u8>, ValueError> {
        let mut out = Vec::new();
        Encoder::new(self, &mut out, &mut Budget::default(), Choice::Default)
            .any(of, &value.clone().into())?;
        Ok(out)
    }

    /// Returns whether a type accepts a value. It does not once the budget is spent.
    pub(super) fn accepts(&self, of: Id, value: &Given<'_>, budget: &mut Budget) -> bool {
        let mut out = Vec::new();
        let mut encoder = Encoder::new(self, &mut out, budget, Choice::Best);
        encoder.is_trial = true;
        encoder.any(of, value).is_ok()
    }
}

struct Encoder<'a> {
    avro: &'a Avro,
    out: &'a mut Vec<u8>,
    budget: &'a mut Budget,
    choice: Choice,
    /// Whether a reader only tries the value. The value and its schema may then be hostile, so all work counts.
    is_trial: bool,
}

impl<'a> Encoder<'a> {
    fn new(avro: &'a Avro, out: &'a mut Vec<u8>, budget: &'a mut Budget, choice: Choice) -> Self {
        Self {
            avro,
            out,
            budget,
            choice,
            is_trial: false,
        }
    }

    /// Writes a value as the type `id`. The budget bounds the steps and the depth.
    fn any(&mut self, id: Id, value: &Given<'_>) -> Result<(), ValueError> {
        let of = &self.avro.types[id];
        if self.is_trial {
            self.budget.scan(scanned(of, value));
        }
        if !self.budget.enter() {
            return Err(ValueError::new(
                "the value is too large or nested too deeply",
            ));
        }

        let result = match (&of.kind, value, value.members()) {
            (Kind::Union(branches), ..) => self.union(branches, value),
            // A variant with the record's name wraps the record, unless a field has that name too.
            (Kind::Record { fields, .. }, Given::Variant(variant), _)
                if is_named(of, &variant.name)
                    && fields.iter().all(|field| field.name != variant.name) =>
            {
                self.any(id, &variant.value)
            }
            // A variant without content stands for the empty record of its name, which takes no bytes.
            (Kind::Record { fields, .. }, Given::Symbol(name), _)
                if fields.is_empty() && is_named(of, name) =>
            {
                Ok(())
            }
            (Kind::Record { fields, .. }, _, Some(given)) => self.record(fields, given),
            (Kind::Map(values), _, Some(entries)) => self.map(*values, entries),
            (Kind::Array(of), Given::List(items), _) => self.array(*of, items),
            (Kind::Array(of), Given::Bytes(bytes), _) => {
                let numbers = bytes.iter().map(|byte| Given::Integer((*byte).into()));
                self.array(*of, &numbers.collect::<Vec<_>>())
            }
            _ => self.leaf(of, value),
        };
        self.budget.leave();
        result
    }

    fn leaf(&mut self, of: &Type, value: &Given<'_>) -> Result<(), ValueError> {
        // In a default, a logical type has the form of its underlying one.
        let underlying = match self.choice {
            Choice::Default => None,
            choice => underlying(of, value, choice == Choice::Standard)?,
        };
        self.scalar(&of.kind, underlying.as_ref().unwrap_or(value))
            .ok_or_else(|| value.mismatch(of.label()))
    }

    /// Writes a value that has no parts; `None` if the type cannot hold it.
    fn scalar(&mut self, kind: &Kind, value: &Given<'_>) -> Option<()> {
        match (kind, value) {
            (Kind::Primitive("null"), Given::Null) => {}
            (Kind::Primitive("boolean"), Given::Boolean(truth)) => self.out.put_boolean(*truth),
            (Kind::Primitive("int"), _) => self.out.put_long(value.integer::<i32>()?.into()),
            (Kind::Primitive("long"), _) => self.out.put_long(value.integer()?),
            (Kind::Primitive("float"), _) => {
                // A number that is too large for a `float` is refused, since it would become infinite.
                let number = fraction(value)
                    .filter(|wide| wide.is_finite() == (*wide as f32).is_finite())?;
                self.keeps_integer(value, (number as f32).into())?;
                self.out.put_float(number as f32);
            }
            (Kind::Primitive("double"), _) => {
                let number = fraction(value)?;
                self.keeps_integer(value, number)?;
                self.out.put_double(number);
            }
            (Kind::Primitive("string"), _) => self.out.put_bytes(value.text()?.as_bytes()),
            (Kind::Primitive("bytes"), _) => self.out.put_bytes(&value.bytes()?),
            (Kind::Fixed(size), _) => {
                let bytes = value.bytes().filter(|bytes| bytes.len() == *size)?;
                self.out.extend_from_slice(&bytes);
            }
            (Kind::Enum { symbols, .. }, _) => {
                let given = value.text()?;
                let index = symbols.iter().position(|symbol| symbol == given)?;
                self.out.put_long(index as i64);
            }
            _ => return None,
        }
        Some(())
    }

    /// `None` if the value is an integer that `number` differs from. An id must not be rounded.
    fn keeps_integer(&self, value: &Given<'_>, number: f64) -> Option<()> {
        if self.choice == Choice::Default || matches!(value, Given::Double(_)) {
            return Some(());
        }
        let integer = value
            .digits()
            .filter(|text| !text.contains(['.', 'e', 'E']));
        integer
            .is_none_or(|text| text == format!("{number:.0}") || text == number.to_string())
            .then_some(())
    }

    fn array(&mut self, of: Id, items: &[Given<'_>]) -> Result<(), ValueError> {
        self.out.begin_items(items.len());
        for (index, item) in items.iter().enumerate() {
            self.any(of, item)
                .map_err(|error| error.within(format_args!("item {index}")))?;
        }
        self.out.end_items();
        Ok(())
    }

    /// Entries have the order of this program's JSON objects, which are sorted unless it turns on
    /// `preserve_order`. The bytes of a key decide its partition, so that order must never change.
    fn map(&mut self, of: Id, entries: &[Member<'_>]) -> Result<(), ValueError> {
        let positions: Map<String, Value> = entries
            .iter()
            .enumerate()
            .map(|(position, entry)| (entry.name.to_string(), position.into()))
            .collect();

        self.out.begin_items(positions.len());
        for position in positions.values().filter_map(Value::as_u64) {
            let Member { name, value } = &entries[position as usize];
            self.out.put_bytes(name.as_bytes());
            self.any(of, value).map_err(|error| error.within(name))?;
        }
        self.out.end_items();
        Ok(())
    }

    /// Writes a record's fields in the schema's order. An unknown field is refused, since dropping it would lose
    /// data to a typing error.
    fn record(&mut self, fields: &[Field], given: &[Member<'_>]) -> Result<(), ValueError> {
        let names = given.iter().map(|member| &*member.name);
        // Members that are exactly the schema's fields, in order, need no search.
        let is_in_order = names.clone().eq(fields.iter().map(|field| &*field.name));
        let is_unknown = |name: &&str| fields.iter().all(|field| field.name != *name);
        if !is_in_order && let Some(unknown) = names.clone().find(is_unknown) {
            return Err(ValueError::new(format!(
                "the schema has no field {unknown}"
            )));
        }

        for (index, field) in fields.iter().enumerate() {
            let name = &field.name;
            let member = if is_in_order {
                given.get(index)
            } else {
                // If a name is given twice, its last value counts.
                given.iter().rfind(|member| member.name == *name)
            };

            let written = match (member, &field.default) {
                (Some(member), _) => self.any(field.of, &member.value),
                (None, Some(default)) => {
                    // A default has its own rules for unions and logical types, so it gets its own encoder.
                    Encoder::new(self.avro, self.out, self.budget, Choice::Default)
                        .any(field.of, &default.clone().into())
                }
                (None, None) => {
                    return Err(ValueError::new(format!(
                        "the field {name} is missing and has no default"
                    )));
                }
            };
            written.map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn union(&mut self, branches: &[Id], value: &Given<'_>) -> Result<(), ValueError> {
        let types = &self.avro.types;
        let start = self.out.len();
        let mut nested_error = None;
        for Candidate { index, value } in self.avro.candidates(branches, value, self.choice) {
            self.out.put_long(index as i64);
            let Err(error) = self.any(branches[index], value) else {
                return Ok(());
            };

            // The branch does not fit, so its bytes are taken back.
            self.out.truncate(start);
            let of = &types[branches[index]];
            if !matches!(of.kind, Kind::Primitive(_)) || Logical::of(of).is_some() {
                nested_error = Some(error);
            }
        }

        let labels: Vec<_> = branches
            .iter()
            .map(|branch| types[*branch].label())
            .collect();
        Err(nested_error.unwrap_or_else(|| value.mismatch(&labels.join(" or "))))
    }
}

/// Returns about how many bytes or names one step of the encoder looks through.
fn scanned(of: &Type, value: &Given<'_>) -> usize {
    let names = match &of.kind {
        Kind::Enum { symbols, .. } => symbols.len(),
        Kind::Union(branches) => branches.len(),
        _ => of.fields().len(),
    };
    match value {
        Given::Members { members, .. } => members.len().saturating_mul(names + 1),
        Given::List(items) => names + items.len(),
        Given::Bytes(bytes) => names + bytes.len(),
        _ => names + value.text().map_or(0, str::len),
    }
}

fn underlying(
    of: &Type,
    value: &Given<'_>,
    is_standard: bool,
) -> Result<Option<Given<'static>>, ValueError> {
    let Some(logical) = Logical::of(of) else {
        return Ok(None);
    };
    if is_standard
        && value.text().is_some()
        && matches!(of.kind, Kind::Primitive("bytes") | Kind::Fixed(_))
    {
        // Digits that were meant as a decimal mostly exceed its precision, which is checked here.
        let bytes = value.bytes().ok_or_else(|| value.mismatch("bytes"))?;
        let bytes = Given::Bytes(bytes.into_owned().into());
        return logical.underlying(&bytes).map(|_| Some(bytes));
    }
    logical.underlying(value)
}

fn fraction(value: &Given<'_>) -> Option<f64> {
    match value {
        Given::Double(number) => Some(*number),
        Given::Integer(number) => Some(*number as f64),
        Given::Digits(digits) => digits.parse().ok(),
        _ => words::number(value.text()?),
    }
}
