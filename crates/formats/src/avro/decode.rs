//! Reads Avro's binary encoding into nodes that borrow from it, and resolves them against a reader's
//! schema on the way. A node knows its type and its union, so nothing of its meaning is lost.
//!
//! A `TypeInSchema` is a schema with the id of one of its types. Its `of` returns that type, and `to` goes to
//! another type of the same schema. The `budget` bounds the steps and the depth of a read, and the `allowance` its
//! memory. A step that returns `None` ends the read, and `whole` finds the reason.

use std::borrow::Cow;

use super::binary::{take_bytes, take_item_count};
use super::logical::Logical;
use super::resolution::{ResolvedType, TypeInSchema, field_index};
use super::{Avro, Field, Id, Kind, Type, take_long};
use crate::ValueError;
use crate::footprint::{Allowance, VALUE_BYTES};
use crate::given::Given;
use crate::limits::Budget;

/// A decoded value.
pub(super) struct Node<'a> {
    /// The type that the schema declares here, which may be a union. The schema is the reader's, or
    /// the writer's if the types do not resolve.
    pub declared: TypeInSchema<'a>,
    /// The value's own type, one of the branches of `declared`.
    pub id: Id,
    pub origin: Origin,
    /// As it was written. A promoted number is converted only when it is used.
    pub content: Content<'a>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    Plain,
    /// It was written as another primitive type.
    Promoted,
    /// It is a record that the reader does not know, in a place where records differ by their names.
    Foreign,
}

