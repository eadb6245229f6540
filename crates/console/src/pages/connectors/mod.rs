//! Connectors with their tasks and errors.
//!
//! A worker that checks rights decides by those on each connector. For any other worker the console itself requires
//! DESCRIBE on the cluster for the list, DESCRIBE_CONFIGS for a connector's settings, errors and offsets, and ALTER for
//! changes and their forms.
//!
//! In a `Listing`, `by` gives the column before it a sort key, `minor` hides that column on a phone, and `or`
//! renders the table, or its argument if there are no rows. The browser keeps the `live` part of a page up to date.
//! The CSS class `changes` hides an element on a read-only console. `visit.record` adds a detail to the audit line
//! of a change.

mod dead_letters;
mod descriptions;
mod draft;
pub(super) mod edit;
mod fields;
pub(super) mod offsets;
mod systems;

use klamm_client::{AclOperation, TopicPartition};
use klamm_connect_api::unstable::failed_record;
use maud::{Html, html};
use reqwest::Method;
use serde_json::Value;

use self::descriptions::description;
use super::{browser, done};
use crate::address::path;
use crate::connect::{Connect, Secrets, items, named_topics, text};
use crate::limits::SHOWN_BYTES_MAX;
use crate::masks::{MASKED, Mask};
use crate::problem::{Problem, Result};
use crate::records::Sight;
use crate::text::{cut, list as listed, plural};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{cells, table};
use crate::view::{Page, Tone, badge, empty, facts, form, link, live, section, tabs};
use crate::visit::Visit;

const TABS: [(&str, &str); 3] = [
    ("", "Status"),
    ("offsets", "Offsets"),
    ("dead-letters", "Dead letters"),
];
const ERRORS_SHOWN_MAX: usize = 5;
const SETTING_SHOWN_BYTES_MAX: usize = 4000;
/// The setting that names the topics which a source may write to.
const TOPIC_SCOPE: &str = "klamm.topics";
const TOPIC_NAME_BYTES_MAX: usize = 249;

struct Connector<'a> {
    visit: &'a Visit,
    connect: Connect,
    name: &'a str,
    status: Value,
    config: Value,
    secrets: Secrets,
}

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    if visit.console.connect.is_none() {
        let advice = html! {
            "Specify a worker with " code { "klamm console --connect URL" } " or the setting "
            code { "klamm.console.connect.url" } "."
        };
        return Ok(Page::new(
            "Connectors",
            empty("No Connect cluster is configured", advice),
        ));
    }

    let connect = visit.connect(AclOperation::Describe).await?;
    let answer = connect
        .call(Method::GET, &["connectors"], Some("expand=status"))
        .await?;
    let all = answer
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, connector)| (name, &connector["status"]));
    let mut all: Vec<_> = all.filter(|(name, _)| visit.fields.selects(name)).collect();
    all.sort_by_key(|(name, _)| *name);

    let table = Listing::new(visit, &all)
        .column(Long("Connector"), |(name, _)| link("connectors", name))
        .by("name", |(name, _)| *name)
        .column(Short("State"), |(_, status)| overall_state(status))
        .by("state", |(_, status)| {
            // A worse tone has a higher number, and so comes first.
            let (tone, _) = tone_and_state(status);
            tone as usize
        })
        .column(Short("Type"), |(_, status)| text(&status["type"]))
        .by("type", |(_, status)| text(&status["type"]))
        .minor()
        .column(Number("Running tasks"), |(_, status)| running(status))
        .by("tasks", |(_, status)| tasks_in("RUNNING", status))
        .first_by("state")
        .or(empty(
            "No connectors yet",
            html! { a.changes href="/new-connector" { "Create one" } },
        ));

    let filter = form::filter(&visit.fields, "Filter by name", html! {});
    let actions = html! { a.button.primary.changes href="/new-connector" { "Create connector" } };
    Ok(Page::new("Connectors", html! { (filter) (live("connectors", table)) }).actions(actions))
}

