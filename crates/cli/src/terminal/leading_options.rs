//! Lets the options that name a cluster stand before the command, as in `klamm -b kafka:9092 topic list`.

use std::ffi::OsString;

use crate::terminal::help::begins_a_command;

/// The options that are moved. Each takes one value.
const MOVED: [&str; 7] = [
    "-b",
    "--bootstrap-server",
    "--command-config",
    "--profile",
    "--property",
    "--registry",
    "--registry-config",
];

/// Returns the arguments, which begin with the program, with such options behind the command's words.
pub(crate) fn moved_behind_command(arguments: Vec<OsString>) -> Vec<OsString> {
    let mut rest = arguments.into_iter().peekable();
    let mut words = Vec::from_iter(rest.next());
    let mut options = Vec::new();
    let mut path = String::new();

    while let Some(word) = rest.peek().and_then(|word| word.to_str()) {
        let longer = format!("{path} {word}");
        let count = if MOVED.contains(&word) {
            2
        } else if is_whole_option(word) {
            1
        } else if begins_a_command(longer.trim_start()) {
            path = longer;
            words.extend(rest.next());
            continue;
        } else {
            break;
        };
        options.extend(rest.by_ref().take(count));
    }

    words.into_iter().chain(options).chain(rest).collect()
}

/// Whether the word is `-v`, or one of the moved options with its value.
fn is_whole_option(word: &str) -> bool {
    let name = word.split_once('=').map(|(name, _)| name);
    name.is_some_and(|name| MOVED.contains(&name))
        || word.starts_with("-b")
        || ["-v", "-vv", "-vvv", "--verbose"].contains(&word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_move_behind_the_last_word_of_the_command() {
        let table = [
            ("k -b h topic list", "k topic list -b h"),
            (
                "k -v -bh topic --profile=p list a",
                "k topic list -v -bh --profile=p a",
            ),
            (
                "k --profile topic topic delete list",
                "k topic delete --profile topic list",
            ),
            ("k -b h topic --list", "k topic -b h --list"),
            ("k produce -b h topic", "k produce -b h topic"),
            ("k --version", "k --version"),
            ("k -b", "k -b"),
        ];
        for (typed, expected) in table {
            let moved = moved_behind_command(typed.split(' ').map(Into::into).collect());
            assert_eq!(moved.join(" ".as_ref()), expected);
        }
    }
}
