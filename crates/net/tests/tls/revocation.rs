//! Revocation lists that OpenSSL made (`java/make.sh`).

use klamm_net::tls::{Judge, StoreDigest};

use crate::java::{path, side};
use crate::{assert_says, connect, outcome, with};

#[tokio::test]
async fn a_revoked_certificate_is_refused_and_so_is_all_below_it() {
    let cases = [
        ("ordinary.pem", "ordinary.pem", "certificate: it is revoked"),
        ("ordinary.pem", "ordinary.der", "certificate: it is revoked"),
        ("ordinary.pem", "middle.pem", "accepted"),
        ("with-root.pem", "ordinary.pem", "accepted"),
        (
            "with-root.pem",
            "with-root.pem",
            "certificate: it is revoked",
        ),
        (
            "with-root.pem",
            "middle.pem",
            "its CA \"CN=ca\" was rejected: it is revoked",
        ),
        (
            "trusted-middle.pem",
            "middle.pem",
            "its CA \"CN=ca\" was rejected: it is revoked",
        ),
    ];
    for (shown, list, expected) in cases {
        let (judge, judged) = (side("usage-signs.pem", shown), side(shown, "ordinary.pem"));
        let list = path(&format!("lists/{list}"));
        assert_says(
            &outcome(
                connect(
                    &with(judge.clone(), "klamm.ssl.crl.location", &list),
                    &judged,
                )
                .await
                .0,
            ),
            expected,
        );
        assert_says(
            &outcome(
                connect(&judged, &with(judge, "ssl.crl.location", &list))
                    .await
                    .1,
            ),
            expected,
        );
    }
}

#[tokio::test]
async fn a_list_in_the_trust_store_counts_too() {
    let usual = side("ordinary.pem", "ordinary.pem");
    let list = std::fs::read_to_string(path("lists/ordinary.pem")).unwrap();
    let trusted = list + usual.get("ssl.truststore.certificates").unwrap();
    let server = with(usual.clone(), "ssl.truststore.certificates", &trusted);
    assert_says(&outcome(connect(&server, &usual).await.0), "it is revoked");
}

#[test]
fn a_file_that_cannot_revoke_anything_is_an_error() {
    let usual = side("ordinary.pem", "ordinary.pem");
    let cases = [
        ("lists/forged.pem", "is not signed by the trusted CA"),
        ("chains/ordinary.pem", "holds no revocation list"),
        ("stores/trust-plain.p12", "not a valid revocation list"),
        ("missing", "No such file"),
    ];
    for (file, expected) in cases {
        assert_says(
            &outcome(Judge::new(&with(
                usual.clone(),
                "ssl.crl.location",
                &path(file),
            ))),
            expected,
        );
    }
    let digest = |list| StoreDigest::read(&with(usual.clone(), "ssl.crl.location", &path(list)));
    assert_ne!(digest("lists/ordinary.pem"), digest("lists/middle.pem"));
}

#[tokio::test]
async fn where_lists_are_required_every_authority_needs_one() {
    let server = with(
        side("usage-signs.pem", "ordinary.pem"),
        klamm_net::tls::CHECK_REVOCATION,
        "true",
    );
    let server = with(server, "ssl.crl.location", &path("lists/ordinary.pem"));
    for (shown, expected) in [
        ("usage-signs.pem", "accepted"),
        ("with-root.pem", "there is none from its issuer"),
    ] {
        assert_says(
            &outcome(connect(&server, &side(shown, "ordinary.pem")).await.0),
            expected,
        );
    }
}

#[tokio::test]
async fn a_trusted_certificate_is_refused_below_a_revoked_authority_of_the_trust_store() {
    let trust_of = |file| {
        side(file, file)
            .get("ssl.truststore.certificates")
            .unwrap()
            .to_owned()
    };
    let trusted = trust_of("trusted-itself.pem") + &trust_of("trusted-middle.pem");
    let server = with(
        side("usage-signs.pem", "ordinary.pem"),
        "ssl.truststore.certificates",
        &trusted,
    );
    let client = side("trusted-itself.pem", "ordinary.pem");
    let cases = [
        ("ordinary.pem", "accepted"),
        ("middle.pem", "a CA above it in the trust store is revoked"),
    ];
    for (list, expected) in cases {
        let server = with(
            server.clone(),
            "ssl.crl.location",
            &path(&format!("lists/{list}")),
        );
        assert_says(&outcome(connect(&server, &client).await.0), expected);
    }
}
