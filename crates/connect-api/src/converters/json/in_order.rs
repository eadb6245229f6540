//! Reads a payload in one pass if it has the layout that Kafka's converter writes: all fields, in the schema's order,
//! without white space.
//!
//! Only the search for a struct's fields is done here. `read.rs` converts every other value, and also reads the
//! payloads that this module gives up on, so it alone decides what a value means and which error a bad one gets.

use super::node::Text;
use super::{KnownStruct, Rules};
use crate::data::{DATE, DECIMAL, Schema, Struct, TIME, TIMESTAMP, Type, Value, validate};

/// The blocks of streamed changes all differ, so only one in this many that miss the cache replaces its entry.
const MISSES_PER_REPLACEMENT: u32 = 64;

/// A `source` block of a change event that was read earlier.
#[derive(Default)]
pub(super) struct SourceBlockCache {
    known: Option<KnownStruct>,
    misses: u32,
}

impl Rules {
    /// Returns the value at the start of a text, and the rest of the text. `None` if the value has another layout or
    /// does not fit the schema.
    pub(super) fn read_in_order<'j>(
        self,
        schema: &Schema,
        text: &'j str,
        cache: &mut SourceBlockCache,
    ) -> Option<(Value, &'j str)> {
        // The name of a logical type takes precedence over the physical type.
        if schema.kind() == Type::Struct
            && text.starts_with('{')
            && !matches!(schema.name(), Some(DATE | DECIMAL | TIME | TIMESTAMP))
        {
            let (value, rest) = if schema.name().is_some_and(|name| name.ends_with(".Source")) {
                self.read_source_block(schema, text, cache)?
            } else {
                self.read_fields(schema, text, cache)?
            };
            return Some((value.into(), rest));
        }

        let (first, rest) = Text::split_first(text)?;
        let value = self.value(Some(schema), first.open().ok()?).ok()?;
        validate(None, schema, &value).ok()?;
        Some((value, rest))
    }

    fn read_source_block<'j>(
        self,
        schema: &Schema,
        text: &'j str,
        cache: &mut SourceBlockCache,
    ) -> Option<(Struct, &'j str)> {
        if let Some(known) = &cache.known
            && known.value.schema().is_same(schema)
            && text.as_bytes().starts_with(&known.text)
        {
            return Some((known.value.clone(), &text[known.text.len()..]));
        }

        let (value, rest) = self.read_fields(schema, text, cache)?;
        if cache.misses == 0 {
            cache.known = Some(KnownStruct {
                value: value.clone().into_shared(),
                text: text.as_bytes()[..text.len() - rest.len()].to_vec(),
            });
        }
        cache.misses = (cache.misses + 1) % MISSES_PER_REPLACEMENT;
        Some((value, rest))
    }

    fn read_fields<'j>(
        self,
        schema: &Schema,
        mut rest: &'j str,
        cache: &mut SourceBlockCache,
    ) -> Option<(Struct, &'j str)> {
        let mut values = Vec::with_capacity(schema.fields().len());
        for (field, label) in schema.fields().iter().zip(schema.labels()) {
            rest = rest.strip_prefix(if values.is_empty() { '{' } else { ',' })?;
            rest = match label {
                Some(label) => {
                    let label = &label.text[..label.length.into()];
                    let is_next = rest.as_bytes().starts_with(label);
                    is_next.then(|| &rest[label.len()..])?
                }
                None => after_unusual_name(&field.name, rest)?,
            };

            let (value, after) = self.read_in_order(&field.schema, rest, cache)?;
            values.push(value);
            rest = after;
        }

        let rest = rest.strip_prefix('}')?;
        Some((Struct::from_values(schema, values), rest))
    }
}

/// Skips a name that is too long for a label or needs an escape, and its colon.
fn after_unusual_name<'j>(name: &str, text: &'j str) -> Option<&'j str> {
    let mut quoted = String::new();
    super::tokens::put_string(&mut quoted, name);
    text.strip_prefix(&quoted)?.strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::super::node::Node;
    use super::*;

    #[test]
    fn an_accepted_payload_has_the_value_that_the_general_reader_finds() {
        let inner = Schema::structure()
            .field("a\"b", Schema::string().optional().with_default("none"))
            .field("day", Schema::date().optional());
        let schema = Schema::structure()
            .field("id", Schema::int32())
            .field("before", inner.clone().optional())
            .field("after", inner)
            .field("tags", Schema::array(Schema::float64()));
        let payload = r#"{"id":12,"before":null,"after":{"a\"b":"x\n","day":3},"tags":[1.5,2]}"#;
        let pieces = [
            "",
            " ",
            ",",
            ":",
            "{",
            "}",
            "\"",
            "null",
            "7",
            "e",
            "\"id\":1,",
        ];

        let mut random = Random::new(1);
        let mut accepted = 0;
        for round in 0..20_000 {
            let mut text = payload.to_owned();
            for _ in 0..round % 3 {
                let start = random.next_u64() as usize % text.len();
                let end = text.len().min(start + random.next_u64() as usize % 6);
                let piece = pieces[random.next_u64() as usize % pieces.len()];
                text.replace_range(start..end, piece);
            }

            let rules = Rules {
                keeps_nulls: round % 2 == 0,
                ..Rules::default()
            };
            let Some((value, "")) =
                rules.read_in_order(&schema, &text, &mut SourceBlockCache::default())
            else {
                assert_ne!(text, payload);
                continue;
            };
            let node = Node::first(text.as_bytes()).unwrap();
            assert_eq!(rules.value(Some(&schema), node), Ok(value), "{text}");
            accepted += usize::from(text != payload);
        }
        assert!(accepted > 100, "{accepted}");
    }
}