/// A tab that fails keeps the head, since the user may have the rights for another one.
pub(super) async fn show(visit: &Visit, name: &str, tab: &str) -> Result<Page> {
    let connector = Connector::of(visit, name, AclOperation::DescribeConfigs).await?;
    // These are the visitor's rights to change this connector, which decide on the buttons.
    let changes = visit.connector_changes(name).await?;
    let body = match tab {
        "offsets" => offsets::show(&connector).await,
        "dead-letters" => dead_letters::show(&connector).await,
        _ => {
            connector
                .overview(changes.contains(&AclOperation::Alter))
                .await
        }
    };

    let class = text(&connector.config["connector.class"]);
    let base = path(&["connectors", name]);
    let head = html! {
        p.summary {
            span { (text(&connector.status["type"])) } span { (edit::short_name(class)) }
            @if let Some(text) = description(class) { span { (text) } }
        }
        // A source lacks the last tab, since only sinks have dead letters.
        (tabs("Connector", &base, if connector.is_sink() { &TABS } else { &TABS[..2] }, tab))
        // The buttons follow the state, so they are in the live part, and only their form is here.
        form #control method="post" action=(base) hidden {}
    };

    let question = "Delete this connector? Its offsets are kept, so a new one with the same name resumes from them.";
    let actions = html! {
        // The dialog posts to the page's own address, and only that of the first tab deletes.
        @if tab.is_empty() && changes.contains(&AclOperation::Delete) {
            (form::confirm("delete", "Delete", question, form::hidden("do", "delete")))
        }
        @if changes.contains(&AclOperation::AlterConfigs) {
            a.button.changes href={ (base) "/edit" } { "Edit settings" }
        }
    };

    let problem = body.as_ref().err().cloned();
    Ok(Page {
        head,
        actions,
        problem,
        ..Page::new(name, body.unwrap_or_default())
    })
}

/// Carries out the command in the form's field `do`, and returns the address of the next page.
pub(super) async fn change(visit: &Visit, name: &str) -> Result<String> {
    let wanted = visit.fields.get("do");
    let needed = if wanted == "delete" {
        AclOperation::Delete
    } else {
        AclOperation::Alter
    };
    let connect = visit.connector(needed, name).await?;
    visit.record("do", wanted);

    let (method, call, query) = match wanted {
        call @ ("pause" | "resume" | "stop") => (Method::PUT, call, None),
        "restart" => (Method::POST, "restart", Some("includeTasks=true")),
        "retry" => (
            Method::POST,
            "restart",
            Some("includeTasks=true&onlyFailed=true"),
        ),
        "delete" => {
            let no_query = None;
            connect
                .call(Method::DELETE, &["connectors", name], no_query)
                .await?;
            return Ok(done(&["connectors"], "deleted"));
        }
        _ => {
            return Err(Problem::invalid(
                "A connector can be paused, stopped, resumed, restarted or deleted.",
            ));
        }
    };

    connect
        .call(method, &["connectors", name, call], query)
        .await?;
    // The buttons on the tab Offsets post this field, so that the visitor returns there.
    let tab = (visit.fields.has("offsets")).then_some("offsets");
    Ok(done(
        &Vec::from_iter(["connectors", name].into_iter().chain(tab)),
        "requested",
    ))
}

impl<'a> Connector<'a> {
    async fn of(visit: &'a Visit, name: &'a str, needed: AclOperation) -> Result<Self> {
        let connect = visit.connector(needed, name).await?;
        let (config, secrets) = connect.settings(name).await?;
        let status = match connect
            .call(Method::GET, &["connectors", name, "status"], None)
            .await
        {
            // A new connector has no status until a worker has taken it.
            Err(problem) if problem.status == 404 => {
                serde_json::json!({"connector": {"state": "UNASSIGNED"}})
            }
            status => status?,
        };
        Ok(Self {
            visit,
            connect,
            name,
            status,
            config,
            secrets,
        })
    }

    fn is_sink(&self) -> bool {
        self.status["type"] == "sink"
    }