pub(super) enum Content<'a> {
    Null,
    Boolean(bool),
    Long(i64),
    Float(f32),
    Double(f64),
    /// A `string`, or an enum's symbol.
    Text(&'a str),
    Bytes(Cow<'a, [u8]>),
    Items(Vec<Node<'a>>),
    /// A record's fields, or a map's entries.
    Entries(Vec<Entry<'a>>),
}

pub(super) struct Entry<'a> {
    /// The reader's name; `None` for a field that only the writer has.
    pub name: Option<&'a str>,
    /// The writer's name; `None` for a default.
    pub written_name: Option<&'a str>,
    pub node: Node<'a>,
}

impl<'a> Node<'a> {
    pub(super) fn of(&self) -> &'a Type {
        self.declared.to(self.id).of()
    }
}

pub(super) struct Decoder<'a, 'l> {
    rest: &'a [u8],
    /// Whether it is for Avro's own JSON, which refuses an `int` or `boolean` out of range.
    is_strict: bool,
    budget: Budget,
    allowance: &'l mut Allowance,
    /// Why the reader's type cannot hold a value that is sound in itself.
    refusal: Option<ValueError>,
}

impl<'a, 'l> Decoder<'a, 'l> {
    pub(super) fn new(input: &'a [u8], is_strict: bool, allowance: &'l mut Allowance) -> Self {
        Self {
            rest: input,
            is_strict,
            budget: Budget::default(),
            allowance,
            refusal: None,
        }
    }

    /// Reads all of the input as one value.
    pub(super) fn whole(
        mut self,
        writer: &'a Avro,
        reader: Option<&'a Avro>,
    ) -> Result<Node<'a>, ValueError> {
        let size = self.rest.len();
        let root = |avro| TypeInSchema {
            avro,
            id: avro.root,
        };
        let node = self.any(root(writer), reader.map(root), writer.is_bare_bytes());

        self.allowance.check().map_err(ValueError::new)?;
        match (node, self.refusal) {
            (Some(node), _) if self.rest.is_empty() => Ok(node),
            (_, Some(refusal)) => Err(refusal),
            _ if self.budget.is_spent() => Err(ValueError::new(
                "the value is too large or nested too deeply",
            )),
            _ => Err(ValueError::new(format!(
                "the data does not match its schema at byte {}",
                size - self.rest.len()
            ))),
        }
    }

    /// Reads a value of the type `writer`, and gives it the type `reader` if the two resolve. Otherwise it keeps
    /// the writer's type, which is no error. With `is_bare`, the value is bytes without a length.
    fn any(
        &mut self,
        writer: TypeInSchema<'a>,
        reader: Option<TypeInSchema<'a>>,
        is_bare: bool,
    ) -> Option<Node<'a>> {
        self.enter()?;
        let written = match &writer.of().kind {
            Kind::Union(branches) => {
                let branch = *branches.get(self.count()?)?;
                // Resolving a branch and turning it into JSON each search all branches, so the budget is charged
                // for them. The strict form needs neither search.
                self.budget
                    .scan(if self.is_strict { 0 } else { branches.len() });
                self.enter()?;
                writer.to(branch)
            }
            _ => writer,
        };

        let resolved = reader.map_or(ResolvedType::Unresolved, |reader| {
            reader.resolve(writer, written.of())
        });
        let read = match resolved {
            ResolvedType::As(id) => reader.map(|reader| reader.to(id)),
            _ => None,
        };
        let content = if is_bare {
            self.bytes(self.rest.len())?
        } else {
            self.content(written, read)?
        };

        let mut node = Node {
            declared: writer,
            id: written.id,
            origin: Origin::Plain,
            content,
        };
        match (resolved, reader) {
            (ResolvedType::As(id), Some(reader)) => self.adopt(&mut node, reader, id)?,
            (ResolvedType::Foreign, _) => node.origin = Origin::Foreign,
            _ => {}
        }

        // A union has entered a second level for its branch.
        if written.id != writer.id {
            self.budget.leave();
        }
        self.budget.leave();
        Some(node)
    }

    /// Reads the bytes of the type `written`. `read` is the reader's type for it, against which nested values are
    /// resolved.
    fn content(
        &mut self,
        written: TypeInSchema<'a>,
        read: Option<TypeInSchema<'a>>,
    ) -> Option<Content<'a>> {
        let inner = read.and_then(|read| match read.of().kind {
            Kind::Array(id) | Kind::Map(id) => Some(read.to(id)),
            _ => None,
        });

        Some(match &written.of().kind {
            Kind::Primitive("boolean") => match self.array()? {
                [2..=u8::MAX] if self.is_strict => return None,
                [byte] => Content::Boolean(byte != 0),
            },
            Kind::Primitive("int") if self.is_strict => {
                Content::Long(i32::try_from(take_long(&mut self.rest)?).ok()?.into())
            }
            Kind::Primitive("int" | "long") => Content::Long(take_long(&mut self.rest)?),
            Kind::Primitive("float") => Content::Float(f32::from_le_bytes(self.array()?)),
            Kind::Primitive("double") => Content::Double(f64::from_le_bytes(self.array()?)),
            Kind::Primitive("string") => Content::Text(self.text()?),
            Kind::Primitive("bytes") => self.count().and_then(|size| self.bytes(size))?,
            // Only `null` gets here: `any` has chosen a union's branch, and a parsed schema has no undefined type.
            Kind::Primitive(_) | Kind::Undefined | Kind::Union(_) => Content::Null,
            Kind::Fixed(size) => self.bytes(*size)?,
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get(self.count()?)?;
                Content::Text(self.counted(symbol)?)
            }
            Kind::Array(items) => Content::Items(self.blocks(|decoder| {
                decoder.any(written.to(*items), inner, /* is_bare */ false)
            })?),
            Kind::Map(values) => Content::Entries(self.blocks(|decoder| {
                let key = Some(decoder.text()?);
                Some(Entry {
                    name: key,
                    written_name: key,
                    node: decoder.any(written.to(*values), inner, /* is_bare */ false)?,
                })
            })?),
            Kind::Record { .. } => {
                Content::Entries(self.record(written, read.unwrap_or(written), read.is_some())?)
            }
        })
    }

    /// Returns the reader's fields in their order, and then those that only the writer has. A field with neither a
    /// value nor a default is left out. Without `is_resolved` the record has no reader's type, and `read` is
    /// `written`.
    fn record(
        &mut self,
        written: TypeInSchema<'a>,
        read: TypeInSchema<'a>,
        is_resolved: bool,
    ) -> Option<Vec<Entry<'a>>> {
        let written_fields = written.of().fields();
        let read_fields = read.of().fields();
        let mut entries: Vec<Option<Entry<'a>>> = read_fields.iter().map(|_| None).collect();

        for (index, field) in written_fields.iter().enumerate() {
            // The reader's field is found by name or by alias. If two written fields match it, the first one wins.
            let target = field_index(read_fields, written_fields, index)
                .filter(|target| entries[*target].is_none());
            let own = target.map(|target| &read_fields[target]);
            let reader = if is_resolved {
                own.map(|own| read.to(own.of))
            } else {
                None
            };
            let entry = Some(Entry {
                name: own.map(|own| own.name.as_str()),
                written_name: Some(self.counted(&field.name)?),
                node: self.any(written.to(field.of), reader, /* is_bare */ false)?,
            });
            match target {
                Some(target) => entries[target] = entry,
                None => entries.push(entry),
            }
        }

        for (entry, field) in entries.iter_mut().zip(read_fields) {
            if entry.is_none()
                && let Some(default) = encoded_default(read.avro, field)
            {
                // The default is decoded like any value, with its encoding in place of the input for a moment.
                let rest = std::mem::replace(&mut self.rest, default);
                let node = self.any(
                    read.to(field.of),
                    /* reader */ None,
                    /* is_bare */ false,
                );
                self.rest = rest;
                *entry = Some(Entry {
                    name: Some(self.counted(&field.name)?),
                    written_name: None,
                    node: node?,
                });
            }
        }
        Some(entries.into_iter().flatten().collect())
    }

    /// Gives a node the reader's type `id`, a branch of `reader`, unless that would change its meaning. The node
    /// then keeps the writer's type. `None` if its value cannot be converted to the reader's logical type.
    fn adopt(&mut self, node: &mut Node<'a>, reader: TypeInSchema<'a>, id: Id) -> Option<()> {
        let written = node.of();
        let read = reader.to(id).of();
        match (&read.kind, &node.content) {
            (Kind::Enum { symbols, default }, Content::Text(symbol))
                if !symbols.iter().any(|known| known == symbol) =>
            {
                // The reader lacks this symbol, and has to have a default to take it.
                let Some(default) = default else {
                    return Some(());
                };
                node.content = Content::Text(default);
            }
            (Kind::Primitive("string"), Content::Bytes(Cow::Borrowed(bytes))) => {
                // The bytes of a decimal are not its text.
                let (Ok(text), None) = (str::from_utf8(bytes), Logical::of(written)) else {
                    return Some(());
                };
                node.content = Content::Text(text);
            }
            // Likewise, a text is not the bytes of a decimal.
            (Kind::Primitive("bytes"), Content::Text(_)) if Logical::of(read).is_some() => {
                return Some(());
            }
            _ => {}
        }

        if let (Some(from), Some(to)) = (Logical::of(written), Logical::of(read))
            && !from.has_unit_of(to)
        {
            match converted(&node.content, from, to) {
                Ok(content) => node.content = content,
                Err(error) => {
                    self.refusal =
                        Some(error.within("the reader's schema has a different logical type"));
                    return None;
                }
            }
        }

        // The keywords differ after a promotion such as `int` to `long`.
        if written.keyword() != read.keyword() {
            node.origin = Origin::Promoted;
        }
        node.declared = reader;
        node.id = id;
        Some(())
    }

    fn enter(&mut self) -> Option<()> {
        self.budget.enter().then_some(())?;
        self.allowance.spend(VALUE_BYTES)
    }

    fn blocks<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while let count @ 1.. = take_item_count(&mut self.rest)? {
            for _ in 0..count {
                items.push(item(self)?);
            }
        }
        Some(items)
    }

    fn count(&mut self) -> Option<usize> {
        take_long(&mut self.rest)?.try_into().ok()
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.rest.split_off(..N)?.try_into().ok()
    }

    fn bytes(&mut self, size: usize) -> Option<Content<'a>> {
        let bytes = self.rest.split_off(..size)?;
        self.allowance.spend(size)?;
        Some(Content::Bytes(bytes.into()))
    }

    fn text(&mut self) -> Option<&'a str> {
        let text = str::from_utf8(take_bytes(&mut self.rest)?).ok()?;
        self.counted(text)
    }

    /// Counts a text that the final value will copy.
    fn counted(&mut self, text: &'a str) -> Option<&'a str> {
        self.allowance.spend_text(text.as_bytes()).map(|()| text)
    }
}

