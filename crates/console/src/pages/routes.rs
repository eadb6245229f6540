//! The one table of the console's addresses. The tests of rights and of other sites are derived from it.

use axum::response::Response;
use klamm_net::BoxFuture;

use super::*;
use crate::problem::no_such_page;
use crate::records::{Format, export};

/// The handler of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RouteKind {
    /// A GET is answered with a page.
    Page,
    /// A GET is answered with a file.
    Download,
    /// A POST is answered with a page, and changes nothing.
    Check,
    /// A POST changes something, and goes to the audit log.
    Change,
}

/// A row is the segments of a path, with names for the variable ones, and its call. The first row that fits
/// is taken. A change also has its name in the audit log, and returns the address of the next page.
macro_rules! routes {
    (
        $visit:ident;
        pages { $([$($page_at:tt),*] => $page:expr,)* }
        downloads { $([$($download_at:tt),*] => $download:expr,)* }
        checks { $([$($check_at:tt),*] => $check:expr,)* }
        changes { $([$($change_at:tt),*] as $action:literal => $change:expr,)* }
    ) => {
        const ROUTES: &[(RouteKind, &[&str])] = &[
            $((RouteKind::Page, &[$(stringify!($page_at)),*]),)*
            $((RouteKind::Download, &[$(stringify!($download_at)),*]),)*
            $((RouteKind::Check, &[$(stringify!($check_at)),*]),)*
            $((RouteKind::Change, &[$(stringify!($change_at)),*]),)*
        ];

        pub(crate) async fn show($visit: &Visit) -> Result<Page> {
            match $visit.segments()[..] {
                $([$($page_at),*] => Box::pin($page).await,)*
                _ => Err(no_such_page()),
            }
        }

        /// `None` if the address is not that of a file.
        pub(crate) async fn download($visit: &Visit) -> Option<Result<Response>> {
            match $visit.segments()[..] {
                $([$($download_at),*] => Some(Box::pin($download).await),)*
                _ => None,
            }
        }

        /// `None` if the address is not that of a check.
        pub(crate) async fn check($visit: &Visit) -> Option<Result<Page>> {
            match $visit.segments()[..] {
                $([$($check_at),*] => Some(Box::pin($check).await),)*
                _ => None,
            }
        }

        /// Returns the name of the change at this address, and the call that carries it out.
        pub(crate) fn change($visit: &Visit) -> Option<(&'static str, BoxFuture<'_, Result<String>>)> {
            match $visit.segments()[..] {
                $([$($change_at),*] => Some(($action, Box::pin($change))),)*
                _ => None,
            }
        }
    };
}