    /// Returns the rules that mask the connector's errors, since these can quote records of its topics.
    ///
    /// If the page has errors and shows them, this writes the audit line for the masks that it sees through.
    async fn mask_of_errors(&self, has_errors: bool) -> Result<Mask> {
        let sight = Sight::of(self.visit).await?;
        let topics = self.topics().await;
        let mut mask = sight.hidden().clone();
        if let Some(topics) = &topics {
            let of_item = |item: &String| match item.strip_suffix('*') {
                Some(prefix) => sight.of_prefix(prefix),
                None => sight.of_topic(item),
            };
            let reaching = Vec::from_iter(topics.iter().flat_map(|item| of_item(item).0));
            mask.0.retain(|rule| reaching.contains(rule));
        }

        if has_errors && mask.is_empty() {
            let has_prefix = |topics: &&[String]| topics.iter().any(|item| item.ends_with('*'));
            sight.record_seeing(topics.as_deref().filter(|topics| !has_prefix(topics)));
        }
        Ok(mask)
    }

    /// Returns the topics whose records the connector handles, of which those with a `*` at their end
    /// are prefixes. `None` stands for any topic.
    async fn topics(&self) -> Option<Vec<String>> {
        let setting = if self.is_sink() {
            "topics"
        } else {
            TOPIC_SCOPE
        };
        let mut topics = named_topics(&self.config, setting);
        if topics.is_empty() || text(&self.config[setting]).contains("${") {
            return None;
        }

        // Only Klamm's worker keeps a source to its statement, so the topics that it has written to
        // count too.
        if !self.is_sink() && !self.visit.console.config.masks.is_empty() {
            let path = ["connectors", self.name, "topics"];
            let used = self.connect.call(Method::GET, &path, None).await.ok()?;
            topics.extend(
                items(&used[self.name]["topics"])
                    .iter()
                    .map(|name| text(name).to_owned()),
            );
        }
        Some(topics)
    }

    /// Returns whether a source's offsets are masked. They can quote records, and outlive the
    /// settings that name its topics.
    async fn are_offsets_masked(&self) -> Result<bool> {
        let sight = Sight::of(self.visit).await?;
        if sight.hidden().is_empty() {
            sight.record_seeing(None);
        }
        Ok(!sight.hidden().is_empty())
    }

    async fn overview(&self, may_control: bool) -> Result<Html> {
        let status = &self.status;
        let tasks = Listing::new(self.visit, items(&status["tasks"]))
            .column(Short("Task"), |task| format!("Task {}", task["id"]))
            .column(Short("State"), |task| {
                state(named_state(text(&task["state"])))
            })
            .column(Long("Worker"), |task| text(&task["worker_id"]))
            .or(empty(
                "No tasks",
                "The connector is stopped, or has not requested any tasks.",
            ));

        // `shown` has the settings with their secrets hidden. A mere reference to a secret is shown as it is
        // stored.
        let rows = self.secrets.shown().iter().map(|(name, shown)| {
            let value = Some(text(&self.config[name]))
                .filter(|stored| is_reference(stored))
                .unwrap_or(shown);
            cells![
                name,
                html! { code { (cut(value, SETTING_SHOWN_BYTES_MAX)) } }
            ]
        });

        let has_messages = self
            .parts()
            .any(|part| part["trace"].is_string() || !items(&part["warnings"]).is_empty());
        let errors = self.errors(&self.mask_of_errors(has_messages).await?);
        let content = html! {
            (facts(&[
                ("State", &overall_state(status)),
                ("Running tasks", &running(status)),
                ("Worker", &html! { code { (text(&status["connector"]["worker_id"])) } }),
            ]))
            @if may_control {
                div.actions.changes {
                    @for (value, label) in controls(status) { button form="control" name="do" value=(value) { (label) } }
                }
            }
            (errors)
            (section("Tasks", tasks))
            (section("Settings", table([Long("Setting"), Long("Value")], rows)))
        };
        Ok(live("connector", content))
    }

    /// Returns the record that a trace of Klamm's worker names. This is shown even where the trace is masked, so
    /// nothing passes but two numbers and a topic that the settings name or leave open.
    fn failed_record(&self, trace: &str) -> Option<(TopicPartition, i64)> {
        let record = failed_record(trace)?;
        let topic = record.topic;

        let is_valid = topic.len() <= TOPIC_NAME_BYTES_MAX
            && topic
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        let topics = named_topics(&self.config, "topics");
        let is_read =
            self.is_sink() && (topics.is_empty() || topics.iter().any(|name| name == topic));
        (is_valid && is_read).then(|| (TopicPartition::new(topic, record.partition), record.offset))
    }

