//! SCRAM users. A password never comes back in a page.

use klamm_client::{ScramCredentialInfo, ScramMechanism};
use klamm_operations::logins::BrokerLogins;
use maud::{Html, html};

use super::done;
use crate::address::Fields;
use crate::cluster::View;
use crate::problem::{Problem, Result};
use crate::text;
use crate::view::listing::Listing;
use crate::view::table::Column::{Action, Long, Short};
use crate::view::{Page, empty, form};
use crate::visit::Visit;

/// The default of Kafka's tools.
const ITERATIONS: u32 = 4096;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    // A request that names no user describes all.
    let users = visit
        .cluster
        .admin
        .describe_user_scram_credentials(&[])
        .await?;
    let users = users.iter().filter(|(name, _)| visit.fields.selects(name));
    // Each credential is a row. Its number gives its confirmation dialog an id that is unique on the page.
    let rows: Vec<_> = users
        .flat_map(|(name, all)| all.iter().map(move |credential| (name, credential)))
        .enumerate()
        .collect();

    let nothing = empty(
        "No SCRAM users yet",
        "PLAIN, OAuth, Kerberos and certificate users are managed outside the cluster.",
    );
    let table = Listing::new(visit, &rows)
        .column(Long("User"), |(_, (name, _))| text::name(name))
        .by("name", |(_, (name, _))| *name)
        .column(Short("Mechanism"), |(_, (_, credential))| {
            credential.mechanism.mechanism_name()
        })
        .by("mechanism", |(_, (_, credential))| {
            credential.mechanism.mechanism_name()
        })
        .column(Short("Iterations"), |(_, (_, credential))| {
            credential.iterations
        })
        .by("iterations", |(_, (_, credential))| {
            f64::from(credential.iterations)
        })
        .column(Short("Rights"), |(_, (name, _))| {
            let query = Fields::default().query_with(&[("q", &format!("User:{name}"))]);
            html! { a href={ "/acls" (query) } { "ACLs" } }
        })
        .column(Action, |(number, (name, credential))| {
            let mechanism = credential.mechanism.mechanism_name();
            let question =
                format!("Delete the {mechanism} password of {name}? The user's ACLs are kept.");
            // Browsers rewrite line breaks in plain fields, and the name has to come back exactly.
            let fields = form::exact("delete", &[("user", name), ("mechanism", mechanism)]);
            form::confirm(&format!("delete-{number}"), "Delete", &question, fields)
        })
        .or(nothing);
    Ok(Page::new(
        "Users",
        html! { (addition(&visit.fields)) (form::filter(&visit.fields, "Filter by name", html! {})) (table) },
    ))
}

pub(super) async fn change(visit: &Visit) -> Result<String> {
    let View { admin, changes, .. } = &*visit.cluster;
    let fields = &visit.fields;
    if let Some(deleted) = form::read_exact(fields, "delete") {
        let user = deleted.get("user");
        let mechanism = mechanism(&deleted)?;
        visit.record("delete", user);
        let logins = BrokerLogins::read(admin).await?;
        if let Some(reason) = logins.dependence_on_user(user, &[mechanism]) {
            return Err(Problem::invalid(format!("Nothing was deleted: {reason}.")));
        }
        changes
            .delete_user_scram_credential(user, mechanism)
            .await?;
    } else {
        fields.required("password")?;
        let info = ScramCredentialInfo {
            mechanism: mechanism(fields)?,
            iterations: ITERATIONS,
        };
        visit.record("set-password", fields.get("user"));
        changes
            .set_user_scram_credential(fields.required("user")?, info, fields.get("password"))
            .await?;
    }
    Ok(done(&["users"], "saved"))
}

fn mechanism(fields: &Fields) -> Result<ScramMechanism> {
    let found = ScramMechanism::ALL
        .iter()
        .find(|mechanism| mechanism.mechanism_name() == fields.get("mechanism"));
    found
        .copied()
        .ok_or_else(|| Problem::invalid("Choose a mechanism."))
}

fn addition(fields: &Fields) -> Html {
    let mechanisms = ScramMechanism::ALL
        .iter()
        .map(|mechanism| (mechanism.mechanism_name(), mechanism.mechanism_name()));
    html! {
        details.card.changes open[fields.has("mechanism")] {
            summary { "Add a user or change a password" }
            form.row method="post" {
                (form::input(fields, "user", "User", ""))
                label { "Password" input type="password" name="password" autocomplete="new-password" required; }
                (form::select(fields, "mechanism", "Mechanism", mechanisms))
                button.primary { "Save user" }
            }
        }
    }
}
