//! The folder store, and the clouds' clients before local servers that refuse or lose their requests.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use klamm_config::{Layers, RemoteConfig};
use klamm_layout::store::{RemoteStore, StoreError};
use klamm_remote::{Role, S3Access, StoreLocation, http_status};
use object_store::ObjectStore;

fn open(settings: &[(&str, &str)]) -> Result<Arc<dyn RemoteStore>, String> {
    let values = settings
        .iter()
        .map(|(name, value)| (format!("klamm.remote.{name}"), value.to_string()));
    klamm_remote::open(&RemoteConfig::new(&Layers::new(values.collect()).unwrap()))
        .map_err(|error| error.to_string())
}

/// Returns the URL of a server that refuses one request, and later the request's head.
fn refusing_server() -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let serve = move || {
        let (mut socket, _) = listener.accept().unwrap();
        let head = read_head(&socket);
        socket
            .write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n")
            .unwrap();
        head
    };
    (url, std::thread::spawn(serve))
}

/// Returns the URL of a server that leaves its first request unanswered, and has the object `content`.
fn losing_server() -> String {
    const ANSWER: &[u8] =
        b"HTTP/1.1 206 Partial Content\r\netag: 1\r\ncontent-range: bytes 0-6/7\r\n\
        last-modified: Thu, 01 Jan 1970 00:00:00 GMT\r\ncontent-length: 7\r\n\r\ncontent";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut open = vec![listener.accept().unwrap().0];
        for mut socket in listener.incoming().flatten() {
            read_head(&socket);
            let _ = socket.write_all(ANSWER);
            open.push(socket);
        }
    });
    url
}

fn read_head(socket: &TcpStream) -> String {
    BufReader::new(socket)
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect()
}

#[tokio::test]
async fn a_folder_is_removed_with_half_written_files_and_without_its_namesakes() {
    let root = tempfile::tempdir().unwrap();
    let store = open(&[
        ("store", "folder"),
        ("folder", root.path().to_str().unwrap()),
        ("prefix", "/p/"),
    ])
    .unwrap();
    for key in ["c/a/x", "c/ab/x"] {
        store.put(key, "content".into()).await.unwrap();
    }
    fs::write(root.path().join("p/c/a/y#1"), "half").unwrap();
    store.remove_folder("c/a").await.unwrap();
    store.remove_folder("c/a").await.unwrap();
    assert_eq!(store.folders("c").await.unwrap(), ["ab"]);
    assert_eq!(store.folders("other").await, Ok(Vec::new()));
    assert_eq!(store.get("c/ab/x", 3..6).await.unwrap(), "ten");
    assert_eq!(
        store.get("c/a/x", 0..1).await,
        Err(StoreError::Missing("c/a/x".to_owned()))
    );
}

#[tokio::test]
async fn credentials_come_from_a_file_and_stay_out_of_errors() {
    let profiles = "\u{feff}[default]\r\naws_access_key_id = mine\r\nAWS_SECRET_ACCESS_KEY=hidden\r\n\r\n[other]\r\naws_access_key_id=theirs\r\n";
    let of_tools = "[default]\noutput = json\naws_access_key_id=a\naws_secret_access_key=hidden\n\
        aws_security_token=mine\naws_session_expiration=2030-01-01T00:00:00Z\n";
    let files: [(_, Vec<u8>, _); 4] = [
        ("s3", of_tools.into(), "x-amz-security-token: mine"),
        ("s3", profiles.into(), "Credential=mine/"),
        (
            "s3",
            profiles.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            "Credential=mine/",
        ),
        (
            "azure",
            "account_name=mine\nsas_token=sv=1&sig=hidden".into(),
            "sig=hidden",
        ),
    ];
    for (kind, content, sent) in files {
        let (file, (url, request)) = (tempfile::NamedTempFile::new().unwrap(), refusing_server());
        fs::write(&file, content).unwrap();
        let settings = [
            ("store", kind),
            ("bucket", "b"),
            ("endpoint", &url),
            ("credentials.file", file.path().to_str().unwrap()),
        ];
        let store = open(&settings).unwrap();
        let error = store.get("key", 0..1).await.unwrap_err().to_string();
        assert!(request.join().unwrap().contains(sent), "{kind}");
        assert!(
            error.starts_with(&format!("cannot read key in bucket b at {url}: ")),
            "{error}"
        );
        assert!(
            error.contains("403") && !error.contains("hidden"),
            "{error}"
        );
    }
}

