//! Writes structs, lists and maps as the cells of a row.
//!
//! A value that fits no column may be rescued: it is kept as JSON in the table's rescue column, which no field may
//! write directly. A field is unchanged if it has Debezium's placeholder, and later gets the value of its key's
//! previous row.

use klamm_formats::json::{Kind, Node};

use super::input::{Input, Scalar};
use super::misfit::Misfit;
use super::names::{ColumnMatch, field_name};
use super::scalar;
use super::shape::Shape;
use crate::format::row::{self, Cell, Fields};
use crate::format::schema::{Field, Primitive, Type};

pub(super) struct StructWriter<'w> {
    shape: &'w Shape,
    /// The id of the struct.
    parent: i32,
    fields: &'w [Field],
    out: &'w mut Vec<u8>,
    start: usize,
    /// Most records have their fields in the order of the columns, so the search for a name begins here.
    next: usize,
    /// One bit for each of the first 128 fields that was written.
    written_bits: u128,
    /// The index after the last field that was written.
    written_end: usize,
    allows_unchanged: bool,
    has_unchanged: bool,
    /// The members of a JSON object with the values that fit no column. `None` if such a value is an error.
    rescued: Option<String>,
}

impl<'w> StructWriter<'w> {
    pub(super) fn new(
        shape: &'w Shape,
        parent: i32,
        fields: &'w [Field],
        out: &'w mut Vec<u8>,
    ) -> Self {
        Self {
            shape,
            parent,
            fields,
            start: out.len(),
            out,
            next: 0,
            written_bits: 0,
            written_end: 0,
            allows_unchanged: false,
            has_unchanged: false,
            rescued: None,
        }
    }

    pub(super) fn allow_unchanged(&mut self) {
        self.allows_unchanged = true;
    }

    pub(super) fn allow_rescue(&mut self) {
        self.rescued = Some(String::new());
    }

    /// Writes the fields of a value, or else the value under `name`.
    pub(super) fn put_all(&mut self, input: Input<'_>, name: &str) -> Result<(), Misfit> {
        match self.put_members(input) {
            Some(written) => written,
            None => self.put(name, input),
        }
    }

    fn put_members(&mut self, input: Input<'_>) -> Option<Result<(), Misfit>> {
        match input {
            Input::Json(node) if node.kind() == Kind::Object => Some(self.put_object(node)),
            _ => input.members(|name, value| match name.scalar() {
                Scalar::Text(name) => self.put(name, value),
                _ => Err(Misfit::new(
                    "a map whose keys are not strings cannot be a struct",
                )),
            }),
        }
    }

    fn put_object(&mut self, object: Node<'_>) -> Result<(), Misfit> {
        let mut members = object.children();
        while let Some((name, value)) = members.next_member() {
            if self.put_expected(name.text(), value).is_none() {
                self.put(name.text(), Input::Json(value))?;
            }
        }
        Ok(())
    }

    /// A shortcut of [`Self::put`] for the usual member of JSON: a plain value of the next column, which has none
    /// yet. `None` if the member is any other, and then nothing is written.
    #[inline(always)]
    fn put_expected(&mut self, name: &str, value: Node<'_>) -> Option<()> {
        let at = self.next;
        let field = self
            .fields
            .get(at)
            .filter(|field| field_name(field) == name)?;
        if at < self.written_end || Some(field.id) == self.shape.rescue_id {
            return None;
        }
        let Type::Primitive(of) = field.of else {
            return None;
        };

        let cell = match (of, value.kind()) {
            (Primitive::String, Kind::String) if !self.is_unchanged(Input::Json(value)) => {
                Cell::Bytes(value.text().as_bytes())
            }
            (Primitive::Long, Kind::Number) => Cell::Long(value.text().parse().ok()?),
            (Primitive::Double, Kind::Number) => {
                Cell::Double(scalar::double(Scalar::Digits(value.text()))?)
            }
            (Primitive::Boolean, kind @ (Kind::True | Kind::False)) => {
                Cell::Boolean(kind == Kind::True)
            }
            _ => return None,
        };

        row::begin_field(field.id, self.out);
        cell.write(self.out);
        self.note_written(at);
        Some(())
    }

