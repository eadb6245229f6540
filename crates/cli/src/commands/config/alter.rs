//! Changing settings, for both `set` and `delete`.

use klamm_client::{Admin, AlterConfig, ConfigResource};
use klamm_operations::retention;

use crate::commands::config::resource::{describe_change, name_of, warn_of_no_effect};
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Consent, listed};

/// Makes the changes, prints them, and warns of those without effect. With `dry_run` it only asks
/// whether they would be accepted.
pub(crate) async fn alter(
    admin: &Admin,
    resource: ConfigResource,
    changes: Vec<AlterConfig>,
    dry_run: bool,
    consent: Consent,
) -> Result<(), Failure> {
    if !dry_run {
        confirm_retention(consent, admin, &resource, &changes).await?;
    }

    let lines: Vec<String> = changes.iter().map(describe_change).collect();
    let name = name_of(&resource);
    let kind = resource.kind;
    let names: Vec<String> = changes.iter().map(|change| change.name.clone()).collect();
    let outcomes = admin.alter_configs(&[(resource, changes)], dry_run).await?;
    // The request succeeds even if the broker refuses the resource, so that refusal becomes the failure here.
    let (_, refused) = sort_out(outcomes, name_of);
    refused?;

    let mut output = Output::stdout();
    let note = if dry_run {
        " (would be accepted; nothing was changed)"
    } else {
        ""
    };
    for line in &lines {
        output.line(format!("{name}: {line}{note}"))?;
    }
    output.flush()?;
    warn_of_no_effect(kind, names.iter().map(String::as_str));
    Ok(())
}

/// Asks a person before changes that delete records.
pub(crate) async fn confirm_retention(
    consent: Consent,
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[AlterConfig],
) -> Result<(), Failure> {
    if !consent.asks() || changes.is_empty() {
        return Ok(());
    }
    let deleting = retention::deleting(admin, resource, changes).await?;
    if deleting.is_empty() {
        return Ok(());
    }

    consent.confirm(|| {
        format!(
            "These settings of {} will delete records that are currently retained:{}",
            name_of(resource),
            listed(deleting)
        )
    })
}
