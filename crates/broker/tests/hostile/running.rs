//! A broker whose memory can be measured, and what real clients send to it.

use std::io::{self, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use klamm_harness::in_process::{Client, Node, read_frame, requests};
use klamm_protocol::{ErrorCode, Records};

pub(crate) const FETCH_VERSION: i16 = 12;

/// The tests of this program run beside each other in one process; those that measure its memory run alone.
static MEMORY: RwLock<()> = RwLock::new(());

/// What a broker holds of [`MEMORY`] while it runs.
enum Beside {
    Others {
        _guard: RwLockReadGuard<'static, ()>,
    },
    Nobody {
        _guard: RwLockWriteGuard<'static, ()>,
    },
}

/// A broker in a folder of its own, killed when dropped.
pub(crate) struct RunningBroker {
    pub(crate) node: Node,
    _beside: Beside,
}

impl RunningBroker {
    /// A broker with these settings and a topic `t` of one partition.
    pub(crate) fn start(settings: &[&str]) -> Self {
        let guard = MEMORY.read().unwrap_or_else(PoisonError::into_inner);
        Self::start_beside(Beside::Others { _guard: guard }, None, settings)
    }

    /// The same while no other test runs a broker, so that [`resident_bytes`] tells of this one.
    pub(crate) fn start_alone(settings: &[&str]) -> Self {
        Self::start_alone_in(None, settings)
    }

    /// The same in a folder that is kept, if one is given.
    pub(crate) fn start_alone_in(folder: Option<PathBuf>, settings: &[&str]) -> Self {
        let guard = MEMORY.write().unwrap_or_else(PoisonError::into_inner);
        Self::start_beside(Beside::Nobody { _guard: guard }, folder, settings)
    }

    fn start_beside(beside: Beside, folder: Option<PathBuf>, settings: &[&str]) -> Self {
        let mut node = match folder {
            Some(folder) => Node::in_folder(&folder, settings),
            None => Node::in_temporary_folder(settings),
        };
        node.start();
        // The golden batches are years old, so retention could take one between its write and its read.
        node.create_topic("t", &[("retention.ms", "-1")]);
        Self {
            node,
            _beside: beside,
        }
    }

    pub(crate) fn connect(&self) -> TcpStream {
        self.node.client().stream
    }

    /// A client that comes now can write, and reads what it wrote.
    pub(crate) fn serves_others(&self) {
        let mut client = self.node.client();
        let batch = golden_batches().remove(0).1;
        let offset = client.produce("t", 0, &batch).unwrap();
        let records = fetch(&mut client, offset).unwrap();
        // All but the offset and the epoch in front, which are the broker's.
        assert!(records[16..] == batch[16..]);
    }
}

/// Returns the bytes of the topic `t` from an offset on, a megabyte at most.
pub(crate) fn fetch(client: &mut Client, offset: i64) -> Result<Vec<u8>, ErrorCode> {
    let response = client.ask(&requests::fetch("t", offset), FETCH_VERSION);
    let partition = &response.responses[0].partitions[0];
    partition.error_code.check()?;

    let records = partition.records.as_ref().and_then(Records::as_bytes);
    Ok(records.unwrap_or_default().to_owned())
}

/// What the broker does about bytes that are all it gets.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    Answered,
    Closed,
}

/// Sends the bytes and nothing more.
pub(crate) fn reaction(stream: &mut TcpStream, bytes: &[u8]) -> Reaction {
    // The broker may have closed it already.
    let sent = stream
        .write_all(bytes)
        .and_then(|()| stream.shutdown(std::net::Shutdown::Write));
    match sent.and_then(|()| read_frame(stream)) {
        Ok(_) => Reaction::Answered,
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            panic!("neither answered nor closed")
        }
        Err(_) => Reaction::Closed,
    }
}

fn golden(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../protocol/golden")
        .join(path);
    std::fs::read_to_string(path).unwrap()
}

fn bytes_of(hex: &str) -> Vec<u8> {
    (0..hex.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
        .collect()
}

/// Requests of real clients, by file name and version.
pub(crate) fn golden_request(file: &str, version: i16) -> Vec<u8> {
    let text = golden(&format!("rpc/{file}.txt"));
    let prefix = format!("version {version} request ");
    bytes_of(
        text.lines()
            .find_map(|line| line.strip_prefix(&prefix))
            .unwrap(),
    )
}

/// Real batches of every codec, as a producer without idempotence sends them again and again.
pub(crate) fn golden_batches() -> Vec<(String, Vec<u8>)> {
    let text = golden("batches.txt");
    let batches = text.lines().map(|line| line.split_once(' ').unwrap());
    batches
        .filter(|(name, _)| name.starts_with("codec-"))
        .map(|(name, hex)| (name.to_owned(), as_sent(bytes_of(hex))))
        .collect()
}

/// Without what the broker and idempotence put there.
fn as_sent(mut batch: Vec<u8>) -> Vec<u8> {
    batch[0..8].fill(0);
    batch[43..57].fill(0xff);
    seal(&mut batch);
    batch
}

/// Makes the CRC fit.
pub(crate) fn seal(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// The memory of this process, in which the broker runs: only of use while it runs alone.
pub(crate) fn resident_bytes() -> usize {
    status_bytes("VmRSS:")
}

fn status_bytes(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with(name)).unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<usize>()
        .unwrap()
        * 1024
}

/// Returns by how many bytes the memory of this process has at most grown while `work` ran.
pub(crate) fn peak_growth(work: impl FnOnce()) -> usize {
    // This sets the recorded peak to the present size.
    std::fs::write("/proc/self/clear_refs", "5").unwrap();
    let before = status_bytes("VmHWM:");
    work();
    status_bytes("VmHWM:").saturating_sub(before)
}
