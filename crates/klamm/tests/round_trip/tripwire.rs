//! A proxy in front of a broker that holds up the n-th request, so that its sender can be killed at that step.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

/// Produce, OffsetCommit, CreateTopics, CreateAcls, CreatePartitions, IncrementalAlterConfigs and AlterClientQuotas.
const WRITES: [i16; 7] = [0, 8, 19, 30, 37, 44, 49];
/// Klamm's own requests begin here. They include the writes of exact mirrors.
const FIRST_EXTENSION: i16 = 19_200;

/// The requests that count as steps.
#[derive(Clone, Copy, Debug)]
pub(super) enum Steps {
    /// A registry's change is a write too, since the registry produces it through the proxy.
    Writes,
    Requests,
}

/// Tells the held request whether it still reaches the broker.
pub(super) type Verdict = Sender<bool>;

struct Trap {
    steps: Steps,
    steps_left: u64,
    sprung: Sender<Verdict>,
}

pub(super) struct Tripwire {
    listener: TcpListener,
    trap: Arc<Mutex<Option<Trap>>>,
    is_closed: Arc<AtomicBool>,
}

impl Tripwire {
    /// Listens. Connections wait until [`Self::forward_to`] is called.
    pub(super) fn bind() -> Self {
        Self {
            listener: TcpListener::bind("127.0.0.1:0").unwrap(),
            trap: Arc::default(),
            is_closed: Arc::default(),
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap()
    }

    pub(super) fn forward_to(&self, port: u16) {
        let listener = self.listener.try_clone().unwrap();
        let trap = Arc::clone(&self.trap);
        let is_closed = Arc::clone(&self.is_closed);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                if is_closed.load(Ordering::Relaxed) {
                    return;
                }
                let trap = Arc::clone(&trap);
                thread::spawn(move || serve(&client, port, &trap));
            }
        });
    }

    /// Lets this many steps pass, and holds the next one.
    pub(super) fn arm(&self, steps: Steps, steps_left: u64) -> Receiver<Verdict> {
        let (sprung, receiver) = mpsc::channel();
        *self.trap.lock().unwrap() = Some(Trap {
            steps,
            steps_left,
            sprung,
        });
        receiver
    }

    pub(super) fn disarm(&self) {
        *self.trap.lock().unwrap() = None;
    }
}

impl Drop for Tripwire {
    fn drop(&mut self) {
        // A connection wakes the accepting thread.
        self.is_closed.store(true, Ordering::Relaxed);
        drop(TcpStream::connect(self.address()));
    }
}

fn serve(client: &TcpStream, port: u16, trap: &Mutex<Option<Trap>>) -> io::Result<()> {
    let broker = TcpStream::connect(("127.0.0.1", port))?;
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;

    thread::scope(|scope| {
        scope.spawn(|| {
            drop(io::copy(&mut &broker, &mut &*client));
            drop(client.shutdown(Shutdown::Both));
        });
        drop(forward_requests(client, &broker, trap));
        broker.shutdown(Shutdown::Write)
    })
}

fn forward_requests(
    mut client: &TcpStream,
    mut broker: &TcpStream,
    trap: &Mutex<Option<Trap>>,
) -> io::Result<()> {
    loop {
        let mut size = [0; 4];
        client.read_exact(&mut size)?;
        let mut frame = size.to_vec();
        frame.resize(size.len() + u32::from_be_bytes(size) as usize, 0);
        client.read_exact(&mut frame[size.len()..])?;

        if !passes(trap, i16::from_be_bytes([frame[4], frame[5]])) {
            return Ok(());
        }
        broker.write_all(&frame)?;
    }
}

/// Counts a request, and waits for the verdict if it is the chosen step.
fn passes(trap: &Mutex<Option<Trap>>, api_key: i16) -> bool {
    let is_chosen = |trap: &mut Trap| {
        let is_write = WRITES.contains(&api_key) || api_key >= FIRST_EXTENSION;
        if !is_write && matches!(trap.steps, Steps::Writes) {
            return false;
        }
        let is_last = trap.steps_left == 0;
        trap.steps_left = trap.steps_left.saturating_sub(1);
        is_last
    };
    let Some(trap) = trap.lock().unwrap().take_if(is_chosen) else {
        return true;
    };

    // Without a verdict the command has ended by itself.
    let (verdict, receiver) = mpsc::channel();
    drop(trap.sprung.send(verdict));
    receiver.recv().unwrap_or(true)
}
