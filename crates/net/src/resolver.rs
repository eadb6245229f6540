//! The one resolver of a process: nodes, clients, connectors and HTTP clients look names up through it.
//!
//! A look-up can take longer than the dial that asked for it may wait, for example 5 s if the first name server is
//! silent. So it runs on a thread of its own, and its answer serves the next dial.
//!
//! Invariants:
//! - A name has at most one look-up at a time. All callers share it, and none can cancel it.
//! - A name that had addresses keeps them while look-ups are slow or fail. Only the answer that the name does not
//!   exist ends that, because its addresses may then be given to another machine.
//! - A caller waits at most `Limits::patience` for a name that has addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// How glibc and musl say that a name has no address. The standard library passes on only the text.
const NO_SUCH_NAME: [&str; 4] = [
    "Name or service not known",
    "No address associated with hostname",
    "Name does not resolve",
    "Name has no usable address",
];

static SYSTEM: LazyLock<Arc<Resolver>> =
    LazyLock::new(|| Resolver::new(on_a_thread(ask_the_system)));

const LIMITS: Limits = Limits {
    fresh: Duration::from_secs(1),
    patience: Duration::from_millis(250),
    slow: Duration::from_secs(1),
    remembered: Duration::from_secs(60),
    names_max: 4096,
    look_ups_max: 256,
};

struct Limits {
    /// How long an answer is given without a new look-up.
    fresh: Duration,
    /// How long a new answer is waited for if there are older addresses.
    patience: Duration,
    /// A look-up that takes longer is logged, and the next one is not waited for.
    slow: Duration,
    /// The trouble of a name's last look-up is reported for this long, since the name may never be asked for again.
    remembered: Duration,
    names_max: usize,
    /// Each running look-up has a thread.
    look_ups_max: usize,
}

/// Takes the addresses of a name. `NotFound` means that the name has none.
pub type Answer = Box<dyn FnOnce(io::Result<Vec<SocketAddr>>) + Send>;

/// Begins the look-up of a name. The answer must come after the return.
pub type Ask = Box<dyn Fn(&str, Answer) -> io::Result<()> + Send + Sync>;

/// The names that a process has looked up. Only a simulation needs another one than that of [`resolve`].
pub struct Resolver {
    ask: Ask,
    limits: Limits,
    names: Mutex<BTreeMap<String, Name>>,
}

#[derive(Default)]
struct Name {
    /// The last good answer. The ports are 0; an `IpAddr` would lose the scope of a link-local address.
    addresses: Vec<SocketAddr>,
    /// Why the last look-up failed.
    failure: Option<Arc<io::Error>>,
    answered_at: Option<Instant>,
    /// What went wrong, if the last look-up was slow or the name servers failed.
    trouble: Option<String>,
    running: Option<LookUp>,
}

#[derive(Clone)]
struct LookUp {
    started_at: Instant,
    /// Its sender is dropped when the answer is stored.
    ended: watch::Receiver<()>,
}

/// Returns a host's addresses. A literal address is not looked up. Cancelling is safe, and the look-up goes on.
///
/// # Errors
/// When the name does not exist, or cannot be looked up and had no address before.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.trim_matches(['[', ']']).parse() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let mut addresses = SYSTEM.addresses(host).await?;
    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// Returns a sentence for each name whose look-ups in this process are slow or fail. A name that does not exist is
/// no fault of the name servers, and is left out.
pub fn troubles() -> Vec<String> {
    SYSTEM.troubles()
}

/// Returns whether a dial of this host waits for the look-up of its name.
pub(crate) fn is_looking_up(host: &str) -> bool {
    SYSTEM.is_looking_up(host)
}

impl Resolver {
    /// Returns a resolver that knows no name yet.
    pub fn new(ask: Ask) -> Arc<Self> {
        Self::with_limits(ask, LIMITS)
    }

