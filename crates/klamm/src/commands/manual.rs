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

/// The build script makes this table from the manual's summary.
static PAGES: &[Page] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

struct Page {
    /// The file, within `docs`.
    path: &'static str,
    title: &'static str,
    text: &'static str,
}

/// List the pages of the manual, or print one
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Manual {
    /// The page to print, as Markdown
    page: Option<String>,
}

impl Manual {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        match &self.page {
            Some(wanted) => output.bytes(find(wanted)?.text.as_bytes())?,
            None => output.bytes(contents().as_bytes())?,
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

fn contents() -> String {
    let mut table = Table::new(&["PAGE", "TITLE"]);
    for page in PAGES {
        table.row([page_name(page.path).to_owned(), page.title.to_owned()]);
    }
    table.render()
}

fn find(wanted: &str) -> Result<&'static Page, Failure> {
    let name = page_name(wanted);
    if let Some(page) = PAGES.iter().find(|page| page_name(page.path) == name) {
        return Ok(page);
    }

    // A link between the pages of one folder lacks the folder's name.
    let similar: Vec<&str> = PAGES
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
