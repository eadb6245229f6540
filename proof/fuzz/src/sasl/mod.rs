//! Input: a byte that chooses the side, a byte that chooses the mechanism, and two messages with the byte 0xfe between them.
//!
//! UTF-8 does not have that byte, so it stands in no valid message.

mod accounts;
mod client;
mod proof;
mod server;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use klamm_security::jaas;
use klamm_security::sasl::scram::Hash;
use klamm_security::sasl::{Mechanism, Step};

use self::accounts::{Account, PASSWORD, TOKEN_ID, password};
use self::proof::Exchange;

const SEPARATOR: u8 = 0xfe;

/// The server reads the messages.
const SERVER: u8 = 0;
/// The same, but SCRAM's final message comes without its proof.
const SERVER_WITHOUT_PROOF: u8 = 1;
/// SCRAM's client reads the messages.
const CLIENT: u8 = 2;
/// The client logs in at the server with a user and a password, or with a token and an extension.
const BOTH: u8 = 3;
/// The first message is a JAAS setting or file.
const JAAS: u8 = 4;

const MECHANISMS: [Mechanism; 4] = [
    Mechanism::Plain,
    Mechanism::Scram(Hash::Sha256),
    Mechanism::Scram(Hash::Sha512),
    Mechanism::OauthBearer,
];

/// Returns whether the login succeeds, or the text has a login module.
pub fn run(input: &[u8]) -> bool {
    let [side, mechanism, messages @ ..] = input else {
        return false;
    };
    let mechanism = MECHANISMS[usize::from(*mechanism) % MECHANISMS.len()];
    let mut messages = messages.splitn(2, |byte| *byte == SEPARATOR);
    let first = messages.next().unwrap_or_default();
    let second = messages.next().unwrap_or_default();
    let lossy = String::from_utf8_lossy;

    match (side % 5, mechanism) {
        (JAAS, _) => login_modules(&lossy(first)),
        (BOTH, Mechanism::OauthBearer) => client::with_token(&lossy(first), &lossy(second)),
        (BOTH, _) => client::with_password(mechanism, &lossy(first), &lossy(second)),
        (CLIENT, Mechanism::Scram(hash)) => client::scram(hash, first, second),
        (side, Mechanism::Scram(hash)) => {
            server::scram(hash, first, second, side == SERVER_WITHOUT_PROOF)
        }
        (_, Mechanism::OauthBearer) => server::oauthbearer(first, second),
        _ => server::plain(first),
    }
}

/// A module stays the same when it is written and read again. That is how it gets from a file into a setting.
fn login_modules(text: &str) -> bool {
    let mut modules = jaas::parse(text).unwrap_or_default();
    modules.extend(
        jaas::parse_file(text)
            .unwrap_or_default()
            .into_values()
            .flatten(),
    );

    for module in &modules {
        let written = module.to_text();
        assert_eq!(jaas::parse(&written), Ok(vec![module.clone()]), "{written}");
    }
    !modules.is_empty()
}

/// Returns a message that Klamm has written or accepted.
fn text(message: &[u8]) -> &str {
    str::from_utf8(message).expect("a valid message is UTF-8")
}

const SETTING: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
    username="admin" password='a;b="c' /* user_x="y" */ user_bob="\"\\\101\n"; a.B Optional debug=true;"#;
const FILE: &str = r#"// Users.
KafkaServer { a.Plain required user_a="}"; b.Scram sufficient; };
"in.KafkaServer" { c.OAuthBearer requisite unsecuredLoginStringClaim_sub="alice"; };"#;

pub(crate) fn first_inputs() -> Vec<(String, Vec<u8>)> {
    let mut inputs = Vec::new();
    let mut add = |name: &str, side: u8, mechanism: Mechanism, [first, second]: [&str; 2]| {
        let index = MECHANISMS.iter().position(|known| *known == mechanism);
        let choices = [side, index.expect("a mechanism") as u8];
        let input = [&choices, first.as_bytes(), &[SEPARATOR], second.as_bytes()].concat();
        inputs.push((format!("{name}-{side}-{mechanism}"), input));
    };

    let plain = Mechanism::Plain;
    add("setting", JAAS, plain, [SETTING, ""]);
    add("file", JAAS, plain, [FILE, ""]);
    add("user", SERVER, plain, [&format!("\0alice\0{PASSWORD}"), ""]);
    add(
        "acting",
        SERVER,
        plain,
        [&format!("bob\0bob\0{PASSWORD}"), ""],
    );
    add("user", BOTH, plain, ["alice", PASSWORD]);

    let bearer = Mechanism::OauthBearer;
    let parts = [r#"{"alg":"none"}"#, r#"{"sub":"alice","exp":60}"#, ""];
    let token = parts
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part))
        .join(".");
    let short = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
    let long = format!("n,a=alice,\u{1}host=a b\u{1}auth=bearer  {token}\u{1}pool=x=y\u{1}\u{1}");
    // The second message would be accepted as a first one.
    add("token", SERVER, bearer, [&short, &short]);
    add("extensions", SERVER, bearer, [&long, "\u{1}"]);
    add("extension", BOTH, bearer, [&token, "logicalCluster=lkc 1"]);

    let nonce = client::NONCE;
    let whole = format!("{nonce}{}", server::NONCE);
    // librdkafka before 2.6.1 repeats its own nonce in the final message.
    let exchanges = [
        (
            "user",
            format!("n,,n={},r={nonce}", client::USER),
            format!("c=biws,r={whole}"),
        ),
        (
            "escapes",
            format!("n,,m=x,n=a=2Cb=3D,r={nonce},x=y"),
            format!("c=biws,r={whole},x=y"),
        ),
        (
            "acting",
            format!("n,a=bob,n=bob,r={nonce}"),
            format!("c=biws,r={nonce}{whole}"),
        ),
        (
            "token",
            format!("n,,n={TOKEN_ID},r={nonce},tokenauth=true"),
            format!("c=biws,r={whole}"),
        ),
    ];
    for &hash in Hash::ALL {
        let scram = Mechanism::Scram(hash);
        for (name, client_first, without_proof) in &exchanges {
            let step = server::respond(&mut server::start(scram), client_first.as_bytes());
            let Ok(Step::Challenge(challenge)) = step else {
                panic!("{client_first} is refused");
            };
            let keys = &Account::of(hash, *name == "token").keys;
            let exchange = Exchange {
                client_first,
                server_first: text(&challenge),
                without_proof,
            };

            add(
                name,
                SERVER,
                scram,
                [client_first, &keys.client_final(&exchange)],
            );
            add(
                name,
                SERVER_WITHOUT_PROOF,
                scram,
                [client_first, without_proof],
            );
            if *name == "user" {
                add(
                    name,
                    CLIENT,
                    scram,
                    [text(&challenge), &keys.server_final(&exchange)],
                );
            }
        }
    }

    // The client hashes its password for each of these, so one hash function has to do.
    let scram = Mechanism::Scram(Hash::Sha256);
    add(
        "user",
        BOTH,
        scram,
        ["a=2C,b=3D=,r=c,tokenauth=true", PASSWORD],
    );
    add("token", BOTH, scram, [TOKEN_ID, &password(true)]);
    inputs
}
