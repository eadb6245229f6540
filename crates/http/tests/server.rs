//! The server loop, over real sockets.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::response::IntoResponse;
use klamm_http::limits::{CONNECTIONS_MAX, STEP_TIMEOUT};
use klamm_http::server::{Handler, charge_connection, serve};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Barrier, Mutex};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Held by a test that fills a port. Two of them together need more than 1,024 file descriptors.
static FULL_PORT: Mutex<()> = Mutex::const_new(());

/// Starts a server that answers `hello`. For `/slow` it first waits twice at the barrier.
async fn start() -> (SocketAddr, JoinHandle<Infallible>, Arc<Barrier>) {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, barrier) = (socket.local_addr().unwrap(), Arc::new(Barrier::new(2)));
    let shared = barrier.clone();
    let handler: Handler = Arc::new(move |request| {
        let (barrier, is_slow) = (shared.clone(), request.uri().path() == "/slow");
        Box::pin(async move {
            if is_slow {
                barrier.wait().await;
                barrier.wait().await;
            }
            "hello".into_response()
        })
    });
    (address, tokio::spawn(serve(socket, None, handler)), barrier)
}

async fn send(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

/// Reads an answer, or up to the end of the connection.
async fn answer(stream: &mut TcpStream) -> String {
    let mut text = Vec::new();
    while !text.ends_with(b"hello")
        && stream
            .read_buf(&mut text)
            .await
            .is_ok_and(|count| count > 0)
    {}
    String::from_utf8(text).unwrap()
}

#[tokio::test]
async fn silent_connections_make_way_and_a_busy_one_stays() {
    let _turn = FULL_PORT.lock().await;
    let (address, _server, barrier) = start().await;
    let mut busy = send(address, "GET /slow HTTP/1.1\r\n\r\n").await;
    barrier.wait().await;
    let mut silent = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        silent.push(send(address, "GET / HT").await);
    }
    assert!(
        answer(&mut send(address, "GET / HTTP/1.1\r\n\r\n").await)
            .await
            .ends_with("hello")
    );
    assert_eq!(answer(&mut silent[0]).await, "");
    // The youngest was served all along, so the port did not merely wait for the time limit.
    silent[CONNECTIONS_MAX - 2]
        .write_all(b"TP/1.1\r\n\r\n")
        .await
        .unwrap();
    assert!(
        answer(&mut silent[CONNECTIONS_MAX - 2])
            .await
            .ends_with("hello")
    );
    barrier.wait().await;
    assert!(answer(&mut busy).await.ends_with("hello"));
}

#[tokio::test]
async fn a_stop_closes_idle_connections_and_lets_a_request_finish() {
    let (address, server, barrier) = start().await;
    let mut idle = send(address, "GET / HTTP/1.1\r\n\r\n").await;
    assert!(answer(&mut idle).await.contains("content-length: 5"));
    let mut busy = send(address, "GET /slow HTTP/1.1\r\n\r\n").await;
    barrier.wait().await;
    server.abort();
    assert!(server.await.is_err());
    assert_eq!(answer(&mut idle).await, "");
    barrier.wait().await;
    assert!(answer(&mut busy).await.ends_with("hello"));
    assert_eq!(answer(&mut busy).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_head_that_never_ends_loses_its_connection() {
    let (address, _server, _) = start().await;
    assert_eq!(
        answer(&mut send(address, "GET / HTTP/1.1\r\n").await).await,
        ""
    );
}

#[tokio::test]
async fn the_requests_of_known_users_do_not_fill_the_port() {
    let _turn = FULL_PORT.lock().await;
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let handler: Handler = Arc::new(|request| {
        let user = request.uri().query().map(str::to_owned);
        Box::pin(async move {
            if user.is_some() {
                charge_connection(request.extensions(), user.as_deref()).unwrap();
                std::future::pending::<()>().await;
            }
            "hello".into_response()
        })
    });
    tokio::spawn(serve(socket, None, handler));
    let mut busy = Vec::new();
    for user in 0..CONNECTIONS_MAX {
        busy.push(send(address, &format!("GET /?{user} HTTP/1.1\r\n\r\n")).await);
    }
    let mut further = send(address, "GET / HTTP/1.1\r\n\r\n").await;
    assert!(
        timeout(STEP_TIMEOUT, answer(&mut further))
            .await
            .unwrap()
            .ends_with("hello")
    );
}
