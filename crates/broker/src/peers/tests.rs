//! Against a listener on loopback that counts its connections.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use klamm_net::TcpNetwork;
use klamm_protocol::messages::api_versions_response::ApiVersion;
use klamm_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, HeartbeatRequest, HeartbeatResponse,
};
use klamm_protocol::{ApiKey, Reader, Writer, frame, header};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::pool::IN_FLIGHT_MAX;
use super::{
    BatchError, Batcher, Dialer, Entry, Outcomes, PeerAddress, PeerError, Peers, Recipient,
    join_without_stragglers,
};
use crate::environment::{Environment, SystemClock, SystemRandom};
use crate::worker_threads::WorkerThreads;

/// A heartbeat of this generation gets no answer.
const UNHEARD: i32 = 0x7a7a_7a7a;
const PATIENCE: Duration = Duration::from_secs(600);

/// Answers ApiVersions and Heartbeat until the client hangs up.
async fn serve(mut stream: TcpStream) {
    while let Ok(size) = stream.read_u32().await {
        let mut request = vec![0; size as usize];
        stream.read_exact(&mut request).await.unwrap();
        if request
            .windows(4)
            .any(|bytes| bytes == UNHEARD.to_be_bytes())
        {
            continue;
        }
        let (api, header) = header::decode_request(&mut Reader::new(&request)).unwrap();
        let (version, id) = (header.request_api_version, header.correlation_id);
        let of = |key: ApiKey| ApiVersion {
            api_key: key.as_i16(),
            min_version: 0,
            max_version: key.versions().max,
        };
        let versions = ApiVersionsResponse {
            api_keys: vec![of(ApiKey::ApiVersions), of(ApiKey::Heartbeat)],
            ..ApiVersionsResponse::default()
        };
        let mut writer = Writer::new();
        match api {
            ApiKey::ApiVersions => frame::encode_response(&mut writer, api, version, id, &versions),
            _ => {
                frame::encode_response(&mut writer, api, version, id, &HeartbeatResponse::default())
            }
        }
        .unwrap();
        stream.write_all(writer.as_bytes()).await.unwrap();
    }
}

/// Runs a test with a pool, the listener's port and its count of connections.
fn with_listener(test: impl AsyncFnOnce(Peers, u16, Arc<AtomicUsize>)) {
    let threads = Arc::new(WorkerThreads::start(1, 1).unwrap());
    let environment = Environment {
        network: Arc::new(TcpNetwork),
        disk: Arc::new(klamm_log::disk::simulated::SimulatedDisk::new(
            Default::default(),
        )),
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        executors: threads.clone(),
        log_level: Arc::default(),
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let connections = Arc::new(AtomicUsize::new(0));
        let count = connections.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(serve(stream));
            }
        });
        let peers = Peers::new(environment, Arc::new(Dialer::new(None)), "7".to_owned());
        test(peers, port, connections).await;
    });
    threads.stop();
}

#[test]
fn a_pooled_connection_is_used_again_until_one_to_its_node_fails() {
    with_listener(async |peers, port, connections| {
        for _ in 0..3 {
            let patience = Duration::from_secs(10);
            let called = peers
                .call("127.0.0.1", port, &HeartbeatRequest::default(), patience)
                .await;
            assert_eq!(called.unwrap(), HeartbeatResponse::default());
        }
        assert_eq!(connections.load(Ordering::Relaxed), 1);

        let (heard, unheard) = (
            HeartbeatRequest::default(),
            HeartbeatRequest {
                generation_id: UNHEARD,
                ..Default::default()
            },
        );
        let call = |request, ms| peers.call("127.0.0.1", port, request, Duration::from_millis(ms));
        tokio::try_join!(call(&heard, 10_000), call(&heard, 10_000)).unwrap();
        assert_eq!(connections.load(Ordering::Relaxed), 2);
        assert!(call(&unheard, 50).await.is_err());
        call(&heard, 10_000).await.unwrap();
        assert_eq!(connections.load(Ordering::Relaxed), 3);
    });
}

fn heartbeat(generation_id: i32) -> HeartbeatRequest<'static> {
    HeartbeatRequest {
        generation_id,
        ..Default::default()
    }
}

