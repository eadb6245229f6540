//! The open connections of SCRAM users whose credentials are changed or deleted.

use std::io::{ErrorKind, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_harness::in_process::{Client, Cluster, Role, requests};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use klamm_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateDelegationTokenRequest, ExpireDelegationTokenRequest,
    FetchRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use klamm_security::sasl::Login;
use klamm_security::sasl::scram::{Hash, salted_password};

const BROKERS: [i32; 2] = [1, 2];
const ITERATIONS: u32 = 4096;

/// Starts two brokers that log in to each other as `node1` and `node2`, on the listener that the users have too.
fn start() -> Cluster {
    let mut cluster = Cluster::new(&[Role::Both, Role::Broker], &[]);
    for (id, controller) in [(1, ",CONTROLLER://node1:9093"), (2, "")] {
        cluster.node_mut(id).set(&[
            &format!("listeners=PLAINTEXT://node{id}:9092,USERS://node{id}:9094{controller}"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,USERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name=USERS",
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256",
            &format!(
                "listener.name.users.scram-sha-256.sasl.jaas.config=ScramLoginModule required \
                 username=node{id} password=first;"
            ),
            "delegation.token.secret.key=only-for-this-test",
        ]);
    }
    cluster.start_all(&BROKERS);

    for user in ["node1", "node2", "ann", "bob"] {
        set_password(&cluster, user, "first", Hash::Sha256);
    }
    cluster.until("both brokers are alive", || cluster.alive(1) == BROKERS);
    let mut topic = requests::topic_on("t", 1, &BROKERS);
    topic.configs = requests::topic("t", -1, -1, &[("min.insync.replicas", "2")]).configs;
    assert_eq!(cluster.client(1).create(topic).error_code, ErrorCode::NONE);
    produce(&cluster);
    cluster
}

fn produce(cluster: &Cluster) {
    let batch = requests::batch(0, &["x"]);
    cluster.until("both replicas have the record", || {
        cluster.client(1).produce("t", 0, &batch).is_ok()
    });
}

fn set_password(cluster: &Cluster, user: &str, password: &str, hash: Hash) {
    let salted = salted_password(hash, password, b"salt", ITERATIONS.try_into().unwrap()).unwrap();
    let request = AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![ScramCredentialUpsertion {
            name: user.into(),
            mechanism: hash.code(),
            iterations: ITERATIONS as i32,
            salt: b"salt".to_vec().into(),
            salted_password: salted.to_vec().into(),
        }],
    };
    let response = cluster.ask(1, &request, 0);
    assert_eq!(response.results[0].error_code, ErrorCode::NONE);
}

fn delete(client: &mut Client, user: &str, hash: Hash) {
    let request = AlterUserScramCredentialsRequest {
        deletions: vec![ScramCredentialDeletion {
            name: user.into(),
            mechanism: hash.code(),
        }],
        upsertions: Vec::new(),
    };
    let response = client.ask(&request, 0);
    assert_eq!(response.results[0].error_code, ErrorCode::NONE);
}

fn password(user: &str) -> Login {
    Login::Scram {
        hash: Hash::Sha256,
        user: user.to_owned(),
        password: "first".to_owned(),
        is_token: false,
    }
}

/// Logs in, and runs `between` after the broker's challenge. `None` if the broker rejects the login.
fn try_log_in(cluster: &Cluster, id: i32, login: &Login, between: impl Fn()) -> Option<Client> {
    let mut client = Client::connect(cluster.address(id, "USERS").unwrap()).unwrap();
    let mechanism = Hash::Sha256.mechanism_name().into();
    client.ask(&SaslHandshakeRequest { mechanism }, 1);
    let mut send = |message: Vec<u8>| {
        let auth_bytes = message.into();
        let response = client.ask(&SaslAuthenticateRequest { auth_bytes }, 2);
        (response.error_code == ErrorCode::NONE).then_some(response.auth_bytes)
    };

    let (mut exchange, first) = login.start("nonce");
    let challenge = send(first)?;
    between();
    send(exchange.respond(&challenge).unwrap().unwrap())?;
    Some(client)
}

fn log_in(cluster: &Cluster, id: i32, login: &Login) -> Client {
    cluster.until("the broker has the credential", || {
        try_log_in(cluster, id, login, || ())
    })
}

/// Returns the login of a new token, and its HMAC.
fn create_token(owner: &mut Client) -> (Login, Vec<u8>) {
    let token = owner.ask(&CreateDelegationTokenRequest::default(), 2);
    assert_eq!(token.error_code, ErrorCode::NONE);
    let login = Login::Scram {
        hash: Hash::Sha256,
        user: token.token_id.to_string(),
        password: BASE64_STANDARD.encode(&token.hmac),
        is_token: true,
    };
    (login, token.hmac.to_vec())
}

#[track_caller]
fn assert_open(client: &mut Client) {
    client.ask(&MetadataRequest::default(), 9);
}

#[track_caller]
fn wait_until_closed(mut client: Client) {
    let read = client.stream.read(&mut [0]).map_err(|error| error.kind());
    assert!(
        matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset)),
        "{read:?}"
    );
}

