//! The style sheet, the script and the icon, which are compiled into the binary.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::LazyLock;

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};

const ASSETS: [(&str, &str, &str); 3] = [
    ("/console.css", "text/css; charset=utf-8", include_str!("../../assets/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("../../assets/console.js")),
    ("/icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")),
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

pub(crate) fn find(path: &str) -> Option<Response> {
    let (_, media_type, content) = ASSETS.into_iter().find(|(known, ..)| *known == path)?;
    Some(
        ([(CONTENT_TYPE, media_type), (CACHE_CONTROL, "max-age=31536000, immutable")], content)
            .into_response(),
    )
}