/// Returns the URL of a server that refuses every request, and the heads of those requests.
fn recording_server() -> (String, std::sync::mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, heads) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let _ = sender.send(read_head(&socket));
            let refusal = b"HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n";
            let _ = socket.write_all(refusal);
        }
    });
    (url, heads)
}

#[tokio::test]
async fn a_changed_credentials_file_is_used_unless_it_is_unusable() {
    let clouds = [
        (
            "s3",
            "aws_secret_access_key=x\naws_access_key_id=",
            "Credential=",
        ),
        ("azure", "account_name=mine\nsas_token=sig=", "sig="),
    ];
    for (kind, before_key, sent_before_key) in clouds {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, format!("{before_key}first")).unwrap();
        let (url, heads) = recording_server();
        let settings = [
            ("store", kind),
            ("bucket", "b"),
            ("endpoint", &url),
            ("credentials.file", file.path().to_str().unwrap()),
        ];
        let tier = open(&settings).unwrap();
        let relay = tier.prompt().unwrap();

        for (content, expected) in [
            (format!("{before_key}first"), "first"),
            (format!("{before_key}second"), "second"),
            (String::new(), "second"),
            (format!("{before_key}third"), "third"),
        ] {
            fs::write(&file, content).unwrap();
            for store in [&tier, &relay] {
                store.get("key", 0..1).await.unwrap_err();
                let head = heads.try_recv().unwrap();
                assert!(
                    head.contains(&format!("{sent_before_key}{expected}")),
                    "{head}"
                );
            }
        }
    }
}

#[tokio::test]
async fn objects_are_removed_without_the_bulk_request() {
    const LISTING: &str = "<ListBucketResult><Contents><Key>c/x</Key><Size>1</Size>\
        <LastModified>1970-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        [LISTING, ""].map(|body| {
            let (mut socket, _) = listener.accept().unwrap();
            let (head, length) = (read_head(&socket), body.len());
            write!(
                socket,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
            )
            .unwrap();
            head
        })
    });
    let settings = [
        ("store", "s3"),
        ("bucket", "b"),
        ("endpoint", &url),
        ("access.key.id", "a"),
        ("secret.access.key", "s"),
    ];
    open(&settings).unwrap().remove_folder("c").await.unwrap();
    let [_, removal] = server.join().unwrap();
    assert!(removal.starts_with("DELETE /b/c/x "), "{removal}");
}

/// A segment is many objects. If one lost request failed its copy, large segments would hardly ever arrive.
#[tokio::test]
async fn a_request_that_times_out_is_repeated() {
    let losing = |kind| {
        let settings = [
            ("store", kind),
            ("bucket", "b"),
            ("endpoint", &losing_server()),
            ("access.key.id", "a"),
            ("secret.access.key", "c2VjcmV0"),
            ("request.timeout.ms", "1000"),
        ];
        open(&settings).unwrap()
    };
    for kind in ["s3", "azure"] {
        let (written, read) = (losing(kind), losing(kind));
        let answers = tokio::join!(written.put("key", "content".into()), read.get("key", 0..7));
        assert_eq!(answers, (Ok(()), Ok("content".into())), "{kind}");
    }
}

#[test]
fn an_upload_that_is_given_up_ends() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = [
        ("store", "s3"),
        ("bucket", "b"),
        (
            "endpoint",
            &format!("http://{}", listener.local_addr().unwrap()),
        ),
        ("access.key.id", "a"),
        ("secret.access.key", "s"),
        ("request.timeout.ms", "600000"),
    ];
    let store = open(&settings).unwrap();
    let reply = store.put("key", "content".into());
    let (mut socket, _) = listener.accept().unwrap();
    assert!(read_head(&socket).starts_with("PUT /b/key "));
    drop(reply);
    socket
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    socket
        .read_to_end(&mut Vec::new())
        .expect("the client closes the connection");
}