    fn with_limits(ask: Ask, limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            ask,
            limits,
            names: Mutex::default(),
        })
    }

    /// Returns the addresses of a name, with port 0.
    ///
    /// # Errors
    /// As [`resolve`].
    pub async fn addresses(self: &Arc<Self>, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Some(Wait { mut look_up, limit }) = self.refresh(host) {
            let ended = look_up.ended.changed();
            match limit {
                Some(limit) => drop(tokio::time::timeout(limit, ended).await),
                None => drop(ended.await),
            }
        }

        match self.names().get(host) {
            Some(name) if !name.addresses.is_empty() => Ok(name.addresses.clone()),
            Some(Name {
                failure: Some(failure),
                ..
            }) => Err(not_found(host, failure.kind(), failure)),
            _ => Err(not_found(
                host,
                io::ErrorKind::Other,
                &"too many DNS lookups are in progress",
            )),
        }
    }

    fn troubles(&self) -> Vec<String> {
        let trouble_of = |name: &Name| {
            let waited = name
                .running
                .as_ref()
                .map(|look_up| look_up.started_at.elapsed());
            let unanswered = waited.filter(|waited| *waited > self.limits.slow);
            let is_recent = name
                .answered_at
                .is_some_and(|at| at.elapsed() < self.limits.remembered);
            let last = if is_recent {
                name.trouble.clone()
            } else {
                None
            };
            last.or(unanswered
                .map(|waited| format!("has had no response for {} ms", waited.as_millis())))
        };

        let names = self.names();
        names
            .iter()
            .filter_map(|(host, name)| {
                Some(format!("the DNS lookup of {host} {}", trouble_of(name)?))
            })
            .collect()
    }

    fn is_looking_up(&self, host: &str) -> bool {
        self.names()
            .get(host)
            .is_some_and(|name| name.addresses.is_empty() && name.running.is_some())
    }

    /// Starts a look-up unless one runs or the last answer is fresh. Returns what the caller has to wait for.
    fn refresh(self: &Arc<Self>, host: &str) -> Option<Wait> {
        let mut names = self.names();
        let known = names.get(host);
        if known
            .and_then(|name| name.answered_at)
            .is_some_and(|at| at.elapsed() < self.limits.fresh)
        {
            return None;
        }
        if known.is_none_or(|name| name.running.is_none()) {
            self.start(&mut names, host);
        }

        // There is nothing to wait for if `start` could not begin a look-up.
        let name = names.get(host)?;
        let look_up = name.running.clone()?;
        if name.addresses.is_empty() {
            return Some(Wait {
                look_up,
                limit: None,
            });
        }

        // The patience counts from the look-up's start. Once it is over, callers get the old addresses at once.
        let left = self
            .limits
            .patience
            .checked_sub(look_up.started_at.elapsed())?;
        // A name whose last look-up had trouble gets its old addresses at once.
        name.trouble.is_none().then_some(Wait {
            look_up,
            limit: Some(left),
        })
    }

    /// Starts a look-up, unless `look_ups_max` are running. A full table first loses the idle name
    /// with the oldest answer.
    fn start(self: &Arc<Self>, names: &mut BTreeMap<String, Name>, host: &str) {
        if names.values().filter(|name| name.running.is_some()).count() >= self.limits.look_ups_max
        {
            return;
        }

        if names.len() >= self.limits.names_max && !names.contains_key(host) {
            let resting = names.iter().filter(|(_, name)| name.running.is_none());
            let oldest = resting
                .min_by_key(|(_, name)| name.answered_at)
                .map(|(oldest, _)| oldest.clone());
            if let Some(oldest) = oldest {
                names.remove(&oldest);
            }
        }

        let (end, ended) = watch::channel(());
        let resolver = self.clone();
        let asked = host.to_owned();
        let started_at = Instant::now();
        let store = move |answer| {
            resolver.store(&asked, answer, started_at.elapsed());
            // The answer is stored first, since this wakes the callers that read it.
            drop(end);
        };

        // `store` needs the lock on `names` that the caller holds, so it cannot run before `running` is set.
        let begun = (self.ask)(host, Box::new(store));
        let name = names.entry(host.to_owned()).or_default();
        match begun {
            Ok(()) => name.running = Some(LookUp { started_at, ended }),
            Err(error) => name.failure = Some(Arc::new(error)),
        }
    }

    /// Ends a name's look-up with its answer. Of several troubled look-ups in a row, only the first is logged.
    fn store(&self, host: &str, answer: io::Result<Vec<SocketAddr>>, took: Duration) {
        let mut names = self.names();
        let name = names.entry(host.to_owned()).or_default();
        let mut trouble =
            (took > self.limits.slow).then(|| format!("took {} ms", took.as_millis()));
        name.failure = None;
        match answer {
            Ok(addresses) => name.addresses = addresses,
            Err(error) => {
                if error.kind() == io::ErrorKind::NotFound {
                    name.addresses.clear();
                }
                if let Some(kept) = name.addresses.first() {
                    trouble = Some(format!(
                        "failed ({error}), so its last address {} is kept",
                        kept.ip()
                    ));
                } else if error.kind() != io::ErrorKind::NotFound {
                    trouble = Some(format!("failed ({error})"));
                }
                name.failure = Some(Arc::new(error));
            }
        }

        let was_troubled = std::mem::replace(&mut name.trouble, trouble.clone()).is_some();
        name.running = None;
        name.answered_at = Some(Instant::now());
        drop(names);

        if !was_troubled && let Some(trouble) = trouble {
            tracing::warn!("the DNS lookup of {host} {trouble}; check the name servers");
        }
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<String, Name>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A look-up that a caller waits for: to its end, or up to a limit.
struct Wait {
    look_up: LookUp,
    limit: Option<Duration>,
}

/// Gives each look-up a thread. A runtime would wait for a blocking task of its own when it shuts down.
fn on_a_thread(
    look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
) -> Ask {
    let look_up = Arc::new(look_up);
    Box::new(move |host, answer| {
        let look_up = look_up.clone();
        let host = host.to_owned();
        let thread = std::thread::Builder::new().name("klamm-look-up".to_owned());
        thread.spawn(move || answer(look_up(&host))).map(drop)
    })
}

fn ask_the_system(host: &str) -> io::Result<Vec<SocketAddr>> {
    match (host, 0).to_socket_addrs() {
        Ok(addresses) => Ok(addresses.collect()),
        Err(error) => {
            let text = error.to_string();
            let reason = text
                .strip_prefix("failed to lookup address information: ")
                .unwrap_or(&text);
            let kind = if NO_SUCH_NAME.contains(&reason) {
                io::ErrorKind::NotFound
            } else {
                io::ErrorKind::Other
            };
            Err(io::Error::new(kind, reason))
        }
    }
}

fn not_found(host: &str, kind: io::ErrorKind, reason: &dyn std::fmt::Display) -> io::Error {
    io::Error::new(kind, format!("the DNS lookup of {host} failed: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Waker};

    use super::*;

    const NEVER: Duration = Duration::from_secs(1_000_000);
    const HOST: &str = "node.test";

    /// A name server that answers each question only when the test says so.
    struct Fixture {
        resolver: Arc<Resolver>,
        answers: mpsc::Sender<io::Result<Vec<SocketAddr>>>,
    }

    impl Fixture {
        fn new(limits: Limits) -> Self {
            let (answers, received) = mpsc::channel();
            let received = Mutex::new(received);
            let ask = move |_: &str| {
                received
                    .lock()
                    .unwrap()
                    .recv()
                    .unwrap_or_else(|_| Ok(Vec::new()))
            };
            Self {
                resolver: Resolver::with_limits(on_a_thread(ask), limits),
                answers,
            }
        }

        /// Asks once, and gives up at once. Returns the answer if there was one.
        fn ask(&self, host: &str) -> Option<String> {
            let asked =
                pin!(self.resolver.addresses(host)).poll(&mut Context::from_waker(Waker::noop()));
            let std::task::Poll::Ready(answer) = asked else {
                return None;
            };
            Some(written(answer))
        }

        /// Lets the running look-up end.
        async fn answer(&self, host: &str, answer: Result<&str, io::ErrorKind>) {
            let mut look_up = self.resolver.names()[host].running.clone().unwrap();
            let answer = answer.map(|ip| vec![SocketAddr::new(ip.parse().unwrap(), 0)]);
            self.answers.send(answer.map_err(io::Error::from)).unwrap();
            look_up.ended.changed().await.unwrap_err();
        }
    }

    fn written(answer: io::Result<Vec<SocketAddr>>) -> String {
        answer.map_or_else(
            |error| error.to_string(),
            |addresses| addresses[0].ip().to_string(),
        )
    }

    fn impatient() -> Limits {
        Limits {
            fresh: Duration::ZERO,
            patience: Duration::ZERO,
            slow: NEVER,
            ..LIMITS
        }
    }

    #[tokio::test]
    async fn a_look_up_outlives_its_callers_and_serves_the_next_one() {
        let fixture = Fixture::new(Limits {
            fresh: NEVER,
            ..impatient()
        });
        assert_eq!([fixture.ask(HOST), fixture.ask(HOST)], [None, None]);
        assert!(fixture.resolver.is_looking_up(HOST));
        fixture.answer(HOST, Ok("127.0.0.2")).await;
        assert_eq!(fixture.ask(HOST).unwrap(), "127.0.0.2");
        assert!(
            fixture.resolver.names()[HOST].running.is_none(),
            "one look-up served all three"
        );
    }

    #[tokio::test]
    async fn the_last_address_is_kept_until_the_name_has_another_or_is_gone() {
        let fixture = Fixture::new(impatient());
        fixture.ask(HOST);
        fixture.answer(HOST, Ok("127.0.0.2")).await;
        assert_eq!(
            fixture.ask(HOST).unwrap(),
            "127.0.0.2",
            "while the next look-up runs"
        );
        assert!(!fixture.resolver.is_looking_up(HOST));
        fixture.answer(HOST, Err(io::ErrorKind::Other)).await;
        assert_eq!(fixture.ask(HOST).unwrap(), "127.0.0.2", "after a failure");
        fixture.answer(HOST, Ok("127.0.0.3")).await;
        assert_eq!(fixture.ask(HOST).unwrap(), "127.0.0.3");
        fixture.answer(HOST, Err(io::ErrorKind::NotFound)).await;
        assert_eq!(fixture.ask(HOST), None);
    }

    #[tokio::test]
    async fn failing_name_servers_are_reported_and_a_name_that_is_gone_is_not() {
        let fixture = Fixture::new(impatient());
        let mut reported = Vec::new();
        for answer in [
            Err(io::ErrorKind::TimedOut),
            Ok("127.0.0.2"),
            Err(io::ErrorKind::TimedOut),
            Err(io::ErrorKind::NotFound),
        ] {
            fixture.ask(HOST);
            fixture.answer(HOST, answer).await;
            reported.push(fixture.resolver.troubles().concat());
        }
        let kept =
            "the DNS lookup of node.test failed (timed out), so its last address 127.0.0.2 is kept";
        assert_eq!(
            reported,
            [
                "the DNS lookup of node.test failed (timed out)",
                "",
                kept,
                ""
            ]
        );
    }

    #[tokio::test]
    async fn a_working_name_server_is_waited_for_and_a_failing_one_is_not() {
        let fixture = Fixture::new(Limits {
            patience: NEVER,
            ..impatient()
        });
        fixture.ask(HOST);
        fixture.answer(HOST, Ok("127.0.0.2")).await;
        let moved = tokio::join!(biased; fixture.resolver.addresses(HOST), fixture.answer(HOST, Ok("127.0.0.3")));
        assert_eq!(written(moved.0), "127.0.0.3");
        assert_eq!(fixture.ask(HOST), None);
        fixture.answer(HOST, Err(io::ErrorKind::Other)).await;
        assert_eq!(fixture.ask(HOST).unwrap(), "127.0.0.3");
    }

    #[tokio::test]
    async fn a_late_failure_reaches_the_next_caller_with_the_name() {
        let fixture = Fixture::new(Limits {
            fresh: NEVER,
            ..impatient()
        });
        fixture.ask(HOST);
        fixture.answer(HOST, Err(io::ErrorKind::NotFound)).await;
        assert_eq!(
            fixture.ask(HOST).unwrap(),
            "the DNS lookup of node.test failed: entity not found"
        );
    }

    #[tokio::test]
    async fn names_and_threads_are_bounded() {
        let fixture = Fixture::new(Limits {
            names_max: 2,
            look_ups_max: 1,
            ..impatient()
        });
        for host in ["a", "b", "c"] {
            assert_eq!(fixture.ask(host), None);
            assert!(
                fixture
                    .ask("other")
                    .unwrap()
                    .ends_with("too many DNS lookups are in progress")
            );
            fixture.answer(host, Ok("127.0.0.2")).await;
        }
        assert_eq!(
            fixture.resolver.names().keys().collect::<Vec<_>>(),
            ["b", "c"]
        );
    }

    #[tokio::test]
    async fn the_system_knows_localhost() {
        let addresses = resolve("localhost", 9092).await.unwrap();
        assert!(
            addresses
                .iter()
                .all(|address| address.ip().is_loopback() && address.port() == 9092)
        );
    }
}
