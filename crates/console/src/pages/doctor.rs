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
            @if report.findings.is_empty() { (empty("No findings", "The checks found no problems or risks.")) }
            @for finding in &report.findings {
                @let tone = match finding.severity { Severity::Critical => Tone::Bad, Severity::Warning => Tone::Warning, _ => Tone::Plain };
                article.card.finding.(tone) {
                    header { (badge(tone, finding.severity.name())) h2 { (finding.what) } }
                    p.muted { (finding.why) }
                    @if !finding.mend.is_empty() { pre { (finding.mend.join("\n")) } }
                }
            }
            @if !report.unchecked.is_empty() {
                (section("Not examined", html! { div.card.padded { @for subject in &report.unchecked { p { (subject) } } } }))
            }
        }
    });
    Ok(Page::new("Doctor", live("doctor", content)))
}
