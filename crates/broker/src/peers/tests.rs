//! Against a listener on loopback that counts its connections.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klamm_net::TcpNetwork;
use klamm_protocol::messages::api_versions_response::ApiVersion;
use klamm_protocol::messages::{ApiVersionsResponse, HeartbeatRequest, HeartbeatResponse};
use klamm_protocol::{ApiKey, Reader, Writer, frame, header};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{Dialer, Peers};
use crate::environment::{Environment, SystemClock, SystemRandom};
use crate::worker_threads::WorkerThreads;

/// A heartbeat of this generation gets no answer.
const UNHEARD: i32 = 0x7a7a_7a7a;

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

#[test]
fn a_pooled_connection_is_used_again_until_one_to_its_node_fails() {
    let threads = Arc::new(WorkerThreads::start(1).unwrap());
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
    threads.stop();
}
