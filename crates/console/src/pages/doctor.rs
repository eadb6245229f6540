//! The doctor's findings, each with its reason and its remedy.

use klamm_client::AclOperation;
use klamm_operations::doctor::{self, Options, Severity};
use maud::html;

use super::facts::{LASTING, pending};
use crate::problem::Result;
use crate::view::{Page, Tone, badge, empty, live, section};
use crate::visit::Visit;

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    visit.require(AclOperation::Describe).await?;
    let admin = visit.cluster.background.clone();
    let find = async move { Ok(doctor::examine(&admin, &Options::default()).await?) };
    let content = visit.cluster.slow.get("doctor", LASTING, find).await?.map_or_else(pending, |report| {
        html! {
            @if report.findings.is_empty() { (empty("No findings", "Nothing that was examined is wrong or risky.")) }
            @for it in &report.findings {
                @let tone = match it.severity { Severity::Critical => Tone::Bad, Severity::Warning => Tone::Warning, _ => Tone::Plain };
                article.card.finding.(tone) {
                    header { (badge(tone, it.severity.name())) h2 { (it.what) } }
                    p.muted { (it.why) }
                    @if !it.mend.is_empty() { pre { (it.mend.join("\n")) } }
                }
            }
            @if !report.unchecked.is_empty() {
                (section("Not examined", html! { div.card.padded { @for it in &report.unchecked { p { (it) } } } }))
            }
        }
    });
    Ok(Page::new("Doctor", live("doctor", content)))
}
