//! Who passes the guard against other sites' pages.

use klamm_http::guard::{Foreign, Guard};

const BROWSER: (&str, &str) = (
    "user-agent",
    "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0",
);

fn guard() -> Guard {
    Guard::new(
        &["Node.example:9404".to_owned(), String::new()],
        &["https://ui.example".to_owned()],
    )
}

fn check(guard: &Guard, method: &str, headers: &[(&str, &str)]) -> Result<(), Foreign> {
    guard.check(method, &|name| {
        Some(
            headers
                .iter()
                .find(|(known, _)| *known == name)?
                .1
                .as_bytes(),
        )
    })
}

#[test]
fn programs_pass_under_any_name() {
    let host = ("host", "behind-a-proxy.example");
    for agent in [
        "Prometheus/3.5.0",
        "curl/8.14.1",
        "Java/17.0.9",
        "kube-probe/1.33",
        "GitHub-Hookshot/1",
    ] {
        assert_eq!(
            check(&guard(), "POST", &[host, ("user-agent", agent)]),
            Ok(()),
            "{agent}"
        );
    }
    assert_eq!(
        check(&guard(), "POST", &[host, ("sec-fetch-mode", "cors")]),
        Ok(()),
        "fetch of Node.js"
    );
    assert_eq!(
        check(&guard(), "POST", &[host, ("origin", "events.example")]),
        Ok(()),
        "CloudEvents"
    );
    assert_eq!(
        check(&guard().checking_every_host(true), "GET", &[host]),
        Err(Foreign::Host)
    );
}

#[test]
fn browsers_need_an_address_or_a_known_name() {
    for host in [
        "localhost",
        "LOCALHOST:1",
        "127.0.0.1:80",
        "[::1]",
        "[::1]:80",
        "node.example:443",
    ] {
        assert_eq!(
            check(&guard(), "GET", &[BROWSER, ("host", host)]),
            Ok(()),
            "{host}"
        );
    }
    for host in [
        "other.example",
        "localhost.example:80",
        "127.0.0.1.example",
        "localhost:1@a.example",
        "",
    ] {
        for sign in [
            BROWSER,
            ("sec-fetch-site", "same-origin"),
            ("origin", "https://ui.example"),
        ] {
            assert_eq!(
                check(&guard(), "GET", &[sign, ("host", host)]),
                Err(Foreign::Host),
                "{host}"
            );
        }
    }
}

#[test]
fn only_listed_pages_make_changes() {
    let host = ("host", "localhost");
    for method in ["POST", "PUT", "PATCH", "DELETE"] {
        assert_eq!(
            check(&guard(), method, &[host, ("origin", "https://ui.example")]),
            Ok(())
        );
        for origin in [
            "http://ui.example",
            "http://localhost",
            "null",
            "https://ü.example",
        ] {
            assert_eq!(
                check(&guard(), method, &[host, ("origin", origin)]),
                Err(Foreign::Origin),
                "{origin}"
            );
        }
    }
    let open = Guard::new(&["*".to_owned()], &["*".to_owned()]);
    assert_eq!(
        check(&open, "POST", &[("host", "a.example"), ("origin", "null")]),
        Ok(())
    );
}