/// `None` if the field has no default, or one that its type refuses.
fn encoded_default<'a>(avro: &Avro, field: &'a Field) -> Option<&'a [u8]> {
    let encode = || avro.encode_default(field.of, field.default.as_ref()?).ok();
    field.encoded_default.get_or_init(encode).as_deref()
}

/// Converts a time to another unit, or a decimal to another scale, if that is exact.
fn converted(
    content: &Content<'_>,
    from: Logical,
    to: Logical,
) -> Result<Content<'static>, ValueError> {
    let meaning = content.meaning(from).map(Given::from);
    let underlying = meaning.map(|meaning| to.underlying(&meaning)).transpose()?;
    match underlying.flatten() {
        Some(Given::Integer(count)) => Ok(Content::Long(count as i64)),
        Some(Given::Bytes(bytes)) => Ok(Content::Bytes(bytes)),
        _ => Err(ValueError::new(
            "the value cannot be converted to the logical type of the reader's schema",
        )),
    }
}

impl Content<'_> {
    /// Returns the value as people write its logical type; `None` if it has no such form.
    pub(super) fn meaning(&self, logical: Logical) -> Option<serde_json::Value> {
        match self {
            Self::Long(number) => logical.show_number(*number),
            Self::Bytes(bytes) => logical.show_bytes(bytes),
            _ => None,
        }
    }
}
