//! `klamm manual`: the pages of `docs`, compiled in, for users who have no clone.

use std::cmp::Reverse;

use clap::Args;

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm manual  # list the pages
  klamm manual security | less
  klamm manual client/producer
  klamm manual --search consumer lag";

/// These directories are part of their pages' names. Every other page is named by its file alone,
/// so that moving it does not change its name.
const NAMED_DIRECTORIES: [&str; 4] = ["client", "concepts", "decisions", "tutorials"];

/// A search result shows this many words of the matching line.
const EXCERPT_WORDS: usize = 10;

/// A page of the manual.
pub struct Page {
    /// The file, within `docs`.
    pub path: &'static str,
    /// The title in the manual's summary.
    pub title: &'static str,
    /// The page as Markdown.
    pub text: &'static str,
}

/// List, search or print the pages of the manual
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Manual {
    /// The page to print, as Markdown
    page: Option<String>,

    /// List the pages that contain all of these words, best match first; case is ignored
    #[arg(long, value_name = "WORDS", num_args = 1.., conflicts_with = "page")]
    search: Vec<String>,
}

impl Manual {
    pub(crate) fn run(&self, pages: &[Page]) -> Result<(), Failure> {
        let text = match &self.page {
            Some(link) => find(pages, link)?.text.to_owned(),
            None if self.search.is_empty() => contents(pages),
            None => search(pages, &self.search.join(" "))?,
        };

        let mut output = Output::stdout();
        output.bytes(text.as_bytes())?;
        output.flush()
    }
}

/// Returns the name of the page that a path or a link leads to: `disasters` for
/// `../operate/disasters.md#the-scrub`, and `client` for `client/README.md`.
pub(crate) fn page_name(link: &str) -> &str {
    let path = link.split_once('#').map_or(link, |(path, _)| path);
    let path = path
        .trim_start_matches("../")
        .trim_start_matches("docs/")
        .trim_end_matches(".md")
        .trim_end_matches("/README");
    match path.rsplit_once('/') {
        Some((directory, stem)) if !NAMED_DIRECTORIES.contains(&directory) => stem,
        _ => path,
    }
}

fn contents(pages: &[Page]) -> String {
    let mut table = Table::new(&["PAGE", "TITLE"]);
    for page in pages {
        table.row([page_name(page.path).to_owned(), page.title.to_owned()]);
    }
    table.render()
}

fn find<'a>(pages: &'a [Page], link: &str) -> Result<&'a Page, Failure> {
    let name = page_name(link);
    if let Some(page) = pages.iter().find(|page| page_name(page.path) == name) {
        return Ok(page);
    }

    // A link between two pages of one directory, such as `producer.md`, omits the directory.
    if link.contains(".md") {
        let file = format!("/{name}.md");
        if let Some(page) = pages.iter().find(|page| page.path.ends_with(&file)) {
            return Ok(page);
        }
    }

    let similar: Vec<&str> = pages
        .iter()
        .map(|page| page_name(page.path))
        .filter(|known| !name.is_empty() && known.contains(name))
        .collect();
    let hint = if similar.is_empty() {
        "`klamm manual` lists the pages, and its option --search finds them by keyword".to_owned()
    } else {
        format!("did you mean {}?", similar.join(" or "))
    };
    Err(Failure::usage(format!(
        "the manual has no page {link}; {hint}"
    )))
}

/// The part of a page in which search words occur, from least to most significant.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Location {
    Text,
    Heading,
    Title,
}

/// How well a page matches a search. The fields are compared in this order, and greater is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Design decisions and pages for contributors come after all pages for users.
    is_for_users: bool,
    /// The most search words that occur together in one line, and where that line is.
    best_line: (usize, Location),
    words_in_title: usize,
    occurrences: usize,
}

struct SearchResult<'a> {
    page: &'a Page,
    rank: Rank,
    excerpt: String,
}

/// Returns a table of the pages that contain every word of the query.
fn search(pages: &[Page], query: &str) -> Result<String, Failure> {
    let lowercase = query.to_lowercase();
    let words: Vec<&str> = lowercase.split_whitespace().collect();
    if words.is_empty() {
        return Err(Failure::usage("--search requires at least one word"));
    }

    let mut results: Vec<_> = pages
        .iter()
        .filter_map(|page| search_page(page, &words))
        .collect();
    if results.is_empty() {
        return Err(Failure::new(format!(
            "no page of the manual contains every word of {query:?}; try fewer or shorter words"
        )));
    }
    results.sort_by_key(|result| Reverse(result.rank));

    let mut table = Table::new(&["PAGE", "TITLE", "MATCH"]);
    for result in results {
        let name = page_name(result.page.path).to_owned();
        table.row([name, result.page.title.to_owned(), result.excerpt]);
    }
    Ok(table.render())
}

