//! Which certificates are accepted, and under which name.

use crate::{assert_says, connect, outcome, stores, usual, with};

const UNTRUSTED: &str = "it is not signed by any CA in the trust store";

#[tokio::test]
async fn servers_and_clients_are_judged_alike() {
    let cases = [
        ("server.pem", "ca.pem", "accepted"),
        ("server.pem", "self-signed.pem", UNTRUSTED),
        ("self-signed.pem", "self-signed.pem", "accepted"),
        ("self-signed.pem", "ca.pem", "refused"),
        ("common-name.pem", "ca.pem", "accepted"),
        ("common-name.pem", "common-name.pem", "accepted"),
        ("of-leaf.pem", "common-name.pem", UNTRUSTED),
        ("version-1.pem", "ca.pem", "accepted"),
        ("version-1-expired.pem", "ca.pem", "it has expired"),
        (
            "version-1-expired.pem",
            "version-1-expired.pem",
            "it has expired",
        ),
        ("version-1-forged.pem", "ca.pem", UNTRUSTED),
        ("version-1-of-leaf.pem", "version-1.pem", UNTRUSTED),
    ];
    for (shown, trusted, expected) in cases {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let judged = with(stores(shown, "ca.pem"), "ssl.enabled.protocols", version);
            let judge = stores("server.pem", trusted);
            for said in [
                outcome(connect(&judge, &judged).await.0),
                outcome(connect(&judged, &judge).await.1),
            ] {
                assert_says(&format!("{shown}, {trusted}, {version}: {said}"), expected);
            }
        }
    }
}

#[tokio::test]
async fn the_host_name_is_checked_unless_that_is_switched_off() {
    let cases = [
        ("other-name.pem", "ca.pem"),
        ("long-name.pem", "ca.pem"),
        ("common-name-constrained.pem", "constrained.pem"),
        ("version-1-constrained.pem", "constrained.pem"),
    ];
    for (shown, trusted) in cases {
        let (server, client) = (stores(shown, "ca.pem"), stores("server.pem", trusted));
        let (accepted, connected) = connect(&server, &client).await;
        assert_says(&outcome(connected), "not valid for name \"localhost\"");
        assert_says(
            &outcome(accepted),
            "the client refused this server's certificate",
        );
        let unchecked = with(client, "ssl.endpoint.identification.algorithm", "");
        assert_eq!(outcome(connect(&server, &unchecked).await.1), "accepted");
    }
}

#[tokio::test]
async fn distinguished_names_are_written_as_java_writes_them() {
    let (accepted, _) = connect(&usual(), &stores("long-name.pem", "ca.pem")).await;
    let by_java = r"1.2.840.113549.1.9.1=#16086140622e74657374,CN=alice,OU=\ x\ ,O=A\, B \+ C\=\#1,L=Zürich,C=CH,DC=test";
    assert_eq!(accepted.unwrap().1.unwrap(), by_java);
}

#[tokio::test]
async fn a_client_without_a_certificate_gets_in_unless_one_is_required() {
    let client = with(usual(), "ssl.keystore.location", "");
    assert_says(
        &outcome(connect(&usual(), &client).await.0),
        "the client presented no certificate",
    );
    assert_eq!(
        connect(&with(usual(), "ssl.client.auth", "requested"), &client)
            .await
            .0
            .unwrap()
            .1,
        None
    );
}

#[tokio::test]
async fn versions_and_suites_have_to_overlap() {
    let cases = [
        ("ssl.enabled.protocols", "TLSv1.3", "TLSv1.1,TLSv1.2"),
        (
            "ssl.cipher.suites",
            "TLS_AES_128_GCM_SHA256",
            "TLS_AES_256_GCM_SHA384",
        ),
    ];
    for (name, one, other) in cases {
        let (server, client) = (with(usual(), name, one), with(usual(), name, other));
        assert_says(&outcome(connect(&server, &client).await.1), name);
        assert_eq!(outcome(connect(&client, &client).await.1), "accepted");
    }
}

#[test]
fn es512_is_checked_with_the_whole_message() {
    use klamm_net::tls::verify_es512;
    use p521::ecdsa::signature::Signer;

    let key = p521::ecdsa::SigningKey::from_slice(&[1; 66]).unwrap();
    let (point, signature): (_, p521::ecdsa::Signature) =
        (key.verifying_key().to_sec1_point(false), key.sign(b"a.b"));
    let verifies =
        |message: &[u8], signature: &[u8]| verify_es512(point.as_bytes(), message, signature);
    assert!(verifies(b"a.b", &signature.to_bytes()));
    assert!(!verifies(b"a.c", &signature.to_bytes()) && !verifies(b"a.b", &[0; 132]));
}