#[test]
fn a_burst_opens_a_bounded_number_of_connections() {
    with_listener(async |peers, port, connections| {
        let request = heartbeat(0);
        let calls = (0..300).map(|_| peers.call("127.0.0.1", port, &request, PATIENCE));
        assert!(join_all(calls).await.iter().all(Result::is_ok));
        assert!(connections.load(Ordering::Relaxed) <= IN_FLIGHT_MAX);
    });
}

#[test]
fn hanging_requests_do_not_block_another_request_type() {
    with_listener(async |peers, port, connections| {
        let request = heartbeat(UNHEARD);
        let hanging = (0..100).map(|_| peers.call("127.0.0.1", port, &request, PATIENCE));
        let urgent = async {
            while connections.load(Ordering::Relaxed) < IN_FLIGHT_MAX {
                tokio::task::yield_now().await;
            }
            peers
                .call("127.0.0.1", port, &ApiVersionsRequest::default(), PATIENCE)
                .await
        };
        tokio::select! {
            biased;
            _ = join_all(hanging) => panic!("the hanging requests ended first"),
            response = urgent => assert!(response.is_ok()),
        }
    });
}

/// An entry whose outcome is the keys of its request. The request hangs if one is `UNHEARD`.
struct NumberedEntry(i32);

impl Entry for NumberedEntry {
    type Class = ();
    type Key = i32;
    type Outcome = Vec<i32>;

    fn key(&self) -> i32 {
        self.0
    }

    fn size_bytes(&self) -> usize {
        4
    }

    async fn send(
        entries: Vec<Self>,
        recipient: Recipient<'_>,
    ) -> Result<Outcomes<Self>, PeerError> {
        let keys: Vec<_> = entries.iter().map(Entry::key).collect();
        recipient.call(&heartbeat(keys[keys.len() - 1])).await?;
        Ok(keys.iter().map(|key| (*key, keys.clone())).collect())
    }
}

async fn send(
    batcher: &Batcher<NumberedEntry>,
    port: u16,
    key: i32,
) -> Result<Vec<i32>, BatchError> {
    let host = "127.0.0.1".to_owned();
    batcher
        .call(PeerAddress { host, port }, (), NumberedEntry(key))
        .await
}

#[test]
fn waiting_entries_share_a_request_unless_their_keys_are_equal() {
    with_listener(async |peers, port, _| {
        // The entries are queued on the only worker, so no batch starts before the last one.
        let (done, outcomes) = tokio::sync::oneshot::channel();
        let batcher = Batcher::new(peers.clone(), PATIENCE);
        peers.environment().spawn(
            crate::environment::TaskThread::Worker(0),
            move || async move {
                let calls = [3, 1, 3, 2].map(|key| send(&batcher, port, key));
                let _ = done.send(join_all(calls).await);
            },
        );
        let outcomes: Vec<_> = outcomes.await.unwrap().into_iter().flatten().collect();
        assert_eq!(
            outcomes,
            [vec![1, 2, 3], vec![1, 2, 3], vec![3], vec![1, 2, 3]]
        );
    });
}

#[test]
fn stalled_batches_do_not_block_their_queue() {
    with_listener(async |peers, port, connections| {
        let batcher = Batcher::new(peers, PATIENCE);
        let send_after = async |connection_count: usize, key: i32| {
            while connections.load(Ordering::Relaxed) < connection_count {
                tokio::task::yield_now().await;
            }
            send(&batcher, port, key).await
        };
        tokio::select! {
            biased;
            _ = send_after(0, UNHEARD) => panic!("the first batch has ended"),
            _ = send_after(1, UNHEARD) => panic!("the second batch has ended"),
            outcome = send_after(2, 7) => assert_eq!(outcome.unwrap(), [7]),
        }
    });
}

#[tokio::test]
async fn a_straggler_is_dropped_only_after_a_success() {
    let join = |first: bool| {
        join_without_stragglers([Some(first), None].into_iter().map(|outcome| async move {
            match outcome {
                Some(is_success) => is_success,
                None => std::future::pending().await,
            }
        }))
    };
    tokio::select! {
        biased;
        () = join(false) => panic!("a failure has ended the wait"),
        () = join(true) => {}
    }
}
