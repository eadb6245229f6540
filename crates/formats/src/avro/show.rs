//! Avro's values as JSON.
//!
//! A union is the value of its branch. It is `{"NAME": value}` only where that is ambiguous: where the
//! value alone would be written to another branch, or where another record has the same fields. So
//! each form can be written back to the same branches.

use std::borrow::Cow;

use serde_json::Value;

use super::branches::{BRANCH_MARK, Choice};
use super::decode::{Content, Decoder, Node, Origin};
use super::logical::Logical;
use super::{Avro, Kind};
use crate::ValueError;
use crate::footprint::{Allowance, VALUE_BYTES};
use crate::given::{Given, Member};
use crate::json::digits;
use crate::limits::Budget;

/// The form of values in JSON.
#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    /// Logical types as readable text, and other bytes as a string of the characters 0 to 255.
    ForPeople,
    /// The same, but bytes as a list of numbers, which serde reads into a `Vec<u8>`.
    Logical,
    /// Bytes as such a list, and logical types as their underlying types.
    Underlying,
    /// Avro's own JSON encoding: a union names its branch, and logical types are their underlying ones. An
    /// `int` or `boolean` out of range is refused.
    Standard,
}

/// How values are read.
#[derive(Clone, Copy)]
pub struct Reading<'r> {
    pub(super) reader: Option<&'r Avro>,
    pub(super) form: Form,
    pub(super) bytes_max: usize,
}

impl<'r> Reading<'r> {
    /// Reads values in this form, each of which may take `bytes_max` of memory.
    pub fn new(form: Form, bytes_max: usize) -> Self {
        Self {
            reader: None,
            form,
            bytes_max,
        }
    }

    /// Resolves values against a reader's schema.
    #[must_use]
    pub fn with_reader(self, reader: &'r Avro) -> Self {
        Self {
            reader: Some(reader),
            ..self
        }
    }
}

impl Avro {
    /// Decodes one value that was written with this schema.
    pub fn decode(&self, input: &[u8], reading: Reading<'_>) -> Result<Value, ValueError> {
        let mut shower = Shower::new(reading.bytes_max);
        let is_strict = reading.form == Form::Standard;
        let node =
            Decoder::new(input, is_strict, &mut shower.allowance).whole(self, reading.reader)?;
        let shown = shower.show(&node, reading.form)?;

        // Only two forms of the value take memory at once.
        drop(node);
        Ok(shown.into_json())
    }
}

/// The bounds on showing one value.
pub(super) struct Shower {
    pub allowance: Allowance,
    /// For all trials of other branches.
    budget: Budget,
}

