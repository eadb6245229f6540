//! Reads requests' bodies, with a bound on the memory that all of them take together.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::limits::{LARGE_BODIES_MAX, SMALL_BODY_BYTES_MAX, STEP_TIMEOUT};

/// The bodies of one server. Large ones take turns, and small ones never wait for them.
pub struct Bodies(Semaphore);

/// A large body's turn. Keep it while the body, or what was parsed from it, is in memory.
pub type Turn<'b> = Option<SemaphorePermit<'b>>;

impl Default for Bodies {
    fn default() -> Self {
        Self(Semaphore::new(LARGE_BODIES_MAX))
    }
}

impl Bodies {
    /// Reads a whole body.
    ///
    /// # Errors
    /// 413 if it has more than `bytes_max` bytes, 408 if it comes too slowly, and 400 if it breaks off.
    pub async fn read(
        &self,
        mut body: Body,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, Turn<'_>), StatusCode> {
        let reading = async {
            let mut bytes = Vec::new();
            let mut turn = None;
            while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
                let Ok(data) = frame.map_err(|_| StatusCode::BAD_REQUEST)?.into_data() else {
                    continue;
                };
                let length = bytes.len() + data.len();
                if length > bytes_max {
                    return Err(StatusCode::PAYLOAD_TOO_LARGE);
                }
                if length > SMALL_BODY_BYTES_MAX && turn.is_none() {
                    turn = self.0.acquire().await.ok();
                }
                bytes.extend_from_slice(&data);
            }
            Ok((bytes, turn))
        };
        timeout(STEP_TIMEOUT, reading)
            .await
            .unwrap_or(Err(StatusCode::REQUEST_TIMEOUT))
    }
}
