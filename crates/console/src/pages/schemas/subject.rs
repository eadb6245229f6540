//! One subject: its versions, their differences, and their deletion.

use klamm_client::AclOperation;
use klamm_serdes::Schema;
use maud::{Html, html};
use serde_json::Value;

use super::{Registry, compared, format_name, laid_out, schema, settings, users, version_link};
use crate::address::path;
use crate::connect::items;
use crate::limits::{PAGE_ROWS, SHOWN_BYTES_MAX};
use crate::pages::done;
use crate::problem::{Problem, Result};
use crate::text::{cut, plural};
use crate::view::diff::diff;
use crate::view::table::Column::Long;
use crate::view::table::{cells, table};
use crate::view::time::stamp;
use crate::view::{Page, Tone, badge, empty, facts, form, json, section, tabs};
use crate::visit::Visit;

const TABS: [(&str, &str); 4] = [
    ("", "Schema"),
    ("changes", "Changes"),
    ("users", "Used by"),
    ("settings", "Settings"),
];

pub(super) struct Subject<'a> {
    pub(super) visit: &'a Visit,
    pub(super) registry: Registry,
    pub(super) name: &'a str,
    /// In ascending order, without the deleted ones.
    pub(super) versions: Vec<i64>,
}

/// A tab that fails keeps the head, since the user may have the rights for another one.
pub(crate) async fn show(visit: &Visit, name: &str, tab: &str) -> Result<Page> {
    let registry = Registry::of(visit, AclOperation::Describe).await?;
    let listed = match registry.find(&["subjects", name, "versions"], "").await? {
        Some(listed) => listed,
        // Records still link to the schemas of a deleted subject. It gets a page without live versions, and only
        // a subject that the registry does not know at all is an error.
        None => registry
            .get(&["subjects", name, "versions"], "deleted=true")
            .await
            .map(|_| Value::Null)?,
    };
    let mut versions: Vec<_> = items(&listed).iter().filter_map(Value::as_i64).collect();
    versions.sort_unstable();
    let subject = Subject {
        visit,
        registry,
        name,
        versions,
    };

    let body = match tab {
        "" => subject.version().await,
        "changes" => subject.changes().await,
        "users" => users::show(&subject).await,
        _ => settings::forms(visit, &subject.registry, Some(name)).await,
    };

    let head = html! {
        p.summary {
            @if subject.versions.is_empty() { (badge(Tone::Warning, "Deleted")) }
            span { (plural(subject.versions.len(), "version")) }
        }
        (tabs("Subject", &path(&["schemas", name]), &TABS, tab))
    };
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("subject", name)
        .finish();
    let actions =
        html! { a.button.primary.changes href={ "/new-schema?" (query) } { "New version" } };
    let problem = body.as_ref().err().cloned();
    Ok(Page {
        head,
        actions,
        problem,
        ..Page::new(name, body.unwrap_or_default())
    })
}

/// Deletes softly, so records that name the schema stay readable.
pub(crate) async fn delete_version(visit: &Visit, name: &str) -> Result<String> {
    let registry = Registry::of(visit, AclOperation::Alter).await?;
    let version = visit.fields.number::<u32>("delete")?;
    let version = version
        .ok_or_else(|| Problem::invalid("Specify the version to delete."))?
        .to_string();
    visit.record("version", &version);
    registry
        .call(
            "DELETE",
            &["subjects", name, "versions", &version],
            "",
            Value::Null,
        )
        .await?;
    Ok(done(&["schemas", name], "deleted"))
}

