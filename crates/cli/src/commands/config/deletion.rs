//! A broker silently accepts the deletion of an unknown setting, so names are checked here.

use klamm_client::{Admin, ConfigResource};
use klamm_config::table;
use klamm_text::spelling;

use crate::commands::config::resource::{name_of, scope_of};
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;

/// Fails if the resource has no setting of one of these names, whether it was set or not.
pub(crate) async fn check_deleted(
    admin: &Admin,
    resource: &ConfigResource,
    names: &[String],
) -> Result<(), Failure> {
    let known = |name: &String| {
        scope_of(resource.kind).is_some_and(|scope| table::find(scope, name).is_some())
    };
    let unknown: Vec<&String> = names.iter().filter(|name| !known(name)).collect();
    if unknown.is_empty() {
        return Ok(());
    }

    // A newer broker may have settings that are not in the table, and any broker keeps unknown ones.
    let described = admin
        .describe_configs(std::slice::from_ref(resource), false)
        .await?;
    let (described, refused) = sort_out(described, name_of);
    refused?;

    let entries: Vec<String> = described
        .into_iter()
        .flat_map(|(_, entries)| entries)
        .map(|entry| entry.name)
        .collect();
    match unknown.into_iter().find(|name| !entries.contains(name)) {
        Some(name) => Err(no_such_setting(resource, name, &entries)),
        None => Ok(()),
    }
}

fn no_such_setting(resource: &ConfigResource, name: &str, entries: &[String]) -> Failure {
    let table = scope_of(resource.kind)
        .into_iter()
        .flat_map(table::all)
        .map(|setting| setting.name);
    let distance_max = 2.max(name.len() / 5);
    let nearest = spelling::nearest(
        name,
        entries.iter().map(String::as_str).chain(table),
        distance_max,
    );
    let hint = nearest.map_or_else(String::new, |nearest| format!("; did you mean {nearest}?"));
    Failure::new(format!(
        "{}: there is no setting {name}{hint}",
        name_of(resource)
    ))
}
