//! A network in memory: bytes arrive late, connections are cut, go deaf, or cannot be made, as the seed says.
//!
//! A connection is two pipes. What is written is cut into segments, each with the time at which it arrives;
//! within a pipe they arrive in order, between connections in any. All times are whole milliseconds of
//! virtual time.

mod link;
mod long_lines;
mod name_server;
mod wide_area;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use klamm_log::disk::simulated::{Descriptor, SimulatedDisk};
use klamm_net::resolver::Resolver;
use klamm_net::{Accepted, BoxFuture, Listener, Network, Stream};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::process::Process;
use crate::random::Dice;
pub(crate) use crate::shape::Party;
use crate::shape::name;
use crate::tap::Tap;
use crate::trace::Trace;
use link::{End, Link};
pub(crate) use name_server::{LookUps, NameServer};
pub(crate) use wide_area::MIRROR;
use wide_area::WideArea;

/// How long a connection attempt waits before it is repeated, where nothing gets through.
const DIAL_AGAIN: Duration = Duration::from_secs(1);

/// The network. Clones are the same network.
#[derive(Clone)]
pub(crate) struct Net(Arc<Mutex<NetworkState>>);

struct NetworkState {
    dice: Dice,
    trace: Trace,
    tap: Tap,
    listeners: BTreeMap<SocketAddr, Waiting>,
    links: Vec<(u64, Arc<Mutex<Link>>)>,
    next_id: u64,
    weather: Weather,
    /// From whom nothing gets through to whom. It arrives once the way is free again.
    blocked: BTreeSet<(Party, Party)>,
    /// The nodes to which the connections of other nodes carry nothing.
    unreachable: BTreeSet<Party>,
    /// From whom to whom a firewall rejects new connections, although the port is open.
    rejected: BTreeSet<(Party, Party)>,
    /// Single clients that are blocked in both directions, by name.
    cut_off: BTreeSet<String>,
    wide_area: Option<WideArea>,
    /// What each segment from one node to another takes, besides the weather.
    latencies: BTreeMap<(Party, Party), Duration>,
    /// The connections of a storm, on which nothing is ever sent.
    idle: Vec<Stream>,
}

/// How the network behaves now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weather {
    /// So many of a hundred segments are held up.
    pub(crate) slow_percent: u64,
    /// For up to so many milliseconds.
    pub(crate) slow_ms_max: u64,
    /// Nothing arrives, and nobody is told.
    pub(crate) is_deaf: bool,
}

impl Weather {
    /// A fast network where little happens.
    pub(crate) const FAIR: Self = Self {
        slow_percent: 5,
        slow_ms_max: 20,
        is_deaf: false,
    };
}

/// The client that floods a node with connections.
const STORM: &str = "storm";

/// How connections end from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// Both sides get an error.
    Reset,
    /// Neither side gets anything any more.
    Deaf,
}

struct Waiting {
    party: Party,
    process: Option<Arc<Process>>,
    accepted: VecDeque<(SocketAddr, End)>,
    waker: Option<Waker>,
}

impl Net {
    /// A network without hosts.
    pub(crate) fn new(dice: Dice, trace: Trace, tap: Tap) -> Self {
        let (listeners, links) = (BTreeMap::new(), Vec::new());
        let weather = Weather::FAIR;
        Self(Arc::new(Mutex::new(NetworkState {
            dice,
            trace,
            tap,
            listeners,
            links,
            next_id: 0,
            weather,
            blocked: BTreeSet::new(),
            unreachable: BTreeSet::new(),
            rejected: BTreeSet::new(),
            cut_off: BTreeSet::new(),
            wide_area: None,
            latencies: BTreeMap::new(),
            idle: Vec::new(),
        })))
    }

    /// Changes how it behaves.
    pub(crate) fn set_weather(&self, weather: Weather) {
        self.0.lock().weather = weather;
    }

    /// Changes between whom nothing gets through.
    pub(crate) fn set_blocked(&self, pairs: impl IntoIterator<Item = (Party, Party)>) {
        let mut state = self.0.lock();
        state.blocked = pairs.into_iter().collect();
        state.wake_links();
    }

    /// Closes more ways.
    pub(crate) fn block(&self, pairs: impl IntoIterator<Item = (Party, Party)>) {
        self.0.lock().blocked.extend(pairs);
    }

    /// Holds back the connections that other nodes make to a node. Its own connections work.
    pub(crate) fn make_unreachable(&self, node: Party) {
        self.0.lock().unreachable.insert(node);
    }

    /// Has new connections refused from one to the other.
    pub(crate) fn reject(&self, pairs: impl IntoIterator<Item = (Party, Party)>) {
        self.0.lock().rejected.extend(pairs);
    }