impl Subject<'_> {
    /// Returns the version that a field names, or else the latest.
    fn chosen(&self, field: &str) -> Result<Option<i64>> {
        Ok(self
            .visit
            .fields
            .number(field)?
            .or(self.versions.last().copied()))
    }

    async fn fetch(&self, version: i64) -> Result<Value> {
        self.registry
            .get(
                &["subjects", self.name, "versions", &version.to_string()],
                "deleted=true",
            )
            .await
    }

    async fn version(&self) -> Result<Html> {
        let Some(number) = self.chosen("version")? else {
            return Ok(empty(
                "All versions are deleted",
                "Records that use these schemas can still be read.",
            ));
        };

        let version = self.fetch(number).await?;
        let schema = schema(&version)?;
        let is_live = self.versions.contains(&number);
        // `ts` is the time of the registration. Its fact is left out if the registry sends none.
        let registered = version["ts"].as_i64().map(stamp);
        let format = format_name(&schema.schema_type);
        let id = version["id"].to_string();
        let shown_number =
            html! { (number) @if !is_live { " " (badge(Tone::Warning, "Deleted")) } };
        let mut known: Vec<(&str, &dyn maud::ToHtml)> =
            vec![("Version", &shown_number), ("Id", &id), ("Format", &format)];
        known.extend(
            registered
                .iter()
                .map(|time| ("Registered (UTC)", time as &dyn maud::ToHtml)),
        );

        let question = format!(
            "Delete version {number}? Producers can no longer look it up. Existing records remain readable by schema \
             id."
        );
        Ok(html! {
            (self.choices(number))
            (facts(&known))
            (text(&schema))
            (self.references(&schema))
            @if let Some(metadata) = schema.metadata.as_ref().and_then(|metadata| serde_json::to_string(metadata).ok()) {
                (section("Metadata", html! { pre.card { (json::pretty(&metadata).unwrap_or_default()) } }))
            }
            @if is_live {
                div { (form::confirm("delete", "Delete version", &question, form::hidden("delete", &number.to_string()))) }
            }
        })
    }

    /// Links to a page of versions around the chosen one.
    fn choices(&self, chosen: i64) -> Html {
        let at = self.versions.partition_point(|version| *version < chosen);
        let near = &self.versions
            [at.saturating_sub(PAGE_ROWS / 2)..self.versions.len().min(at + PAGE_ROWS / 2)];
        html! {
            nav.chips aria-label="Versions" {
                @for version in near.iter().rev() {
                    a href=(self.visit.link(&[("version", &version.to_string())]))
                        aria-current=[(*version == chosen).then_some("true")] { "Version " (version) }
                }
            }
        }
    }

    fn references(&self, schema: &Schema) -> Html {
        // A reference without a context means that of its subject.
        let context = self
            .name
            .strip_prefix(":.")
            .and_then(|rest| Some(&self.name[..rest.find(':')? + 3]));
        let rows = schema.references.iter().map(|reference| {
            let context = if reference.subject.starts_with(":.") {
                ""
            } else {
                context.unwrap_or_default()
            };
            cells![
                html! { code { (reference.name) } },
                version_link(
                    &format!("{context}{}", reference.subject),
                    reference.version
                )
            ]
        });
        html! {
            @if !schema.references.is_empty() {
                (section("References", table([Long("Name in the schema"), Long("Refers to")], rows)))
            }
        }
    }

    /// Compares the versions `from` and `to` of the address; by default the latest with the one before it.
    async fn changes(&self) -> Result<Html> {
        let to = self.chosen("to")?;
        let before = self
            .versions
            .iter()
            .rev()
            .copied()
            .find(|version| Some(*version) < to);
        let Some((from, to)) = self.visit.fields.number("from")?.or(before).zip(to) else {
            return Ok(empty(
                "Nothing to compare",
                "A comparison requires at least two versions.",
            ));
        };

        let old = schema(&self.fetch(from).await?)?;
        let new = schema(&self.fetch(to).await?)?;
        let numbers: Vec<_> = self.versions.iter().rev().map(i64::to_string).collect();
        let select = |chosen: i64, name, label| {
            form::select_with(
                &chosen.to_string(),
                name,
                label,
                numbers.iter().map(|number| (&**number, &**number)),
            )
        };
        Ok(html! {
            form.row {
                (select(from, "from", "From version"))
                (select(to, "to", "To version"))
                button { "Compare" }
            }
            (diff(&compared(&old), &compared(&new)))
        })
    }
}

fn text(schema: &Schema) -> Html {
    let plain = || html! { (cut(&laid_out(schema), 8 * SHOWN_BYTES_MAX)) };
    html! { pre.card.whole { "\n" (json::pretty(&schema.text).unwrap_or_else(plain)) } }
}
