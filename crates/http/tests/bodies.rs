//! The bounds on requests' bodies.

use axum::body::Body;
use axum::http::StatusCode;
use klamm_http::limits::{LARGE_BODIES_MAX, SMALL_BODY_BYTES_MAX};
use klamm_http::server::Bodies;

#[tokio::test(start_paused = true)]
async fn large_bodies_take_turns_and_small_ones_pass() {
    const LARGE: usize = SMALL_BODY_BYTES_MAX + 1;
    let bodies = Bodies::default();
    let read = |length| bodies.read(Body::from(vec![7_u8; length]), LARGE);
    let mut held = Vec::new();
    for _ in 0..LARGE_BODIES_MAX {
        held.push(read(LARGE).await.unwrap());
    }
    assert_eq!(
        read(LARGE + 1).await.unwrap_err(),
        StatusCode::PAYLOAD_TOO_LARGE
    );
    assert_eq!(read(LARGE).await.unwrap_err(), StatusCode::REQUEST_TIMEOUT);
    assert_eq!(read(2).await.unwrap().0, [7, 7]);
    held.pop();
    assert_eq!(read(LARGE).await.unwrap().0.len(), LARGE);
}
