//! Java's replacement texts: `$1` and `${name}` are groups, and a backslash escapes the next character.

use super::MatchError;

/// Appends the replacement of one match. `names` has an entry for each group, from group 1 on.
pub(super) fn expand<'t>(
    mut replacement: &str,
    names: &[Option<String>],
    group: &dyn Fn(usize) -> &'t str,
    out: &mut String,
) -> Result<(), MatchError> {
    while let Some(at) = replacement.find(['$', '\\']) {
        out.push_str(&replacement[..at]);
        let after = &replacement[at + 1..];
        replacement = if replacement.as_bytes()[at] == b'$' {
            let (index, rest) = match after.strip_prefix('{') {
                Some(named) => by_name(named, names)?,
                None => by_number(after, names.len())?,
            };
            out.push_str(group(index));
            rest
        } else {
            let mut rest = after.chars();
            out.push(
                rest.next()
                    .ok_or_else(|| malformed("character to be escaped is missing"))?,
            );
            rest.as_str()
        };
    }
    out.push_str(replacement);
    Ok(())
}

/// Reads a group's number, and returns it with the rest. The number takes as many digits as still
/// name a group.
fn by_number(text: &str, group_count: usize) -> Result<(usize, &str), MatchError> {
    let mut digits = text
        .bytes()
        .take_while(u8::is_ascii_digit)
        .map(|digit| usize::from(digit - b'0'));
    let mut index = match digits.next() {
        None if text.is_empty() => {
            return Err(malformed("Illegal group reference: group index is missing"));
        }
        None => return Err(malformed("Illegal group reference")),
        Some(index) if index > group_count => return Err(MatchError::NoGroup(index)),
        Some(index) => index,
    };

    let mut length = 1;
    for digit in digits {
        let longer = index * 10 + digit;
        if longer > group_count {
            break;
        }
        index = longer;
        length += 1;
    }
    Ok((index, &text[length..]))
}

fn by_name<'r>(text: &'r str, names: &[Option<String>]) -> Result<(usize, &'r str), MatchError> {
    let (name, rest) = text
        .split_once('}')
        .ok_or_else(|| malformed("named capturing group is missing trailing '}'"))?;
    let position = names
        .iter()
        .position(|known| known.as_deref() == Some(name));
    match (position, name.chars().next()) {
        (Some(index), _) => Ok((index + 1, rest)),
        (None, None) => Err(malformed("named capturing group has 0 length name")),
        (None, Some('0'..='9')) => Err(malformed(&format!(
            "capturing group name {{{name}}} starts with digit character"
        ))),
        (None, Some(_)) => Err(malformed(&format!("No group with name {{{name}}}"))),
    }
}

fn malformed(problem: &str) -> MatchError {
    MatchError::Replacement(problem.to_owned())
}
