//! `klamm manual`: the pages of `docs`, compiled in, for users who have no clone.

use clap::Args;

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm manual  # list the pages
  klamm manual security | less
  klamm manual client/producer";

/// A page of the manual.
pub struct Page {
    /// The file, within `docs`.
    pub path: &'static str,
    /// The title in the manual's summary.
    pub title: &'static str,
    /// The page as Markdown.
    pub text: &'static str,
}

/// List the pages of the manual, or print one
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Manual {
    /// The page to print, as Markdown
    page: Option<String>,
}

impl Manual {
    pub(crate) fn run(&self, pages: &[Page]) -> Result<(), Failure> {
        let mut output = Output::stdout();
        match &self.page {
            Some(wanted) => output.bytes(find(pages, wanted)?.text.as_bytes())?,
            None => output.bytes(contents(pages).as_bytes())?,
        }
        output.flush()
    }
}

/// Returns the name of the page that a path or a link leads to: `disasters` for `../disasters.md#the-scrub`, and
/// `client` for `client/README.md`.
pub(crate) fn page_name(link: &str) -> &str {
    let path = link.split_once('#').map_or(link, |(path, _)| path);
    path.trim_start_matches("../")
        .trim_start_matches("docs/")
        .trim_end_matches(".md")
        .trim_end_matches("/README")
}

fn contents(pages: &[Page]) -> String {
    let mut table = Table::new(&["PAGE", "TITLE"]);
    for page in pages {
        table.row([page_name(page.path).to_owned(), page.title.to_owned()]);
    }
    table.render()
}

fn find<'a>(pages: &'a [Page], wanted: &str) -> Result<&'a Page, Failure> {
    let name = page_name(wanted);
    if let Some(page) = pages.iter().find(|page| page_name(page.path) == name) {
        return Ok(page);
    }

    // A link between the pages of one folder lacks the folder's name.
    let similar: Vec<&str> = pages
        .iter()
        .map(|page| page_name(page.path))
        .filter(|known| !name.is_empty() && known.contains(name))
        .collect();
    let hint = if similar.is_empty() {
        "`klamm manual` lists the pages".to_owned()
    } else {
        format!("did you mean {}?", similar.join(" or "))
    };
    Err(Failure::usage(format!(
        "the manual has no page {wanted}; {hint}"
    )))
}
