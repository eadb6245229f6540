//! The style sheets, the scripts and the icon, which are compiled into the binary.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use maud::{Html, html};

const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// Every page loads all style sheets and scripts, in this order.
const ASSETS: &[(&str, &str, &str)] = &[
    (
        "/console.css",
        STYLE,
        include_str!("../../assets/console.css"),
    ),
    (
        "/console.js",
        SCRIPT,
        include_str!("../../assets/console.js"),
    ),
    ("/pages.css", STYLE, include_str!("../../assets/pages.css")),
    ("/pages.js", SCRIPT, include_str!("../../assets/pages.js")),
    ("/times.js", SCRIPT, include_str!("../../assets/times.js")),
    (
        "/icon.svg",
        "image/svg+xml",
        include_str!("../../assets/icon.svg"),
    ),
];

static VERSION: LazyLock<u64> = LazyLock::new(|| {
    let mut hasher = DefaultHasher::new();
    ASSETS.hash(&mut hasher);
    hasher.finish()
});

/// Returns an address that changes with the assets' content, so that browsers may keep them for good.
pub(super) fn address(path: &str) -> String {
    format!("{path}?{:x}", *VERSION)
}

/// Returns the elements that load the style sheets and scripts.
pub(super) fn links() -> Html {
    html! {
        @for (path, media_type, _) in ASSETS {
            @if *media_type == STYLE { link rel="stylesheet" href=(address(path)); }
            @if *media_type == SCRIPT { script type="module" src=(address(path)) {} }
        }
    }
}

pub(crate) fn find(path: &str) -> Option<Response> {
    let (_, media_type, content) = *ASSETS.iter().find(|(known, ..)| *known == path)?;
    Some(
        (
            [
                (CONTENT_TYPE, media_type),
                (CACHE_CONTROL, "max-age=31536000, immutable"),
            ],
            content,
        )
            .into_response(),
    )
}
