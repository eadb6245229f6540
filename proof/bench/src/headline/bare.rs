//! The bare machine: the bytes of a load move through sockets and files, and nothing looks at them.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::Instant;

use crate::machine::evict;
use crate::page_supply::PageSupply;

const BUFFER_BYTES: usize = 1 << 20;

/// The work, with the megabytes that its load has in `clients.go`.
#[derive(Clone, Copy)]
pub(super) enum Bare {
    /// From a producer to a leader, and on to two followers. All three write a file.
    Replicate { mb: u64 },
    /// From a cached file to two followers.
    CopyTwice { mb: u64 },
    /// From the disk to a consumer.
    ReadCold { mb: u64 },
    /// A cached file is read, and a fifth of its size is written.
    KeepAFifth { mb: u64 },
}

type Sink = Box<dyn Write + Send>;

/// The work of one thread: all that it reads goes to each of its sinks.
struct Pump {
    source: Box<dyn Read + Send>,
    sinks: Vec<Sink>,
}

impl Bare {
    /// Returns the seconds that the work takes, with its files in `folder`.
    pub(super) fn seconds(self, folder: &Path, divisor: u32) -> io::Result<f64> {
        let folder = tempfile::tempdir_in(folder)?;
        let pumps = self.prepare(folder.path(), divisor)?;
        let supply = PageSupply::start(divisor)?;

        let began = Instant::now();
        let mut threads = Vec::new();
        for pump in pumps {
            threads.push(thread::spawn(move || pump.run()));
        }
        for running in threads {
            running.join().expect("a pump does not panic")?;
        }
        let seconds = began.elapsed().as_secs_f64();

        supply.finish()?;
        Ok(seconds)
    }

    fn prepare(self, folder: &Path, divisor: u32) -> io::Result<Vec<Pump>> {
        let bytes = |mb: u64| io::repeat(1).take(mb * 1_000_000 / u64::from(divisor));
        let new_file = || -> io::Result<Sink> { Ok(Box::new(tempfile::tempfile_in(folder)?)) };
        let log = folder.join("log");
        let written_log = |mb: u64| -> io::Result<File> {
            Pump::new(bytes(mb), vec![Box::new(File::create(&log)?)]).run()?;
            File::open(&log)
        };

        let mut pumps = Vec::new();
        let first = match self {
            Self::Replicate { mb } => {
                let mut sinks = vec![new_file()?];
                for _ in 0..2 {
                    sinks.push(socket_to(vec![new_file()?], &mut pumps)?);
                }
                Pump::new(bytes(mb), vec![socket_to(sinks, &mut pumps)?])
            }
            Self::CopyTwice { mb } => {
                let mut sinks = Vec::new();
                for _ in 0..2 {
                    sinks.push(socket_to(vec![new_file()?], &mut pumps)?);
                }
                Pump::new(written_log(mb)?, sinks)
            }
            Self::ReadCold { mb } => {
                let file = written_log(mb)?;
                evict(&log)?;
                Pump::new(file, vec![socket_to(Vec::new(), &mut pumps)?])
            }
            Self::KeepAFifth { mb } => {
                pumps.push(Pump::new(bytes(mb / 5), vec![new_file()?]));
                Pump::new(written_log(mb)?, Vec::new())
            }
        };
        pumps.push(first);
        Ok(pumps)
    }
}

/// Returns a socket, and adds the pump that reads its other end.
fn socket_to(sinks: Vec<Sink>, pumps: &mut Vec<Pump>) -> io::Result<Sink> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let socket = TcpStream::connect(listener.local_addr()?)?;
    pumps.push(Pump::new(listener.accept()?.0, sinks));
    Ok(Box::new(socket))
}

impl Pump {
    fn new(source: impl Read + Send + 'static, sinks: Vec<Sink>) -> Self {
        Self {
            source: Box::new(source),
            sinks,
        }
    }

    fn run(mut self) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let count = self.source.read(&mut buffer)?;
            if count == 0 {
                return Ok(());
            }
            for sink in &mut self.sinks {
                sink.write_all(&buffer[..count])?;
            }
        }
    }
}
