//! Klamm beside Kafka on Java 17, whose verdicts `make.sh` has recorded.

use std::collections::BTreeSet;
use std::fs;

use klamm_net::SecuritySettings;
use klamm_net::tls::{Chain, Judge, TlsAcceptor, unstable};
use klamm_random::Random;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::{assert_says, connect, outcome, with};

/// All that Java accepts and Klamm refuses, with the reason that Klamm gives.
const REFUSED_HERE: [(&str, &str); 9] = [
    (
        "by-rsa1024.pem",
        "its CA \"CN=by-rsa1024-ca\" was rejected: its RSA key has 1024 bits",
    ),
    (
        "key-rsa1024.pem",
        "its RSA key has 1024 bits, which is too weak",
    ),
    (
        "middle-sha1.pem",
        "was rejected: it is signed with SHA-1, which is too weak",
    ),
    (
        "p256-sha1.pem",
        "it is signed with SHA-1, which is too weak",
    ),
    ("rsa-sha1.pem", "it is signed with SHA-1, which is too weak"),
    ("key-ed448.pem", "its key is Ed448"),
    ("p256-sha224.pem", "SHA-224, which is not supported"),
    ("rsa-sha224.pem", "SHA-224, which is not supported"),
    (
        "root-constrained.pem",
        "its name constraints do not allow \"localhost\"",
    ),
];

/// The accepted chains whose path webpki does not verify.
const BEYOND_WEBPKI: [&str; 6] = [
    // Forms that webpki refuses.
    "authority-as-leaf from-1969 version-1",
    // Name constraints of other kinds than hosts and addresses.
    "directory-inside mail-inside uri-inside",
    // Signatures that ring lacks.
    "p256-sha512 p384-sha512 p521-sha256 p521-sha512 pss-max",
    // Critical extensions about policies.
    "policy-critical policy-in-middle policy-mapping-any policy-mapping-inhibited policy-mapping-other",
    "policy-specific-other policy-specific-same policy-strict-any policy-strict-same",
    // In the trust store themselves.
    "trusted-for-mail trusted-itself",
];

/// Parts of Java's reasons, and what Klamm says for the same cause.
const REASONS: [(&str, &str); 21] = [
    (
        "name constraints check failed",
        "its name constraints do not allow",
    ),
    (
        "unrecognized critical extension",
        "is critical, and is not supported",
    ),
    ("NotAfter", "expired"),
    ("NotBefore", "not valid yet"),
    ("Signature does not match", UNTRUSTED),
    ("No installed provider supports this key", UNTRUSTED),
    ("unable to find valid certification path", UNTRUSTED),
    ("Path does not chain", UNTRUSTED),
    ("Path does not chain", "it was reissued"),
    ("TrustAnchor with subject \"CN=root-no-authority", UNTRUSTED),
    ("No subject alternative DNS name", "not valid for name"),
    ("pathLenConstraint", "allows 0 CAs below it, not 1"),
    ("keyCertSign", "lacks keyCertSign"),
    ("this is not a CA", "lacks CA:TRUE"),
    ("Netscape cert type", "Netscape certificate type"),
    ("critical policy qualifiers", "critical and have qualifiers"),
    ("policy tree is null", "lacks a certificate policy"),
    ("TLS server authentication", "lacks serverAuth"),
    ("TLS client authentication", "lacks clientAuth"),
    ("MD5withRSA", "MD5, which is too weak"),
    ("digital signatures", "lacks digitalSignature"),
];
const UNTRUSTED: &str = "it is not signed by any CA in the trust store";