    /// Opens all ways between nodes, and makes the weather fair.
    pub(crate) fn heal(&self) {
        // A broker would close a storm's deaf connections only after connections.max.idle.ms, and no run is that long.
        self.cut_those(Cut::Reset, |_, link| link.names[0] == STORM);
        let mut state = self.0.lock();
        (state.blocked, state.unreachable, state.rejected) = Default::default();
        state.weather = Weather::FAIR;
        state.idle.clear();
        state.wake_links();
    }

    /// Opens so many connections to a port, and keeps them until the next healing.
    pub(crate) fn storm(&self, address: SocketAddr, connections: u64) {
        let host = Host::of_client(self.clone(), STORM);
        for _ in 0..connections {
            let opened = self.connect(address, &host, None);
            self.0.lock().idle.extend(opened);
        }
    }

    /// Holds back everything from and to a client, or lets it through again.
    pub(crate) fn set_cut_off(&self, client: &str, is_cut_off: bool) {
        let mut state = self.0.lock();
        if is_cut_off {
            state.cut_off.insert(client.to_owned());
        } else {
            state.cut_off.remove(client);
            state.wake_links();
        }
    }

    /// Resets a client's connections, and lets it make no others.
    pub(crate) fn kill_client(&self, client: &str) {
        self.set_cut_off(client, true);
        self.cut_those(Cut::Reset, |_, link| link.names[0] == client);
    }

    /// Ends one connection in `one_of`, chosen by the seed.
    pub(crate) fn cut(&self, how: Cut, one_of: u64) {
        self.cut_those(how, |dice, _| dice.below(one_of) == 0);
    }

    /// Ends all connections of a node. A node that is up again knows nothing of those that went deaf.
    pub(crate) fn cut_from(&self, node: usize, how: Cut) {
        self.cut_those(how, |_, link| link.parties.contains(&Party::Node(node)));
    }

    fn cut_those(&self, how: Cut, is_concerned: impl Fn(&Dice, &Link) -> bool) {
        let mut state = self.0.lock();
        state.forget_closed();
        for (_, link) in &state.links {
            let mut link = link.lock();
            if is_concerned(&state.dice, &link) {
                link.cut(how);
            }
        }
    }

    /// The listeners of a dead process are gone with it.
    pub(crate) fn close_listeners(&self, node: usize) {
        let party = Party::Node(node);
        let mut state = self.0.lock();
        let listeners = std::mem::take(&mut state.listeners);
        let (closed, open): (BTreeMap<_, _>, BTreeMap<_, _>) = listeners
            .into_iter()
            .partition(|(_, waiting)| waiting.party == party);
        state.listeners = open;
        drop(state);
        drop(closed);
    }

    async fn dial_to(&self, address: SocketAddr, host: &Host) -> io::Result<Stream> {
        let descriptor = host
            .descriptors
            .as_ref()
            .map(SimulatedDisk::take_descriptor)
            .transpose()?;
        let delay_ms = self.0.lock().delay_ms();
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        if self.0.lock().weather.is_deaf {
            return std::future::pending().await;
        }
        while self.0.lock().is_unreachable(host, address) {
            tokio::time::sleep(DIAL_AGAIN).await;
        }
        self.connect(address, host, descriptor)
    }

