//! Java's classes of characters, computed as sets.
//!
//! The engines get plain ranges and no flags, so their own meanings of `\w` and of case do not matter.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::PatternError;
use super::reader::{Flags, Reader, write_char};

/// The names of `\p{..}` that mean ASCII by default and all of Unicode under `(?U)` or after `Is`.
const POSIX: &[(&str, &str, &str)] = &[
    ("Alnum", "[[:alnum:]]", r"[\p{Alphabetic}\d]"),
    ("Alpha", "[[:alpha:]]", r"\p{Alphabetic}"),
    ("ASCII", "[[:ascii:]]", "[[:ascii:]]"),
    ("Blank", "[[:blank:]]", r"[\t\p{Zs}]"),
    ("Cntrl", "[[:cntrl:]]", r"\p{Cc}"),
    ("Digit", "[[:digit:]]", r"\d"),
    ("Graph", "[[:graph:]]", r"[^\p{Z}\p{Cc}\p{Cn}]"),
    ("Lower", "[[:lower:]]", r"\p{Lowercase}"),
    ("Print", "[[:print:]]", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Punct", "[[:punct:]]", r"\p{P}"),
    ("Space", "[[:space:]]", r"\s"),
    ("Upper", "[[:upper:]]", r"\p{Uppercase}"),
    ("Word", "[[:word:]]", r"\w"),
    ("XDigit", "[[:xdigit:]]", r"[\d\p{Hex_Digit}]"),
];

/// The names that only Java has. All other names are Unicode's.
const OF_JAVA: &[(&str, &str)] = &[
    ("all", r"[\s\S]"),
    ("L1", r"[\x00-\xff]"),
    ("LD", r"[\p{L}\d]"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaDefined", r"\P{Cn}"),
    ("javaDigit", r"\d"),
    ("javaISOControl", r"\p{Cc}"),
    ("javaLetter", r"\p{L}"),
    ("javaLetterOrDigit", r"[\p{L}\d]"),
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaSpaceChar", r"\p{Z}"),
    ("javaTitleCase", r"\p{Lt}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    (
        "javaWhitespace",
        r"[\t-\r\x1c-\x1f\p{Z}--[\xa0\u2007\u202f]]",
    ),
];

/// A member of a class, or what an escape stands for.
pub(super) enum Item {
    Char(u32),
    Set(ClassUnicode),
}

/// Reads a class whose `[` was taken.
pub(super) fn bracketed(reader: &mut Reader<'_>) -> Result<ClassUnicode, PatternError> {
    // Classes nest by recursion, so `enter` limits the depth.
    reader.enter()?;
    // Under `(?x)`, `eat` skips spaces and `ahead` does not. Only a `^` directly after the `[` negates.
    let is_negated = reader.ahead(0) == Some('^') && reader.eat('^');

    // The intersection of the operands before the last `&&`, and the union of the members after it.
    let mut earlier = None::<ClassUnicode>;
    let mut operand = None::<ClassUnicode>;
    loop {
        let member = match reader
            .take()
            .ok_or_else(|| reader.error("Unclosed character class"))?
        {
            // A `]` before the first member is an ordinary character.
            ']' if earlier.is_some() || operand.is_some() => break,
            '&' if reader.eat('&') => {
                earlier = intersection(earlier, operand.take());
                continue;
            }
            '[' => posix(reader).map_or_else(|| bracketed(reader), Ok)?,
            first => range(reader, first)?,
        };

        operand
            .get_or_insert_with(ClassUnicode::empty)
            .union(&member);
    }

    reader.leave();
    Ok(negated_if(
        is_negated,
        intersection(earlier, operand).unwrap_or_else(ClassUnicode::empty),
    ))
}

fn intersection(one: Option<ClassUnicode>, other: Option<ClassUnicode>) -> Option<ClassUnicode> {
    one.into_iter().chain(other).reduce(|mut one, other| {
        one.intersect(&other);
        one
    })
}

/// Reads `:alpha:]` or `:^alpha:]`, if that follows.
fn posix(reader: &mut Reader<'_>) -> Option<ClassUnicode> {
    let ahead: String = (0..":^xdigit:]".len())
        .map_while(|count| reader.ahead(count))
        .collect();
    let (written, _) = ahead.strip_prefix(':')?.split_once(":]")?;
    let name = written.strip_prefix('^').unwrap_or(written);
    let (_, ascii, _) = POSIX
        .iter()
        .find(|(known, ..)| known.to_ascii_lowercase() == name)?;

    reader.at += ":".len() + written.len() + ":]".len();
    Some(negated_if(
        written != name,
        with_cases(built_in(ascii), reader.flags),
    ))
}

/// Reads one member. A `-` after a set, as in `[\w-.]`, begins no range and is the next member.
fn range(reader: &mut Reader<'_>, first: char) -> Result<ClassUnicode, PatternError> {
    let item = |reader: &mut Reader<'_>, c: char, is_end: bool| match (c, reader.ahead(0)) {
        // At either end of a range, `\v` is the vertical tab alone.
        ('\\', Some('v')) if is_end || reader.ahead(1) == Some('-') => {
            reader.at += 1;
            Ok(Item::Char(0x0b))
        }
        ('\\', _) => escape(reader),
        _ => Ok(Item::Char(c.into())),
    };

    let start = match item(reader, first, false)? {
        Item::Set(set) => return Ok(set),
        Item::Char(start) => start,
    };

    if reader.peek() != Some('-') || matches!(reader.ahead(1), Some('[' | ']')) {
        return Ok(between(start, start, reader.flags));
    }
    reader.at += 1;
    match reader.take().map(|c| item(reader, c, true)).transpose()? {
        Some(Item::Char(end)) if end >= start => Ok(between(start, end, reader.flags)),
        _ => Err(reader.error("Illegal character range")),
    }
}

/// Reads an escape that stands for characters. Its backslash was taken.
pub(super) fn escape(reader: &mut Reader<'_>) -> Result<Item, PatternError> {
    let letter = reader
        .take_raw()
        .ok_or_else(|| reader.error_at(reader.at, "Unescaped trailing backslash"))?;
    let is_unicode = reader.flags.unicode_classes;
    let set = match letter.to_ascii_lowercase() {
        'd' => built_in(if is_unicode { r"\d" } else { "[0-9]" }),
        's' => built_in(if is_unicode { r"\s" } else { "[[:space:]]" }),
        'w' => built_in(if is_unicode { r"\w" } else { "[[:word:]]" }),
        'h' => built_in(r"[ \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000]"),
        'v' => built_in(r"[\n-\r\x85\u2028\u2029]"),
        'p' => property(reader)?,
        _ => return reader.escaped(letter).map(Item::Char),
    };
    Ok(Item::Set(negated_if(letter.is_ascii_uppercase(), set)))
}

/// Reads the `{Name}` or the single letter after `\p` or `\P`, and returns the characters with that property.
fn property(reader: &mut Reader<'_>) -> Result<ClassUnicode, PatternError> {
    let is_braced = reader.eat('{');
    let name = if is_braced {
        reader.take_while(|c| c != '}')
    } else {
        reader.take().into_iter().collect()
    };
    if is_braced && !reader.eat('}') {
        return Err(reader.error_at(reader.at, "Unclosed character family"));
    }

    let flags = reader.flags;
    let bare = name.strip_prefix("Is").unwrap_or(&name);
    let is_unicode = flags.unicode_classes || bare != name;
    // Java ignores the case of a POSIX name only in its Unicode meaning.
    let posix = POSIX
        .iter()
        .find(|(known, ..)| *known == bare || is_unicode && known.eq_ignore_ascii_case(bare));
    let text = match (posix, OF_JAVA.iter().find(|(known, _)| *known == bare)) {
        (Some((_, ascii, unicode)), _) => (if is_unicode { *unicode } else { *ascii }).to_owned(),
        (None, Some((_, text))) => (*text).to_owned(),
        (None, None) => format!(r"\p{{{bare}}}"),
    };

    // Ignoring case widens only the classes that are about case.
    let text = match &*text {
        text if !flags.ignores_case => text,
        "[[:lower:]]" | "[[:upper:]]" => "[[:alpha:]]",
        r"\p{Lowercase}" | r"\p{Uppercase}" => r"\p{Cased}",
        r"\p{Lu}" | r"\p{Ll}" | r"\p{Lt}" => r"\p{LC}",
        text => text,
    };
    set_of(text).ok_or_else(|| reader.error(&format!("Unknown character property name {{{name}}}")))
}

/// Returns the characters from `start` to `end`, and their other cases if the flags ask for that.
pub(super) fn between(start: u32, end: u32, flags: Flags) -> ClassUnicode {
    // Surrogates are no characters, so a bound among them moves inwards.
    let start = char::from_u32(start).unwrap_or('\u{e000}');
    let end = char::from_u32(end).unwrap_or('\u{d7ff}');
    with_cases(
        ClassUnicode::new((start <= end).then(|| ClassUnicodeRange::new(start, end))),
        flags,
    )
}

fn with_cases(mut set: ClassUnicode, flags: Flags) -> ClassUnicode {
    if flags.ignores_case && flags.unicode_case {
        set.case_fold_simple();
    } else if flags.ignores_case {
        let has = |c: &u8| {
            set.iter()
                .any(|range| (range.start()..=range.end()).contains(&char::from(*c)))
        };
        let others = (b'A'..=b'Z')
            .chain(b'a'..=b'z')
            .filter(has)
            // This bit is the only difference between the two cases of an ASCII letter.
            .map(|c| char::from(c ^ 0x20));
        let others = ClassUnicode::new(others.map(|c| ClassUnicodeRange::new(c, c)));
        set.union(&others);
    }
    set
}

fn negated_if(is_negated: bool, mut set: ClassUnicode) -> ClassUnicode {
    if is_negated {
        set.negate();
    }
    set
}

fn built_in(text: &str) -> ClassUnicode {
    set_of(text).expect("the class is a constant")
}

/// Returns the set of a class in the syntax of the `regex` crate.
fn set_of(text: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(text).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(set)) => Some(set),
        // The parser turns a class of one character, such as `\p{Zl}`, into a literal.
        HirKind::Literal(literal) => {
            let chars = std::str::from_utf8(&literal.0).ok()?.chars();
            Some(ClassUnicode::new(
                chars.map(|c| ClassUnicodeRange::new(c, c)),
            ))
        }
        _ => None,
    }
}

/// Writes a set as one atom.
pub(super) fn write(set: &ClassUnicode, out: &mut String) {
    match set.ranges() {
        [] => out.push_str(r"[^\s\S]"),
        [only] if only.start() == only.end() => write_char(only.start(), out),
        ranges => {
            out.push('[');
            for range in ranges {
                write_char(range.start(), out);
                out.push('-');
                write_char(range.end(), out);
            }
            out.push(']');
        }
    }
}