    /// Returns the status of the connector, and then that of each task.
    fn parts(&self) -> impl Iterator<Item = &Value> {
        std::iter::once(&self.status["connector"]).chain(items(&self.status["tasks"]))
    }

    /// Renders the errors and warnings. `mask` has the rules that hide fields of the connector's records from this
    /// visitor, and any such rule hides the messages whole. An ACL on the rule's resource, a topic name, lifts it.
    fn errors(&self, mask: &Mask) -> Html {
        // A source that does not name its topics falls under all rules, so naming them may help too.
        let other_way = if self.is_sink() || self.config[TOPIC_SCOPE].is_string() {
            String::new()
        } else {
            format!(", or setting the connector's {TOPIC_SCOPE} to topics without masking rules")
        };
        let shown = |message: &Value| {
            if !mask.is_empty() {
                format!(
                    "{MASKED} The message may contain record fields that are masked for you. Viewing it requires \
                     ALTER on the topic name {}{other_way}.",
                    listed(mask.resources())
                )
            } else {
                cut(&self.secrets.redact(text(message)), SHOWN_BYTES_MAX).into_owned()
            }
        };
        html! {
            @for part in self.parts().filter(|part| part["trace"].is_string()).take(ERRORS_SHOWN_MAX) {
                section {
                    h2 { "Error in " @if part["id"].is_null() { "the connector" } @else { "task " (part["id"]) } }
                    @if let Some((name, offset)) = self.failed_record(text(&part["trace"])) {
                        p {
                            "It failed on the record at "
                            a href=(browser::record_address(&name.topic, name.partition, offset)) {
                                (name.topic) ", partition " (name.partition) ", offset " (offset)
                            } "."
                        }
                    }
                    pre.notice.bad { (shown(&part["trace"])) }
                }
            }
            @for warning in self.parts().flat_map(|part| items(&part["warnings"])).take(ERRORS_SHOWN_MAX) {
                p.notice.warning { (shown(warning)) }
            }
        }
    }
}

/// Returns whether a value only names the place of a secret, as `${file:/etc/db.properties:password}` does.
fn is_reference(value: &str) -> bool {
    let inner = value
        .strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'));
    inner.is_some_and(|inner| inner.contains(':') && !inner.contains('}'))
}

/// Returns the changes that make sense in the connector's state.
fn controls(status: &Value) -> Vec<(&'static str, &'static str)> {
    let state = text(&status["connector"]["state"]);
    let is_halted = matches!(state, "PAUSED" | "STOPPED");
    let all = [
        (
            state == "FAILED" || tasks_in("FAILED", status) > 0,
            ("retry", "Restart failed"),
        ),
        (is_halted, ("resume", "Resume")),
        (!is_halted, ("pause", "Pause")),
        (state != "STOPPED", ("stop", "Stop")),
        (!is_halted, ("restart", "Restart all")),
    ];
    all.into_iter()
        .filter_map(|(applies, control)| applies.then_some(control))
        .collect()
}

fn overall_state(status: &Value) -> Html {
    state(tone_and_state(status))
}

/// Only the exception gets a badge.
fn state((tone, name): (Tone, String)) -> Html {
    if name == "Running" {
        html! { (name) }
    } else {
        badge(tone, &name)
    }
}

/// Connect calls a connector RUNNING even if all its tasks have failed.
fn tone_and_state(status: &Value) -> (Tone, String) {
    match tasks_in("FAILED", status) {
        0 => named_state(text(&status["connector"]["state"])),
        failed => (Tone::Bad, plural(failed, "failed task")),
    }
}

fn named_state(state: &str) -> (Tone, String) {
    let tone = match state {
        "RUNNING" => Tone::Plain,
        "FAILED" => Tone::Bad,
        _ => Tone::Warning,
    };
    (
        tone,
        state
            .chars()
            .take(1)
            .chain(state.to_lowercase().chars().skip(1))
            .collect(),
    )
}

fn running(status: &Value) -> String {
    format!(
        "{} of {}",
        tasks_in("RUNNING", status),
        items(&status["tasks"]).len()
    )
}

fn tasks_in(state: &str, status: &Value) -> usize {
    items(&status["tasks"])
        .iter()
        .filter(|task| task["state"] == state)
        .count()
}