    fn connect(
        &self,
        address: SocketAddr,
        host: &Host,
        descriptor: Option<Descriptor>,
    ) -> io::Result<Stream> {
        let (from, mut state) = (&host.name, self.0.lock());
        let id = state.next_id;
        let Some(party) = state.listeners.get(&address).map(|waiting| waiting.party) else {
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        if state.rejected.contains(&(host.party, party)) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let link = Arc::new(Mutex::new(Link::new(
            id,
            [from.clone(), name(party)],
            [host.party, party],
        )));
        let near =
            End::new(link.clone(), 0, host.process.clone(), self.clone()).holding(descriptor);
        let Some(waiting) = state.listeners.get_mut(&address) else {
            drop(state);
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let far = End::new(link.clone(), 1, waiting.process.clone(), self.clone());
        let peer = SocketAddr::from(([10, 0, 1, (id % 250) as u8], 10_000 + (id % 50_000) as u16));
        waiting.accepted.push_back((peer, far));
        let waker = waiting.waker.take();
        state.next_id += 1;
        state.links.push((id, link));
        state
            .trace
            .detail(format_args!("net {from} connects as {id}"));
        drop(state);
        waker.into_iter().for_each(Waker::wake);
        Ok(Stream::Other(Box::new(near)))
    }
}

impl NetworkState {
    /// Whether a connection cannot be made, because one of the ways is closed.
    fn is_unreachable(&self, host: &Host, address: SocketAddr) -> bool {
        let from = host.party;
        let listening = self.listeners.get(&address).map(|waiting| waiting.party);
        self.cut_off.contains(&host.name)
            || listening.is_some_and(|to| self.keeps_out([from, to]))
            || listening.is_some_and(|to| {
                self.blocked.contains(&(from, to)) || self.blocked.contains(&(to, from))
            })
    }

    fn delay_ms(&self) -> u64 {
        let Weather {
            slow_percent,
            slow_ms_max,
            ..
        } = self.weather;
        if self.dice.percent(slow_percent) {
            self.dice.within(1..slow_ms_max + 1)
        } else {
            self.dice.below(2)
        }
    }

    /// Returns when a segment of a connection arrives, unless those before it are later.
    fn arrival(&mut self, dialler: &str, server: Party, bytes: usize) -> Instant {
        let distant = self
            .wide_area
            .as_mut()
            .and_then(|link| link.arrival(&self.dice, dialler, server, bytes));
        distant.unwrap_or_else(Instant::now) + Duration::from_millis(self.delay_ms())
    }

    fn keeps_out(&self, [dialler, server]: [Party; 2]) -> bool {
        self.unreachable.contains(&server) && dialler != Party::Client && dialler != server
    }

    fn holds_back(&self, dialler: &str, parties: [Party; 2], way: (Party, Party)) -> bool {
        self.blocked.contains(&way) || self.cut_off.contains(dialler) || self.keeps_out(parties)
    }

    fn wake_links(&mut self) {
        self.forget_closed();
        self.links.iter().for_each(|(_, link)| link.lock().wake());
    }

    fn forget_closed(&mut self) {
        self.links.retain(|(_, link)| Arc::strong_count(link) > 1);
    }
}

/// The network as one host sees it.
pub(crate) struct Host {
    /// The network.
    pub(crate) net: Net,
    /// Who it is, for the trace.
    pub(crate) name: String,
    /// Who it is, for the network.
    pub(crate) party: Party,
    /// The process that it is, where it can die.
    pub(crate) process: Option<Arc<Process>>,
    /// The disk whose descriptors its sockets take, if they take any.
    pub(crate) descriptors: Option<SimulatedDisk>,
    /// `None` if its look-ups never go wrong.
    pub(crate) resolver: Option<Arc<Resolver>>,
}

impl Host {
    pub(crate) fn of_client(net: Net, name: &str) -> Self {
        Self {
            net,
            name: name.to_owned(),
            party: Party::Client,
            process: None,
            descriptors: None,
            resolver: None,
        }
    }
}

impl Network for Host {
    fn listen(&self, address: SocketAddr, _: u32) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let mut state = self.net.0.lock();
            if state.listeners.contains_key(&address) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            let process = self.process.clone();
            let (party, accepted) = (self.party, VecDeque::new());
            let waiting = Waiting {
                party,
                process: process.clone(),
                accepted,
                waker: None,
            };
            state.listeners.insert(address, waiting);
            let descriptors = self.descriptors.clone();
            Ok(Box::new(Ear {
                net: self.net.clone(),
                address,
                process,
                descriptors,
            }) as Box<dyn Listener>)
        })
    }

    fn resolve<'a>(
        &'a self,
        host: &'a str,
        port: u16,
    ) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        // A node needs no name server to find its own listeners, so only a dial waits for the look-up.
        if let Some(resolver) = &self.resolver {
            let _ = std::pin::pin!(resolver.addresses(host))
                .poll(&mut std::task::Context::from_waker(Waker::noop()));
        }
        let ip = host.parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        Box::pin(std::future::ready(Ok(vec![SocketAddr::new(ip, port)])))
    }

    fn dial<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Stream>> {
        Box::pin(async move {
            let mut address = match &self.resolver {
                Some(resolver) => resolver.addresses(host).await?[0],
                None => self.resolve(host, port).await?[0],
            };
            address.set_port(port);
            self.net.dial_to(address, self).await
        })
    }
}

/// A listening socket.
struct Ear {
    net: Net,
    address: SocketAddr,
    process: Option<Arc<Process>>,
    descriptors: Option<SimulatedDisk>,
}

impl Listener for Ear {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<Accepted>> {
        Box::pin(poll_fn(|cx| {
            let mut state = self.net.0.lock();
            let Some(waiting) = state.listeners.get_mut(&self.address) else {
                return Poll::Pending;
            };
            let descriptors = self
                .descriptors
                .as_ref()
                .filter(|_| !waiting.accepted.is_empty());
            let descriptor = descriptors
                .map(SimulatedDisk::take_descriptor)
                .transpose()?;
            match waiting.accepted.pop_front() {
                Some((peer, end)) => {
                    let (cutter, stream) = (
                        end.cutter(),
                        Stream::Other(Box::new(end.holding(descriptor))),
                    );
                    Poll::Ready(Ok(Accepted::with_cutter(peer, stream, cutter)))
                }
                None => {
                    waiting.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        }))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

impl Drop for Ear {
    fn drop(&mut self) {
        // The listeners of a dead process are gone already, and their address may be another's.
        if !self
            .process
            .as_ref()
            .is_some_and(|process| process.is_dead())
        {
            self.net.0.lock().listeners.remove(&self.address);
        }
    }
}
