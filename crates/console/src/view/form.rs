//! Labelled form fields. Each shows the value that the request had for it.

use maud::{Html, html};

use crate::address::Fields;

pub(crate) fn input(fields: &Fields, name: &str, label: &str, hint: &str) -> Html {
    html! {
        label {
            (label) input name=(name) value=(fields.get(name)) placeholder=(hint) autocomplete="off"
                autocapitalize="none" spellcheck="false";
        }
    }
}

/// Browsers drop the first line break of a text area, so one is added.
pub(crate) fn area(fields: &Fields, name: &str, label: &str, hint: &str, rows: u8) -> Html {
    html! {
        label {
            (label) textarea name=(name) rows=(rows) placeholder=(hint) spellcheck="false" {
                "\n" (fields.get(name))
            }
        }
    }
}

/// The options are values with their labels.
pub(crate) fn select<'o>(
    fields: &Fields,
    name: &str,
    label: &str,
    options: impl IntoIterator<Item = (&'o str, &'o str)>,
) -> Html {
    select_with(fields.get(name), name, label, options)
}

/// The same with a selected value of the caller's choice.
pub(crate) fn select_with<'o>(
    chosen: &str,
    name: &str,
    label: &str,
    options: impl IntoIterator<Item = (&'o str, &'o str)>,
) -> Html {
    html! {
        label { (label) select name=(name) {
            @for (value, text) in options {
                option value=(value) selected[value == chosen] { (text) }
            }
        } }
    }
}

pub(crate) fn checkbox(fields: &Fields, name: &str, label: &str) -> Html {
    html! { label.check { input type="checkbox" name=(name) checked[fields.has(name)]; (label) } }
}

pub(crate) fn hidden(name: &str, value: &str) -> Html {
    html! { input type="hidden" name=(name) value=(value); }
}

/// The filter above a list, with further fields.
pub(crate) fn filter(fields: &Fields, hint: &str, more: Html) -> Html {
    html! { form.row role="search" { (input(fields, "q", "Filter", hint)) (more) button { "Apply" } } }
}

/// A button that asks before it posts `fields`. Popovers need no script; `id` must be unique on the page.
pub(crate) fn confirm(id: &str, label: &str, question: &str, fields: Html) -> Html {
    confirm_to("", id, label, question, fields)
}

/// The same for a form that posts to another address than its page's.
pub(crate) fn confirm_to(
    action: &str,
    id: &str,
    label: &str,
    question: &str,
    fields: Html,
) -> Html {
    html! {
        button.danger.changes type="button" popovertarget=(id) { (label) "…" }
        div.card.padded id=(id) popover role="dialog" aria-label=(label) {
            form.stack method="post" action=[(!action.is_empty()).then_some(action)] {
                p { (question) }
                (fields)
                div.actions {
                    button type="button" popovertarget=(id) popovertargetaction="hide" { "Cancel" }
                    button.primary.danger { (label) }
                }
            }
        }
    }
}

/// A hidden field for texts that must come back exactly. Browsers rewrite line breaks in plain fields.
pub(crate) fn exact(name: &str, texts: &[(&str, &str)]) -> Html {
    hidden(
        name,
        &form_urlencoded::Serializer::new(String::new())
            .extend_pairs(texts)
            .finish(),
    )
}

/// Returns the texts of an [`exact`] field.
pub(crate) fn read_exact(fields: &Fields, name: &str) -> Option<Fields> {
    fields
        .has(name)
        .then(|| Fields::parse(fields.get(name), b""))
}
