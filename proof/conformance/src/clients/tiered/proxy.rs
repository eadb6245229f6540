//! MinIO, and an HTTP proxy before it that refuses requests, delays them, and loses requests and answers.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, thread};

use klamm_harness::process::{Process, free_address};

use crate::verdict::{Fault, Verdict};

pub(super) const USER: &str = "conformance";
pub(super) const PASSWORD: &str = "conformance-secret";
pub(super) const BUCKET: &str = "tier";

/// Longer than `remote.fetch.max.wait.ms`, and shorter than the brokers' request time-out.
const SLOW: Duration = Duration::from_millis(700);
const REFUSAL: &[u8] = b"HTTP/1.1 503 Slow Down\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// The proxy's switches and counters.
#[derive(Default)]
pub(super) struct Faults {
    /// Every request is refused.
    pub(super) is_down: AtomicBool,
    pub(super) is_healed: AtomicBool,
    pub(super) requests: AtomicUsize,
    pub(super) injected: AtomicUsize,
}

pub(super) struct FaultyS3 {
    pub(super) endpoint: String,
    /// MinIO has a folder here for each object.
    pub(super) bucket: PathBuf,
    pub(super) faults: Arc<Faults>,
    _minio: Process,
}

impl FaultyS3 {
    pub(super) fn start(folder: &Path) -> Verdict<Self> {
        let bucket = folder.join("data").join(BUCKET);
        fs::create_dir_all(&bucket)?;
        let minio = free_address()?;
        let mut command = Command::new("minio");
        command.args([
            "server",
            "--quiet",
            "--certs-dir=certs",
            &format!("--address={minio}"),
            "data",
        ]);
        command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
        command.envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")]);
        let _minio = Process::spawn(
            command
                .current_dir(folder)
                .stdout(Stdio::null())
                .stderr(Stdio::null()),
        )
        .map_err(|error| Fault::Skipped(format!("minio is not installed ({error})")))?;
        let (listener, faults) = (TcpListener::bind("127.0.0.1:0")?, Arc::<Faults>::default());
        let (endpoint, shared) = (format!("http://{}", listener.local_addr()?), faults.clone());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let faults = shared.clone();
                thread::spawn(move || {
                    let _ = relay(&client, minio, &faults);
                    client.shutdown(Shutdown::Both)
                });
            }
        });
        Ok(Self {
            endpoint,
            bucket,
            faults,
            _minio,
        })
    }
}

/// Clients wait for each answer, so a request always begins with a read.
fn relay(mut client: &TcpStream, minio: SocketAddr, faults: &Faults) -> io::Result<()> {
    let mut server = TcpStream::connect(minio)?;
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    [&from, &to]
        .iter()
        .try_for_each(|socket| socket.set_nodelay(true))?;
    thread::spawn(move || io::copy(&mut from, &mut to).and_then(|_| to.shutdown(Shutdown::Both)));
    let mut buffer = vec![0; 1 << 16];
    while let count @ 1.. = client.read(&mut buffer)? {
        let is_request = ["GET /", "PUT /", "POST /"]
            .iter()
            .any(|verb| buffer[..count].starts_with(verb.as_bytes()));
        if is_request && !faults.is_healed.load(Relaxed) {
            let turn = faults.requests.fetch_add(1, Relaxed) % 43;
            let turn = if faults.is_down.load(Relaxed) {
                0
            } else {
                turn
            };
            faults
                .injected
                .fetch_add(usize::from(turn % 10 == 0), Relaxed);
            match turn {
                0 | 10 => return client.write_all(REFUSAL),
                20 => thread::sleep(SLOW),
                30 => return io::copy(&mut client, &mut io::sink()).map(drop),
                40 => client.shutdown(Shutdown::Write)?,
                _ => {}
            }
        }
        server.write_all(&buffer[..count])?;
    }
    server.shutdown(Shutdown::Write)
}
