//! The parts that pages are built from.

pub(crate) mod assets;
pub(crate) mod chart;
pub(crate) mod content;
pub(crate) mod diagram;
pub(crate) mod diff;
pub(crate) mod flow;
pub(crate) mod form;
pub(crate) mod json;
pub(crate) mod layout;
pub(crate) mod listing;
pub(crate) mod table;
pub(crate) mod time;

use maud::{Html, Output, ToHtml, html};

use crate::address::path;
use crate::problem::Problem;
use crate::text;

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) title: String,
    /// Buttons beside the title.
    pub(crate) actions: Html,
    /// Facts and tabs below the title.
    pub(crate) head: Html,
    pub(crate) problem: Option<Problem>,
    pub(crate) body: Html,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Plain,
    Good,
    Warning,
    Bad,
}

impl Page {
    pub(crate) fn new(title: &str, body: Html) -> Self {
        Self {
            title: text::name(title),
            body,
            ..Self::default()
        }
    }

    pub(crate) fn of_problem(problem: Problem) -> Self {
        let body = html! { @if problem.status.is_server_error() { p { a.button href="" { "Try again" } } } };
        Self {
            title: problem.title().to_owned(),
            problem: Some(problem),
            body,
            ..Self::default()
        }
    }

    pub(crate) fn actions(self, actions: Html) -> Self {
        Self { actions, ..self }
    }
}

impl ToHtml for Tone {
    fn append_html_to(&self, class: &mut Output) {
        class.push(["plain", "good", "warning", "bad"][*self as usize]);
    }
}

/// Marks a part of a page that the script replaces after each sample. It must hold no form.
pub(crate) fn live(id: &str, content: Html) -> Html {
    html! { div.stack id=(id) data-live { (content) } }
}

pub(crate) fn section(title: &str, content: Html) -> Html {
    html! { section { h2 { (title) } (content) } }
}

/// Links to the parts of one thing. Each tab is a segment below `base`, and its label.
pub(crate) fn tabs(label: &str, base: &str, tabs: &[(&str, &str)], current: &str) -> Html {
    html! {
        nav.tabs aria-label=(label) {
            @for (segment, label) in tabs {
                a href=(format!("{base}/{segment}").trim_end_matches('/'))
                    aria-current=[(*segment == current).then_some("page")] { (label) }
            }
        }
    }
}

pub(crate) fn alert(problem: &Problem) -> Html {
    html! { p.notice.bad role="alert" { (problem.text) } }
}

pub(crate) fn empty(title: &str, advice: impl ToHtml) -> Html {
    html! { div.card.empty { strong { (title) } p { (advice) } } }
}

pub(crate) fn facts(facts: &[(&str, &dyn ToHtml)]) -> Html {
    html! { dl.card.facts { @for (name, value) in facts { div { dt { (name) } dd { (value) } } } } }
}

/// Links to the page of a topic, group or other named thing.
pub(crate) fn link(section: &str, name: &str) -> Html {
    html! { a href=(path(&[section, name])) { (text::name(name)) } }
}

pub(crate) fn broker_link(id: i32) -> Html {
    html! { a href={ "/brokers/" (id) } { "Broker " (id) } }
}

pub(crate) fn badge(tone: Tone, text: &str) -> Html {
    html! { span.badge.(tone) { (text) } }
}

/// Shows the state of a group, a transaction or a connector.
pub(crate) fn state(state: &str) -> Html {
    let tone = match state {
        "Stable" | "RUNNING" | "CompleteCommit" => Tone::Good,
        "Empty" | "PAUSED" | "STOPPED" | "CompleteAbort" => Tone::Plain,
        "FAILED" | "Dead" => Tone::Bad,
        _ => Tone::Warning,
    };
    badge(tone, state)
}