#[test]
fn wrong_settings_are_named() {
    let (url, _) = refusing_server();
    let right = [
        ("store", "s3"),
        ("bucket", "b"),
        ("endpoint", &url),
        ("access.key.id", "a"),
        ("secret.access.key", "s"),
    ];
    assert!(open(&right).is_ok());
    let wrong = [
        (("store", "S4"), "set klamm.remote.store to"),
        (("store", "folder"), "klamm.remote.folder must be set"),
        (("store", "gcs"), "no credentials"),
        (("bucket", "b/path"), "klamm.remote.prefix"),
        (("endpoint", &url["http://".len()..]), "http:// or https://"),
        (("ca.file", "Cargo.toml"), "no certificate"),
        (
            ("credentials.file", "src/lib.rs"),
            "src/lib.rs: line 1 is not name=value",
        ),
    ];
    for (setting, part) in wrong {
        let error = open(&[&right[..], &[setting]].concat())
            .err()
            .unwrap_or_default();
        assert!(error.contains(part), "{setting:?}: {error}");
    }
}

#[tokio::test]
async fn gcs_gets_a_token_signed_with_the_service_accounts_key() {
    let pem = include_str!("../../net/tests/tls/stores/server-pkcs1.pem");
    let key = &pem[pem.find("-----BEGIN RSA").unwrap()..];
    let (file, (url, request)) = (tempfile::NamedTempFile::new().unwrap(), refusing_server());
    let account =
        format!("{{\"private_key\":{key:?},\"private_key_id\":\"1\",\"client_email\":\"broker\"}}");
    fs::write(&file, format!("\u{feff}{account}\r\n")).unwrap();
    let path = file.path().to_str().unwrap();
    let store = open(&[
        ("store", "gcs"),
        ("bucket", "b"),
        ("endpoint", &url),
        ("credentials.file", path),
    ]);
    let error = store
        .unwrap()
        .get("key", 0..1)
        .await
        .unwrap_err()
        .to_string();
    let head = request.join().unwrap();
    assert!(
        head.starts_with("GET /b/key ") && head.contains("Bearer eyJ"),
        "{head}"
    );
    assert!(error.contains("403") && !error.contains("eyJ"), "{error}");
}

/// Returns the error of a listing in a bucket at `endpoint`.
async fn listing_error(endpoint: &str, access: &S3Access) -> object_store::Error {
    let settings = [("endpoint", endpoint), ("region", "here")];
    let settings = settings.map(|(name, value)| (format!("klamm.remote.{name}"), value.to_owned()));
    let config = RemoteConfig::new(&Layers::new(settings.into_iter().collect()).unwrap());
    let keys = [("aws_access_key_id", "a"), ("aws_secret_access_key", "b")];
    let location = StoreLocation::open_s3("bucket", &config, &keys, access).unwrap();
    location
        .objects()
        .list_with_delimiter(None)
        .await
        .unwrap_err()
}

#[tokio::test]
async fn the_status_of_a_refusal_is_found_and_no_name_passes_for_one() {
    let (store, _) = refusing_server();
    let of_store = listing_error(&store, &S3Access::default()).await;
    assert_eq!(http_status(&of_store), Some(403), "{of_store}");

    let (token_service, _) = refusing_server();
    let role = Role {
        arn: "arn:aws:iam::1:role/backup".to_owned(),
        session_name: "test".to_owned(),
        external_id: None,
        endpoint: token_service.clone(),
    };
    let mut access = S3Access::default();
    access.role = Some(role);
    let of_role = listing_error(&token_service, &access).await;
    assert_eq!(http_status(&of_role), Some(403), "{of_role}");

    let outage = object_store::Error::Generic {
        store: "S3",
        source: "cannot reach the folder `403 Forbidden`".into(),
    };
    assert_eq!(http_status(&outage), None);
}

/// Another origin would receive the session token.
#[tokio::test]
async fn a_redirect_is_followed_only_within_the_origin() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (other_origin, _) = refusing_server();
    let (heads, received) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        for location in ["/moved", &other_origin] {
            let (mut socket, _) = listener.accept().unwrap();
            heads.send(read_head(&socket)).unwrap();
            let response = format!(
                "HTTP/1.1 307 Temporary Redirect\r\nlocation: {location}\r\n\
                 connection: close\r\ncontent-length: 0\r\n\r\n"
            );
            socket.write_all(response.as_bytes()).unwrap();
        }
    });

    // The other origin would have responded with 403.
    let error = listing_error(&url, &S3Access::default()).await;
    assert_eq!(http_status(&error), Some(307), "{error}");
    let last = received.try_iter().last().unwrap();
    assert!(last.starts_with("GET /moved "), "{last}");
}
