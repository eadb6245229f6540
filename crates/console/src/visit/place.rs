//! A cluster's pages lie below the path of a reverse proxy, and below the cluster's name.
//!
//! Pages write their addresses as if they lay at the root. One pass over each finished answer moves them, so
//! no page can forget it. An address that begins with `/clusters/` names its cluster itself.

use reqwest::Url;

use crate::ServerError;

const CLUSTERS: &str = "/clusters/";
const ADDRESS_ATTRIBUTES: [&str; 6] = [
    " href",
    " action",
    " formaction",
    " src",
    " data-tail",
    " data-href",
];

/// The part of an address that comes before a page's own path.
#[derive(Clone, Default)]
pub(crate) struct PathPrefix {
    /// The proxy's path, without a `/` at its end.
    pub(crate) base: String,
    /// `/clusters/NAME` on a console with several.
    cluster: String,
}

/// Reads the address at which browsers open the console.
pub(crate) fn public_url(text: &str) -> Result<Url, ServerError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-_.~".contains(&byte);
    let is_usable = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && (url.username(), url.password(), url.query(), url.fragment())
                == ("", None, None, None)
            && url.path().bytes().all(is_plain)
            && !url.path().contains("//")
    };
    Url::parse(text)
        .ok()
        .filter(is_usable)
        .ok_or(ServerError::PublicUrl)
}

/// Returns the cluster's name that a path begins with, and the rest of the path.
pub(crate) fn split_cluster(path: &str) -> (Option<&str>, &str) {
    let Some(rest) = path.strip_prefix(CLUSTERS) else {
        return (None, path);
    };
    let (name, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    (Some(name), if rest.is_empty() { "/" } else { rest })
}

impl PathPrefix {
    pub(crate) fn new(public: Option<&Url>, cluster: Option<&str>) -> Self {
        Self {
            base: public
                .map_or("", Url::path)
                .trim_end_matches('/')
                .to_owned(),
            cluster: cluster
                .map(|name| format!("{CLUSTERS}{name}"))
                .unwrap_or_default(),
        }
    }

    pub(crate) fn is_root(&self) -> bool {
        self.base.is_empty() && self.cluster.is_empty()
    }

    /// Takes the proxy's path off a request's, unless the proxy has done that.
    pub(crate) fn strip<'p>(&self, path: &'p str) -> &'p str {
        match path.strip_prefix(&self.base) {
            Some("") => "/",
            Some(rest) if rest.starts_with('/') => rest,
            _ => path,
        }
    }

    /// Moves one address. One that does not begin at the root stays.
    pub(crate) fn address(&self, address: &str) -> String {
        self.prefix(address).concat() + address
    }

    /// Moves the addresses in a page. `maud` escapes quotes in all texts and values, so `="` always opens an
    /// attribute or ends a value, and no `/` follows the end of a value.
    pub(crate) fn markup(&self, html: &str) -> String {
        let mut moved = String::with_capacity(html.len() * 9 / 8);
        let mut rest = html;
        while let Some(at) = rest.find("=\"/") {
            let is_address = ADDRESS_ATTRIBUTES
                .iter()
                .any(|name| rest[..at].ends_with(name));
            let (before, after) = rest.split_at(at + 2);
            moved.push_str(before);
            if is_address {
                moved.extend(self.prefix(after));
            }
            rest = after;
        }
        moved + rest
    }

    fn prefix(&self, address: &str) -> [&str; 2] {
        match address {
            _ if !address.starts_with('/') => ["", ""],
            _ if address.starts_with(CLUSTERS) => [&self.base, ""],
            _ => [&self.base, &self.cluster],
        }
    }
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn addresses_move_and_data_stays() {
        let place = PathPrefix::new(
            Some(&public_url("https://ops.invalid/kafka/").unwrap()),
            Some("eu"),
        );
        let data = r#"<a href="/topics">"#;
        let page = |[own, other]: [&str; 2]| {
            html! { a href=(own) title=(data) { (data) } a href=(other) {} a href="#top" {} input value="/etc"; }.into_string()
        };
        assert_eq!(
            place.markup(&page(["/topics", "/clusters/us"])),
            page(["/kafka/clusters/eu/topics", "/kafka/clusters/us"])
        );
        assert_eq!(
            ["/kafka", "/kafka/map", "/kafkas", "/map"].map(|it| place.strip(it)),
            ["/", "/map", "/kafkas", "/map"]
        );
        for wrong in [
            "ops.invalid/kafka",
            "https://ops.invalid//a",
            "https://ops.invalid/a;b",
            "https://u@ops.invalid",
        ] {
            assert!(public_url(wrong).is_err(), "{wrong}");
        }
    }
}
