//! The HTTP sink and source against a scripted server.

use axum::http::StatusCode;
use axum::response::IntoResponse;
use tokio::sync::mpsc;

use super::*;
use crate::http::{HttpSink, Poller, SearchSink};
use klamm_connect_api::WriterConnector;

/// Gives these answers and then 503. Returns the setting for its URL, and the requests as URI and body.
async fn server(answers: &'static [(u16, &str)]) -> (String, mpsc::UnboundedReceiver<String>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let setting = format!("connection.url=http://{}", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::unbounded_channel();
    let answers = std::sync::Arc::new(std::sync::Mutex::new(answers.iter().copied()));
    let handler: klamm_http::server::Handler = std::sync::Arc::new(move |request| {
        let (sender, answers, (head, body)) =
            (sender.clone(), answers.clone(), request.into_parts());
        Box::pin(async move {
            let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
            let _ = sender.send(format!("{} {}", head.uri, str::from_utf8(&body).unwrap()));
            let (status, body) = answers.lock().unwrap().next().unwrap_or((503, "closed"));
            (StatusCode::from_u16(status).unwrap(), body).into_response()
        })
    });
    tokio::spawn(klamm_http::server::serve(listener, None, handler));
    (setting, requests)
}

#[tokio::test]
async fn a_retry_repeats_only_the_failed_batch_and_retries_end() {
    let (url, mut requests) = server(&[(200, ""), (429, ""), (200, "")]).await;
    let mut task =
        sink::<WriterConnector<HttpSink>>(&format!("{url}/secret & batch.size=2 & max.retries=1"))
            .await;
    let batch = records(0, serde_json::json!([1, 2, 3]));
    assert!(task.put(batch.clone()).await.unwrap_err().is_retriable());
    task.put(batch.clone()).await.unwrap();
    assert_eq!(
        [(); 3].map(|()| requests.try_recv().unwrap()),
        ["/secret [1,2]", "/secret [3]", "/secret [3]"]
    );

    assert!(task.put(batch.clone()).await.unwrap_err().is_retriable());
    let error = task.put(batch).await.unwrap_err();
    assert!(!error.is_retriable() && !error.to_string().contains("secret"));
}

#[tokio::test]
async fn polling_continues_at_the_stored_cursor() {
    let (url, mut requests) = server(&[(200, r#"{"data":[{"id":1},{"id":"a&b"}]}"#)]).await;
    let settings = format!(
        "{url}/?after=${{offset}} & records.pointer=/data & offset.pointer=/id & offset.initial=0"
    );
    let mut task = source::<Poller>(&settings, &[]).await;
    let first = take(&mut task, 2).await.unwrap();
    assert_fails(take(&mut task, 1).await, "503");
    assert_fails(
        take(&mut source::<Poller>(&settings, &first).await, 1).await,
        "503",
    );
    assert_eq!(
        [(); 3].map(|()| requests.try_recv().unwrap()),
        ["/?after=0 ", "/?after=a%26b ", "/?after=a%26b "]
    );
}

#[tokio::test]
async fn an_unchanged_response_is_no_record() {
    let (url, _) = server(&[(200, "1"), (200, "1"), (200, "2")]).await;
    assert_eq!(
        texts(
            &take(&mut source::<Poller>(&url, &[]).await, 2)
                .await
                .unwrap()
        ),
        ["1", "2"]
    );
}

#[tokio::test]
async fn a_webhook_without_a_token_refuses_web_pages() {
    // A socket that is bound and does not listen keeps the port from other tests, and lets the webhook listen on it.
    let reserved = tokio::net::TcpSocket::new_v4().unwrap();
    reserved.set_reuseaddr(true).unwrap();
    reserved.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = reserved.local_addr().unwrap();
    let settings = config(
        crate::http::Webhook::config(),
        &format!("topic=t & listen={address}"),
    );
    let context = SourceTaskContext::detached(OffsetReader::fixed([]));
    let mut task = ReaderTask::<crate::http::Webhook>::start(settings, context)
        .await
        .unwrap();
    let client = klamm_http::client_builder().no_proxy().build().unwrap();
    let post = |header: &str, value: &str, body: &'static str| {
        client
            .post(format!("http://{address}"))
            .header(header, value)
            .body(body)
            .send()
    };
    let calls = async {
        let refused = loop {
            match post("origin", "http://other.example", "1").await {
                Ok(answer) => break answer,
                Err(_) => tokio::task::yield_now().await,
            }
        };
        assert_eq!(refused.status(), 403);
        // It is answered only once its record has been acknowledged.
        post("host", "hooks.example", "2").await
    };
    tokio::select! {
        answer = calls => panic!("{answer:?}"),
        records = take(&mut task, 1) => assert_eq!(texts(&records.unwrap()), ["2"]),
    }
}

#[tokio::test]
async fn only_the_errors_of_a_document_blame_its_record() {
    let (url, _) = server(&[
        (200, r#"{"items":[{"update":{"status":400,"error":{"type":"mapper_parsing_exception"}}}]}"#),
        (200, r#"{"items":[{"update":{"status":400,"error":{"type":"illegal_argument_exception","reason":"no write index"}}}]}"#),
    ])
    .await;
    let batch = records(0, serde_json::json!([{ "id": 1 }]));
    for is_data in [true, false] {
        let error = sink::<WriterConnector<SearchSink>>(&url)
            .await
            .put(batch.clone())
            .await
            .unwrap_err();
        assert_eq!(error.is_data(), is_data, "{error}");
    }
}

#[tokio::test]
async fn a_version_above_the_clock_is_outbid_and_a_placeholder_keeps_the_stored_digits() {
    const STORED: (u16, &str) = (
        200,
        r#"{"docs":[{"found":true,"_source":{"old":1,"body":0.100000000000000000001}}]}"#,
    );
    let (url, mut requests) = server(&[
        STORED,
        (200, r#"{"items":[{"index":{"status":409,"error":{"reason":"current version [8000000000000000000] is higher"}}}]}"#),
        STORED,
        (200, r#"{"items":[{"index":{"status":200}}]}"#),
    ])
    .await;
    let batch = records(
        0,
        serde_json::json!([{ "id": 1, "body": "__debezium_unavailable_value" }]),
    );
    sink::<WriterConnector<SearchSink>>(&url)
        .await
        .put(batch)
        .await
        .unwrap();
    let [.., last] = [(); 4].map(|()| requests.try_recv().unwrap());
    assert!(last.contains(r#""version":8000000000000000001"#), "{last}");
    assert!(
        last.ends_with("{\"body\":0.100000000000000000001,\"id\":1}\n"),
        "{last}"
    );
}