pub(crate) fn path(file: &str) -> String {
    format!("{}/tests/tls/java/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the file, the use, and the principal or Java's reason.
fn verdicts() -> Vec<(
    &'static str,
    &'static str,
    Result<&'static str, &'static str>,
)> {
    let verdict = |line: &'static str| match line.split('\t').collect::<Vec<_>>()[..] {
        [file, role, "refused", reason] => (file, role, Err(reason)),
        [file, role, principal] => (file, role, Ok(&principal["User:".len()..])),
        _ => panic!("{line}"),
    };
    include_str!("verdicts.tsv").lines().map(verdict).collect()
}

/// Returns the settings of one side, with the key of one file and the trust store of another.
pub(crate) fn side(own: &str, trusted: &str) -> SecuritySettings {
    let [own, trusted] =
        [own, trusted].map(|file| fs::read_to_string(path(&format!("chains/{file}"))).unwrap());
    let (key, chain) = own.split_at(own.find("-----BEGIN CERT").unwrap());
    SecuritySettings::from_iter([
        ("ssl.keystore.key", key),
        (
            "ssl.keystore.certificate.chain",
            chain.split_once("TRUSTED").unwrap().0,
        ),
        (
            "ssl.truststore.certificates",
            trusted.split_once("TRUSTED").unwrap().1,
        ),
        ("ssl.client.auth", "required"),
    ])
}

fn read(bytes: &[u8], password: Option<&str>) -> Result<Chain, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    Chain::read(file.path().to_str().unwrap(), password)
}

fn judged(file: &str, role: &str) -> Result<String, String> {
    let settings = side(file, file);
    let chain = read(
        settings
            .get("ssl.keystore.certificate.chain")
            .unwrap()
            .as_bytes(),
        None,
    )?;
    let judge = Judge::new(&settings).unwrap();
    let names = if role == "client" {
        judge.client(&chain)
    } else {
        judge.server(&chain, Some("localhost"))
    };
    names.map(|names| names.subject)
}