routes! {
    visit;
    pages {
        [] => overview::show(visit),
        ["map"] => map::show(visit),
        ["doctor"] => doctor::show(visit),
        ["events"] => events::list(visit),
        ["clients"] => clients::list(visit),
        ["quotas"] => clients::quotas(visit),
        ["cost"] => cost::show(visit),
        ["balance"] => balance::plan(visit),
        ["moves"] => balance::moves(visit),
        ["mirrors"] => copies::mirrors(visit),
        ["tiers"] => copies::tiers(visit),
        ["backups"] => backups::list(visit),
        ["brokers"] => broker::list(visit),
        ["brokers", broker] => broker::show(visit, broker),
        ["quorum"] => quorum::show(visit),

        ["topics"] => topics::list(visit),
        ["new-topic"] => async { Ok(topics::form(visit)) },
        ["topics", topic] => topic::show(visit, topic, ""),
        ["topics", topic, "partitions"] => topic::show(visit, topic, "partitions"),
        ["topics", topic, "readers"] => topic::show(visit, topic, "readers"),
        ["topics", topic, "dead-letters"] => topic::show(visit, topic, "dead-letters"),
        ["topics", topic, "table"] => topic::show(visit, topic, "table"),
        ["topics", topic, "settings"] => topic::show(visit, topic, "settings"),
        ["topics", topic, "delete"] => topic::show(visit, topic, "delete"),

        ["groups"] => groups::list(visit),
        ["groups", group] => groups::show(visit, group),
        ["groups", group, "reset"] => reset::show(visit, group),
        ["transactions"] => transactions::list(visit),
        ["transactions", transaction] => transactions::show(visit, transaction),
        ["streams"] => streams::list(visit),
        ["streams", group] => streams::show(visit, group),
        ["queues"] => queues::list(visit),
        ["queues", queue] => queues::show(visit, queue),
        ["schedules"] => schedules::list(visit),
        ["schedules", inbox] => schedules::show(visit, inbox),
        ["acls"] => acls::list(visit),
        ["users"] => users::list(visit),
        ["my-access"] => my_access::show(visit),

        ["topics", topic, "produce"] => topic::show(visit, topic, "produce"),
        ["topics", topic, "records", partition, offset] => record::show(visit, topic, partition, offset),
        ["topics", topic, "records", partition, offset, "send"] => resend::show(visit, topic, partition, offset),
        ["databases"] => databases::list(visit),
        ["databases", copy] => databases::show(visit, copy),
        ["connectors"] => connectors::list(visit),
        ["connectors", connector] => connectors::show(visit, connector, ""),
        ["connectors", connector, "offsets"] => connectors::show(visit, connector, "offsets"),
        ["connectors", connector, "dead-letters"] => connectors::show(visit, connector, "dead-letters"),
        ["connectors", connector, "edit"] => connectors::edit::show(visit, Some(connector)),
        ["connectors", connector, "edit", "check"] => connectors::edit::show(visit, Some(connector)),
        ["new-connector"] => connectors::edit::show(visit, None),
        ["new-connector", "check"] => connectors::edit::show(visit, None),
        ["schemas"] => schemas::list(visit),
        ["schemas", subject] => schemas::subject::show(visit, subject, ""),
        ["schemas", subject, "changes"] => schemas::subject::show(visit, subject, "changes"),
        ["schemas", subject, "users"] => schemas::subject::show(visit, subject, "users"),
        ["schemas", subject, "settings"] => schemas::subject::show(visit, subject, "settings"),
        ["schema-settings"] => schemas::settings::show(visit),
        ["new-schema"] => schemas::register::show(visit),
        ["new-schema", "check"] => schemas::register::show(visit),
    }
    downloads {
        ["topics", topic, "records", partition, offset, "key"] => record::download(visit, topic, partition, offset, "key"),
        ["topics", topic, "records", partition, offset, "value"] => record::download(visit, topic, partition, offset, "value"),
        ["topics", topic, "export.jsonl"] => export(visit, topic, Format::JsonLines),
        ["topics", topic, "export.csv"] => export(visit, topic, Format::Csv),
    }
    checks {
        ["connectors", connector, "edit", "check"] => connectors::edit::show(visit, Some(connector)),
        ["new-connector", "check"] => connectors::edit::show(visit, None),
        ["new-schema", "check"] => schemas::register::check(visit),
    }
    changes {
        ["new-topic"] as "create-topic" => topics::create(visit),
        ["topics", topic, "partitions"] as "add-partitions" => topic::add_partitions(visit, topic),
        ["topics", topic, "settings"] as "alter-topic" => settings::change(visit, topic),
        ["topics", topic, "delete"] as "delete-topic" => topic::delete(visit, topic),
        ["groups", group] as "delete-group" => groups::delete(visit, group),
        ["groups", group, "reset"] as "reset-offsets" => reset::apply(visit, group),
        ["transactions", transaction] as "abort-transaction" => transactions::abort(visit, transaction),
        ["schedules", inbox] as "cancel-scheduled-record" => schedules::cancel(visit, inbox),
        ["quotas"] as "alter-quota" => clients::change_quota(visit),
        ["acls"] as "alter-acls" => acls::change(visit),
        ["users"] as "alter-user" => users::change(visit),

        ["topics", topic, "produce"] as "produce" => produce::send(visit, topic),
        ["connectors", connector] as "control-connector" => connectors::change(visit, connector),
        ["connectors", connector, "edit"] as "alter-connector" => connectors::edit::save(visit, Some(connector)),
        ["connectors", connector, "offsets"] as "alter-connector-offsets" => connectors::offsets::change(visit, connector),
        ["new-connector"] as "create-connector" => connectors::edit::save(visit, None),
        ["topics", topic, "records", partition, offset, "send"] as "send-again" => resend::send(visit, topic, partition, offset),
        ["topics", topic, "dead-letters"] as "send-back" => letters::send_back(visit, topic),
        ["new-schema"] as "register-schema" => schemas::register::register(visit),
        ["schemas", subject] as "delete-schema-version" => schemas::subject::delete_version(visit, subject),
        ["schemas", subject, "settings"] as "alter-subject" => schemas::settings::change(visit, Some(subject)),
        ["schema-settings"] as "alter-registry" => schemas::settings::change(visit, None),
    }
}

/// Returns every address behind the login, such as `/topics/{topic}/settings`.
pub fn routes() -> Vec<(RouteKind, String)> {
    let segment = |text: &&str| match text.strip_prefix('"') {
        Some(literal) => literal.trim_end_matches('"').to_owned(),
        None => format!("{{{text}}}"),
    };
    let path = |segments: &[&str]| {
        format!(
            "/{}",
            Vec::from_iter(segments.iter().map(segment)).join("/")
        )
    };
    ROUTES
        .iter()
        .map(|(kind, segments)| (*kind, path(segments)))
        .collect()
}
