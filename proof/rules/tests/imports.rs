//! Reads from the sources what each file of a crate names at the root of that crate.

use std::fs;
use std::path::Path;

/// Returns the files below a folder, by their path from `root`, with their text.
pub(super) fn sources(root: &Path, folder: &Path) -> Vec<(String, String)> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| match path.is_dir() {
        true => sources(root, &path),
        false => {
            let within = path
                .strip_prefix(root)
                .unwrap()
                .to_string_lossy()
                .into_owned();
            vec![(within, fs::read_to_string(&path).unwrap())]
        }
    });
    files.collect()
}

/// Splits code into words, `::` and single signs. Lines of comment are left out.
pub(super) fn tokens(text: &str) -> Vec<&str> {
    let is_word = |sign: char| sign.is_alphanumeric() || sign == '_';
    let mut tokens = Vec::new();
    for mut rest in text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with("//"))
    {
        while let Some(first) = rest.chars().next() {
            let length = match first {
                _ if is_word(first) => rest.find(|sign| !is_word(sign)).unwrap_or(rest.len()),
                _ if rest.starts_with("::") => 2,
                _ => first.len_utf8(),
            };
            tokens.push(&rest[..length]);
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

/// Follows a path, or a group of paths, that begins `depth` modules below the crate's root. Adds the first name
/// of each that reaches the root.
fn follow<'t>(tokens: &[&'t str], depth: usize, named: &mut Vec<&'t str>) {
    match tokens {
        ["crate", "::", rest @ ..] => follow(rest, 0, named),
        ["super", "::", rest @ ..] => follow(rest, depth.saturating_sub(1), named),
        ["{", ..] => {
            let mut nesting = 0;
            for (at, token) in tokens.iter().enumerate() {
                nesting += i32::from(*token == "{") - i32::from(*token == "}");
                match (nesting, *token) {
                    (0, _) => return,
                    (1, "{" | ",") => follow(&tokens[at + 1..], depth, named),
                    _ => {}
                }
            }
        }
        [name, ..] if depth == 0 && *name != "}" => named.push(name),
        _ => {}
    }
}

/// Returns what a file names at the crate's root, in imports and in paths within its code.
pub(super) fn named_at_root<'t>(path: &str, text: &'t str) -> Vec<&'t str> {
    let file_depth = path.trim_end_matches("/mod.rs").split('/').count();
    let tokens = tokens(text);
    // For each open brace, whether it began a module.
    let (mut named, mut braces) = (Vec::new(), Vec::new());
    for (at, token) in tokens.iter().enumerate() {
        match *token {
            "{" => braces.push(at >= 2 && tokens[at - 2] == "mod"),
            "}" => _ = braces.pop(),
            "crate" | "super"
                if tokens.get(at + 1) == Some(&"::") && (at == 0 || tokens[at - 1] != "::") =>
            {
                let depth = file_depth + braces.iter().filter(|is_module| **is_module).count();
                follow(&tokens[at..], depth, &mut named);
            }
            _ => {}
        }
    }
    named
}