impl Shower {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            allowance: Allowance::new(bytes_max),
            budget: Budget::default(),
        }
    }

    /// Returns a decoded value in this form. `with_branch` tries which branch of a union a writer would choose for
    /// the result. So the result has only what JSON can hold, which is all that a later writer gets.
    pub(super) fn show<'a>(
        &mut self,
        node: &Node<'a>,
        form: Form,
    ) -> Result<Given<'a>, ValueError> {
        let plain = match &node.content {
            Content::Items(items) => {
                let shown = items.iter().map(|item| self.show(item, form));
                Given::List(shown.collect::<Result<_, _>>()?)
            }
            Content::Entries(entries) => {
                let mut members = Vec::with_capacity(entries.len());
                for entry in entries {
                    // A field that the reader's schema lacks has no name, and is left out.
                    if let Some(name) = entry.name {
                        members.push(Member {
                            name: name.into(),
                            value: self.show(&entry.node, form)?,
                        });
                    }
                }
                Given::Members {
                    name: None,
                    members,
                }
            }
            _ => self.leaf(node, form),
        };

        let shown = self.with_branch(node, plain, form);
        // The steps above only count their memory. This fails if the sum is above `bytes_max`.
        self.allowance.check().map_err(ValueError::new)?;
        Ok(shown)
    }

    fn leaf<'a>(&mut self, node: &Node<'a>, form: Form) -> Given<'a> {
        let logical = match form {
            Form::ForPeople | Form::Logical => Logical::of(node.of()),
            _ => None,
        };
        if let Some(meaning) = logical.and_then(|logical| node.content.meaning(logical)) {
            self.allowance
                .spend(meaning.as_str().map_or(3 * VALUE_BYTES, str::len));
            return meaning.into();
        }
        if let Some(number) = node.fraction() {
            return digits::double(number).into();
        }

        // A string in place of a decimal would be mistaken for its digits.
        let is_text = matches!(form, Form::ForPeople | Form::Standard) && logical.is_none();
        match &node.content {
            Content::Boolean(truth) => Given::Boolean(*truth),
            Content::Long(number) => Given::Integer((*number).into()),
            Content::Bytes(bytes) => self.bytes(bytes.clone(), is_text),
            Content::Text(text) if node.of().keyword() == "bytes" => {
                self.bytes(text.as_bytes().into(), is_text)
            }
            Content::Text(text) => Given::Text((*text).into()),
            _ => Given::Null,
        }
    }

    /// The decoder has counted each byte once. [`Shower::show`] fails if the rest is too much.
    fn bytes<'a>(&mut self, bytes: Cow<'a, [u8]>, is_text: bool) -> Given<'a> {
        if !is_text {
            self.allowance
                .spend(bytes.len().saturating_mul(size_of::<Value>() - 1));
            return Given::Bytes(bytes);
        }

        self.allowance.spend_escapes(&bytes);
        Given::Text(bytes.iter().copied().map(char::from).collect())
    }

    /// Wraps a value as `{"NAME": value}` if its branch has to be named.
    fn with_branch<'a>(&mut self, node: &Node<'a>, plain: Given<'a>, form: Form) -> Given<'a> {
        let of = node.of();
        let is_union = matches!(node.declared.of().kind, Kind::Union(_));
        let is_plain = match node.origin {
            Origin::Foreign => false,
            _ if !is_union || of.is_null() => true,
            _ if form == Form::Standard => false,
            _ => self.returns_to_branch(node, &plain, &plain) && !self.has_twin(node, &plain),
        };
        if is_plain {
            return plain;
        }

        self.allowance.spend(VALUE_BYTES);
        self.allowance.spend_text(of.label().as_bytes());
        let mut named = Given::named(of.label().into(), plain);
        let is_clear = node.origin != Origin::Foreign
            && (form == Form::Standard
                || named.members().is_some_and(|members| {
                    self.returns_to_branch(node, &named, &members[0].value)
                }));
        if !is_clear && let Given::Members { members, .. } = &mut named {
            members[0].name = format!("{BRANCH_MARK}{}", of.label()).into();
        }
        named
    }

    /// Returns whether a writer that gets `shown` puts `content`, a part of it, into the node's branch.
    fn returns_to_branch(
        &mut self,
        node: &Node<'_>,
        shown: &Given<'_>,
        content: &Given<'_>,
    ) -> bool {
        let avro = node.declared.avro;
        let branches = node.declared.branches();
        for candidate in avro.candidates(branches, shown, Choice::Best) {
            let branch = branches[candidate.index];
            if branch == node.id && std::ptr::addr_eq(candidate.value, content) {
                return true;
            }
            // Without a budget nothing is known, and naming the branch is always right.
            if avro.accepts(branch, candidate.value, &mut self.budget) || self.budget.is_spent() {
                return false;
            }
        }
        false
    }

    /// Returns whether a value of another record of the union would be shown in the same way.
    fn has_twin(&mut self, node: &Node<'_>, shown: &Given<'_>) -> bool {
        let avro = node.declared.avro;
        let of = node.of();
        let is_twin = |other: &usize| {
            let twin = &avro.types[*other];
            *other != node.id
                && twin.is_record()
                && twin.fields().len() == of.fields().len()
                && avro.accepts(*other, shown, &mut self.budget)
        };
        of.is_record() && node.declared.branches().iter().any(is_twin)
    }
}

impl Node<'_> {
    /// Returns the number of a `float` or a `double`, also of a promoted one.
    pub(super) fn fraction(&self) -> Option<f64> {
        match (&self.content, self.of().keyword()) {
            (Content::Double(number), _) => Some(*number),
            (Content::Float(number), "double") => Some((*number).into()),
            (Content::Float(number), _) => Some(digits::widened(*number)),
            (Content::Long(number), "double") => Some(*number as f64),
            (Content::Long(number), "float") => Some(digits::widened(*number as f32)),
            _ => None,
        }
    }
}