#[test]
fn chains_get_the_verdict_and_the_principal_of_java() {
    let mut differences = Vec::new();
    for (file, role, java) in verdicts()
        .into_iter()
        .filter(|(_, role, _)| *role != "store")
    {
        let own = judged(file, role);
        let is_right = match (
            java,
            REFUSED_HERE.iter().find(|(listed, _)| *listed == file),
            &own,
        ) {
            (Ok(_), Some((_, reason)), own) => own.as_ref().is_err_and(|own| own.contains(reason)),
            (Ok(java), None, own) => own.as_deref() == Ok(java),
            (Err(java), _, Err(own)) => REASONS
                .iter()
                .any(|(theirs, ours)| java.contains(theirs) && own.contains(ours)),
            (Err(_), _, Ok(_)) => false,
        };
        differences
            .extend((!is_right).then(|| format!("{file} as {role}: {own:?}; Java: {java:?}")));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn webpki_verifies_every_accepted_path_that_it_can() {
    let accepted = verdicts()
        .into_iter()
        .filter(|(file, role, _)| *role == "client" && judged(file, role).is_ok());
    let needs_java = |file: &&str| {
        let settings = side(file, file);
        let chain = read(
            settings
                .get("ssl.keystore.certificate.chain")
                .unwrap()
                .as_bytes(),
            None,
        )
        .unwrap();
        !unstable::is_verified_by_webpki(&Judge::new(&settings).unwrap(), &chain)
    };
    let others = accepted
        .map(|(file, ..)| file)
        .filter(needs_java)
        .map(|file| file.trim_end_matches(".pem"));
    let listed = BEYOND_WEBPKI.iter().flat_map(|names| names.split(' '));
    assert_eq!(others.collect::<BTreeSet<_>>(), listed.collect());
}

#[test]
fn the_entry_point_for_fuzzing_reaches_a_verdict() {
    let examine = |file: &str| {
        let certificates = CertificateDer::pem_file_iter(path(&format!("chains/{file}"))).unwrap();
        unstable::examine_der(
            &certificates
                .flat_map(|der| der.unwrap().to_vec())
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(
        ["ordinary.pem", "dns-inside.pem", "dns-outside.pem"].map(examine),
        [true, true, false]
    );
    assert!(!unstable::examine_der(&[]));
}

#[tokio::test]
async fn handshakes_end_as_the_check_foretells() {
    let unusable_keys = ["key-rsa1024.pem", "key-ed448.pem"];
    for (file, role, _) in verdicts() {
        if role == "store" || unusable_keys.contains(&file) {
            continue;
        }
        let foretold = outcome(judged(file, role));
        let versions = if file.starts_with("key-") {
            &["TLSv1.3", "TLSv1.2"][..]
        } else {
            &["TLSv1.3"][..]
        };
        for version in versions {
            let (judge, judged) = (side("ordinary.pem", file), side(file, "ordinary.pem"));
            let judged = with(judged, "ssl.enabled.protocols", version);
            let said = match role {
                "client" => outcome(connect(&judge, &judged).await.0),
                _ => outcome(
                    connect(&with(judged, "ssl.client.auth", "none"), &judge)
                        .await
                        .1,
                ),
            };
            assert!(
                said.ends_with(&foretold),
                "{file} as {role} in {version}: {said}, not {foretold}"
            );
        }
    }
}

#[test]
fn stores_that_kafka_opens_are_opened() {
    for (file, _, kafka) in verdicts()
        .into_iter()
        .filter(|(_, role, _)| *role == "store")
    {
        let location = path(&format!("stores/{file}"));
        if file.starts_with("trust") {
            let judge = Judge::new(&SecuritySettings::from_iter([(
                "ssl.truststore.location",
                &location,
            )]));
            assert_says(
                &outcome(judge),
                if kafka.is_ok() {
                    "accepted"
                } else {
                    "password is missing"
                },
            );
            continue;
        }
        // Klamm also opens the PEM keys that Kafka cannot: PBES2, and 3DES with two keys.
        assert!(kafka == Ok("CN=store") || file.ends_with(".pem"), "{file}");
        let has_own_password = file.ends_with(".pem") || file.contains("own-password");
        let settings = SecuritySettings::from_iter([
            ("ssl.keystore.location", location.as_str()),
            ("ssl.keystore.password", "store-secret"),
            (
                "ssl.key.password",
                if has_own_password { "key-secret" } else { "" },
            ),
        ]);
        let chain = Chain::of_key_store(&settings).unwrap().unwrap();
        let judge = Judge::new(&side("ordinary.pem", "ordinary.pem")).unwrap();
        assert_eq!(
            judge.client(&chain).map(|names| names.subject).as_deref(),
            Ok("CN=store"),
            "{file}"
        );
        if has_own_password {
            let refusal = outcome(TlsAcceptor::new(&with(
                settings,
                "ssl.key.password",
                "other",
            )));
            assert_says(&refusal, "ssl.key.password is missing or wrong");
        }
    }
}

#[test]
fn no_changed_certificate_is_accepted_and_no_damage_panics() {
    let mut random = Random::new(1);
    let mut damaged = |bytes: &[u8]| {
        let mut bytes = bytes.to_vec();
        let at = random.index(bytes.len());
        bytes[at] ^= 1 << random.below(8);
        bytes
    };
    let judge = Judge::new(&side("ordinary.pem", "ordinary.pem")).unwrap();
    for file in ["ordinary.pem", "policy-qualified.pem", "subject-bmp.pem"] {
        let der = CertificateDer::from_pem_file(path(&format!("chains/{file}"))).unwrap();
        assert!(judge.client(&read(&der, None).unwrap()).is_ok());
        for _ in 0..300 {
            let changed = damaged(&der);
            assert!(
                read(&changed, None)
                    .and_then(|chain| judge.client(&chain))
                    .is_err(),
                "{changed:?}"
            );
        }
    }
    // Without a password no MAC keeps the damage from the parser.
    let store = fs::read(path("stores/trust-plain.p12")).unwrap();
    for _ in 0..500 {
        assert!(read(&damaged(&store), None).is_err());
    }
    assert!(read(&[0x30, 0x80].repeat(100_000), None).is_err());
}