    #[inline]
    fn is_unchanged(&self, input: Input<'_>) -> bool {
        self.allows_unchanged && input.is_unchanged()
    }

    #[inline]
    fn note_written(&mut self, at: usize) {
        self.next = at + 1;
        self.written_bits |= bit_of(at);
        self.written_end = self.written_end.max(at + 1);
    }

    pub(super) fn put(&mut self, name: &str, input: Input<'_>) -> Result<(), Misfit> {
        if input.is_null() {
            return Ok(());
        }

        let before = self.out.len();
        match (self.put_in_column(name, input), &mut self.rescued) {
            (Ok(None), _) => {}
            (Ok(Some(inner)), rescued) => {
                begin_member(rescued.get_or_insert_default(), name).push_str(&inner)
            }
            (Err(_), Some(rescued)) => {
                self.out.truncate(before);
                input.write_json(begin_member(rescued, name));
            }
            (Err(error), None) => return Err(error),
        }
        Ok(())
    }

    /// Writes a field into its column. If the field is a struct, it returns its rescued members as JSON. A field may
    /// come twice with the same value, as from a record's key and its value.
    #[inline]
    fn put_in_column(&mut self, name: &str, input: Input<'_>) -> Result<Option<String>, Misfit> {
        let at = match self
            .shape
            .names
            .find(self.parent, self.fields, name, self.next)
        {
            ColumnMatch::Column(at) => at,
            // The table has dropped this field's column, so the field is left out.
            ColumnMatch::Dropped => return Ok(None),
            ColumnMatch::Unknown => {
                return Err(Misfit::new("the table has no such column").in_field(name));
            }
        };

        let field = &self.fields[at];
        let before = self.out.len();
        let mut rescued = None;
        if Some(field.id) == self.shape.rescue_id {
            return Err(Misfit::new(
                "the field's name is reserved for the column in rescue.column",
            )
            .in_field(name));
        }

        row::begin_field(field.id, self.out);
        let in_field = |misfit: Misfit| misfit.in_field(name);
        if self.is_unchanged(input) {
            self.has_unchanged = true;
            Cell::Unchanged.write(self.out);
        } else if self.rescued.is_some() && matches!(field.of, Type::Struct(_)) {
            rescued = write_struct(self.shape, field, input, true, self.out).map_err(in_field)?;
        } else {
            write(self.shape, field, input, self.out).map_err(in_field)?;
        }

        // Only a field that may have been written before costs a search. One beyond the first 128
        // has no bit to say so.
        let bit = bit_of(at);
        if at < self.written_end && (bit == 0 || self.written_bits & bit != 0) {
            let [earlier, again] = [self.start..before, before..self.out.len()]
                .map(|range| Fields(&self.out[range]).get(field.id));
            match earlier {
                // The row did not have the field yet.
                Cell::Null => {}
                _ if earlier == again || again == Cell::Unchanged => self.out.truncate(before),
                _ => {
                    return Err(
                        Misfit::new("the record has two different values for this column")
                            .in_field(name),
                    );
                }
            }
        }

        self.note_written(at);
        Ok(rescued)
    }

    fn take_rescued(&mut self) -> Option<String> {
        self.rescued
            .take()
            .filter(|members| !members.is_empty())
            .map(|members| format!("{{{members}}}"))
    }

    /// Writes a row's rescue column.
    pub(super) fn put_rescued(&mut self) -> Result<(), Misfit> {
        let rescued = self.take_rescued();
        let column = self
            .fields
            .iter()
            .find(|field| Some(field.id) == self.shape.rescue_id);
        match (
            column.filter(|field| field.of == Primitive::String.into()),
            rescued,
        ) {
            (Some(column), Some(json)) => {
                Cell::Bytes(json.as_bytes()).write_field(column.id, self.out)
            }
            (None, Some(_)) => {
                return Err(Misfit::new(
                    "the table has no string column for rescue.column, which stores values that do not fit their own \
                     column",
                ));
            }
            // The value that the event leaves out may be one that was rescued.
            (Some(column), None) if self.has_unchanged => {
                Cell::Unchanged.write_field(column.id, self.out)
            }
            (_, None) => {}
        }
        Ok(())
    }