#[test]
fn only_the_last_credential_closes_the_users_connections_on_every_broker() {
    let cluster = start();
    let mut anns = BROKERS.map(|id| log_in(&cluster, id, &password("ann")));
    let bobs = BROKERS.map(|id| log_in(&cluster, id, &password("bob")));
    let mut polling = log_in(&cluster, 1, &password("bob"));
    let long_poll = FetchRequest {
        max_wait_ms: i32::MAX,
        min_bytes: 1,
        ..requests::fetch("t", 1)
    };
    polling.send(&long_poll, 11);

    set_password(&cluster, "ann", "second", Hash::Sha256);
    set_password(&cluster, "ann", "second", Hash::Sha512);
    delete(&mut cluster.client(1), "ann", Hash::Sha256);
    delete(&mut cluster.client(1), "bob", Hash::Sha256);
    // A broker that closes Bob's connection has applied the earlier changes too.
    bobs.into_iter().for_each(wait_until_closed);
    wait_until_closed(polling);
    anns.iter_mut().for_each(assert_open);

    // The connection that deletes its own user still gets the response.
    delete(&mut anns[1], "ann", Hash::Sha512);
    anns.into_iter().for_each(wait_until_closed);
}

#[test]
fn a_login_fails_if_its_user_is_deleted_before_it_completes() {
    let cluster = start();
    let delete_ann = || delete(&mut cluster.client(1), "ann", Hash::Sha256);
    assert!(try_log_in(&cluster, 1, &password("ann"), delete_ann).is_none());
}

#[test]
fn a_tokens_connections_end_with_the_token_and_tokens_end_with_their_owner() {
    let cluster = start();
    let mut ann = log_in(&cluster, 1, &password("ann"));
    let (expired, hmac) = create_token(&mut ann);
    let (anns, _) = create_token(&mut ann);
    let (bobs, _) = create_token(&mut log_in(&cluster, 1, &password("bob")));
    let [by_expired, mut by_anns, mut by_bobs] =
        [&expired, &anns, &bobs].map(|token| log_in(&cluster, 2, token));

    let expire = ExpireDelegationTokenRequest {
        hmac: hmac.into(),
        expiry_time_period_ms: -1,
    };
    assert_eq!(ann.ask(&expire, 2).error_code, ErrorCode::NONE);
    wait_until_closed(by_expired);
    assert_open(&mut by_anns);

    delete(&mut cluster.client(1), "ann", Hash::Sha256);
    wait_until_closed(by_anns);
    assert!(try_log_in(&cluster, 2, &anns, || ()).is_none());
    assert_open(&mut by_bobs);
}

#[test]
fn a_follower_keeps_replicating_after_its_user_is_deleted() {
    let cluster = start();
    let client = log_in(&cluster, 1, &password("node2"));
    delete(&mut cluster.client(1), "node2", Hash::Sha256);
    wait_until_closed(client);

    // The follower could not log in again, and its pending fetch would deliver at most one record.
    produce(&cluster);
    produce(&cluster);
}