/// `None` if the page lacks one of the words, which must be in lowercase.
fn search_page<'a>(page: &'a Page, words: &[&str]) -> Option<SearchResult<'a>> {
    let title = format!("{} {}", page_name(page.path), page.title);
    let text = without_link_targets(page.text);
    let searchable = format!("{title}\n{text}").to_lowercase();
    if !words.iter().all(|word| searchable.contains(word)) {
        return None;
    }

    let score = |line: &str| {
        // A single `#` starts the page's title, or a comment in a code block.
        let location = if line.starts_with("##") {
            Location::Heading
        } else {
            Location::Text
        };
        (count_words(line, words), location)
    };
    // The first line repeats the title. Among equal lines, `min_by_key` returns the earliest.
    let body = text.lines().skip(1);
    let line = body.min_by_key(|line| Reverse(score(line)))?;

    let words_in_title = count_words(&title, words);
    let occurrences = words.iter().map(|word| searchable.matches(word).count());
    let rank = Rank {
        is_for_users: !page.path.starts_with("decisions/") && !page.path.starts_with("internals/"),
        best_line: score(line).max((words_in_title, Location::Title)),
        words_in_title,
        occurrences: occurrences.sum(),
    };
    Some(SearchResult {
        page,
        rank,
        excerpt: excerpt(line, words),
    })
}

/// Returns how many of the lowercase words occur in the text.
fn count_words(text: &str, words: &[&str]) -> usize {
    let lowercase = text.to_lowercase();
    words
        .iter()
        .filter(|word| lowercase.contains(**word))
        .count()
}

/// Returns the part of a line around its first search word.
fn excerpt(line: &str, words: &[&str]) -> String {
    let tokens: Vec<&str> = line.split_whitespace().collect();
    let first_match = tokens
        .iter()
        .position(|token| count_words(token, words) > 0)
        .unwrap_or(0);
    let last_start = tokens.len().saturating_sub(EXCERPT_WORDS);
    let start = first_match.saturating_sub(2).min(last_start);
    let end = tokens.len().min(start + EXCERPT_WORDS);
    tokens[start..end].join(" ")
}

/// Replaces each `[text](target)` with its text, so that a search does not match file names.
fn without_link_targets(markdown: &str) -> String {
    let mut parts = markdown.split("](");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some(bracket) = text.rfind('[') {
            text.remove(bracket);
        }
        text.push_str(part.split_once(')').map_or(part, |(_, rest)| rest));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn page(path: &'static str, title: &'static str, text: &'static str) -> Page {
        Page { path, title, text }
    }

    const PAGES: [Page; 5] = [
        page("decisions/001-lag.md", "Consumer lag", "# Lag\n\nWhy.\n"),
        page(
            "reference/text.md",
            "A",
            "# A\n\nA [consumer](x.md) lags.\n",
        ),
        page(
            "concepts/heading.md",
            "B",
            "# B\n\nLag.\n\n## Consumer lag\n",
        ),
        page("guides/monitor/title.md", "Consumer lag", "# C\n\nLag.\n"),
        page("client/link.md", "D", "# D\n\n[A consumer](lag.md).\n"),
    ];

    #[test]
    fn a_search_ranks_titles_before_headings_before_text() {
        let expected = "\
PAGE               TITLE         MATCH
title              Consumer lag  Lag.
concepts/heading   B             ## Consumer lag
text               A             A consumer lags.
decisions/001-lag  Consumer lag
";
        assert_eq!(search(&PAGES, "LAG consumer").unwrap(), expected);
    }

    #[test]
    fn an_excerpt_of_a_long_line_contains_the_match() {
        let line = "1 2 3 4 5 6 7 8 9 10 11 12 Lag 14 15 16 17 18 19 20 21 22";
        assert_eq!(excerpt(line, &["lag"]), "11 12 Lag 14 15 16 17 18 19 20");
    }
}
