//! A machine's name server. A node takes every address for a name, and looks it up through the real resolver.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::resolver::Resolver;
use parking_lot::Mutex;

/// The wait for a name server that does not answer, before the next one is asked.
const SILENCE: Duration = Duration::from_secs(5);

/// How look-ups go wrong.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LookUps {
    /// The first name server is silent.
    Slow,
    /// All are.
    TimingOut,
    /// They answer with an error at once.
    Failing,
}

impl LookUps {
    pub(crate) const ALL: [Self; 3] = [Self::Slow, Self::TimingOut, Self::Failing];
}

/// Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct NameServer(Arc<Mutex<Option<LookUps>>>);

impl NameServer {
    pub(crate) fn set(&self, trouble: Option<LookUps>) {
        *self.0.lock() = trouble;
    }

    /// Returns the resolver of a new process.
    pub(crate) fn resolver(&self) -> Arc<Resolver> {
        let server = self.clone();
        Resolver::new(Box::new(move |host, answer| {
            let found = host
                .parse()
                .map(|ip| vec![SocketAddr::new(ip, 0)])
                .map_err(io::Error::other);
            let (wait, result) = match *server.0.lock() {
                None => (Duration::ZERO, found),
                Some(LookUps::Slow) => (SILENCE, found),
                Some(LookUps::TimingOut) => (2 * SILENCE, Err(io::ErrorKind::TimedOut.into())),
                Some(LookUps::Failing) => (
                    Duration::ZERO,
                    Err(io::Error::other("the name server has failed")),
                ),
            };
            tokio::spawn(async move {
                tokio::time::sleep(wait).await;
                answer(result);
            });
            Ok(())
        }))
    }
}