    pub(super) fn has_exactly(&self, ids: &[i32]) -> bool {
        let written = Fields(&self.out[self.start..]);
        written.count() == ids.len() && { written }.all(|(id, _)| ids.contains(&id))
    }

    /// Fails if a required field is missing. Returns whether a field is unchanged.
    pub(super) fn finish(self) -> Result<bool, Misfit> {
        let is_missing = |(at, field): &(usize, &Field)| {
            let is_written = self
                .written_bits
                .checked_shr(*at as u32)
                .is_some_and(|bits| bits & 1 == 1);
            field.required
                && !is_written
                && Fields(&self.out[self.start..]).get(field.id) == Cell::Null
        };

        match self.fields.iter().enumerate().find(is_missing) {
            Some((_, field)) => {
                Err(Misfit::new("the value is null, but its column is required")
                    .in_field(&field.name))
            }
            None => Ok(self.has_unchanged),
        }
    }
}

/// Returns a field's bit among the written ones; 0 if it has none.
#[inline]
fn bit_of(at: usize) -> u128 {
    1_u128.checked_shl(at as u32).unwrap_or(0)
}

/// Adds a member's name to the members of a JSON object.
fn begin_member<'m>(members: &'m mut String, name: &str) -> &'m mut String {
    members.push_str(if members.is_empty() { "" } else { "," });
    Input::Plain(Scalar::Text(name)).write_json(members);
    members.push(':');
    members
}

/// Returns the fields that were rescued, as JSON.
fn write_struct(
    shape: &Shape,
    column: &Field,
    input: Input<'_>,
    allows_rescue: bool,
    out: &mut Vec<u8>,
) -> Result<Option<String>, Misfit> {
    let mut rescued = None;
    row::write_nested(row::STRUCT, out, |out| {
        let mut writer = StructWriter::new(shape, column.id, column.of.parts(), out);
        writer.rescued = allows_rescue.then(String::new);
        writer
            .put_members(input)
            .ok_or_else(|| Misfit::of_type(&column.of))??;
        rescued = writer.take_rescued();
        writer.finish().map(drop)
    })?;
    Ok(rescued)
}

#[inline]
fn write(shape: &Shape, column: &Field, input: Input<'_>, out: &mut Vec<u8>) -> Result<(), Misfit> {
    let unfit = || Misfit::of_type(&column.of);
    match &column.of {
        Type::Primitive(of) => match scalar::write(*of, input, out) {
            // A column from the setting `columns` also converts values, such as a number to its text.
            None if shape.declared_ids.contains(&column.id) => {
                scalar::write_declared(*of, input, out)
            }
            written => written,
        }
        .ok_or_else(unfit),
        Type::Struct(_) => write_struct(shape, column, input, false, out).map(drop),
        Type::List(element) => row::write_nested(row::LIST, out, |out| {
            input
                .items(|item| write_part(shape, element, item, out))
                .ok_or_else(unfit)?
        }),
        Type::Map(pair) => row::write_nested(row::LIST, out, |out| {
            let start = out.len();
            // A map is a list of keys and values in turn, and `pair` has the types of the two.
            let put = |key, value| {
                write_part(shape, &pair[0], key, out)
                    .and_then(|()| write_part(shape, &pair[1], value, out))
            };
            input.members(put).ok_or_else(unfit)??;

            // JSON may repeat a name, and readers refuse a whole file for such a map.
            if matches!(input, Input::Json(_)) {
                let mut keys: Vec<_> = row::Cells(&out[start..]).step_by(2).collect();
                keys.sort_unstable_by(|a, b| a.order(*b));
                if keys.windows(2).any(|two| two[0] == two[1]) {
                    return Err(Misfit::new("the map has a duplicate key"));
                }
            }
            Ok(())
        }),
    }
}

fn write_part(
    shape: &Shape,
    part: &Field,
    input: Input<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Misfit> {
    if !input.is_null() {
        return write(shape, part, input, out);
    }
    if part.required {
        return Err(Misfit::new(format!("a required {} is null", part.name)));
    }
    Cell::Null.write(out);
    Ok(())
}
