//! Finds the hosts and options of a `mongodb+srv://` name in DNS. The system's resolver gives only addresses, so this
//! asks the name servers itself.
//!
//! DNS is not authenticated. So a host must be in the name's own domain, which its certificate then proves, and the
//! text record may set only the replica set and the database of the login.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use klamm_connect_api::config::{Config, Setting};
use klamm_connect_api::{Context, Error};
use ring::rand::{SecureRandom, SystemRandom};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

const NAME_SERVERS: &str = "mongodb.srv.name.servers";
const RESOLV_CONF: &str = "/etc/resolv.conf";
const DNS_PORT: u16 = 53;
const TIMEOUT: Duration = Duration::from_secs(5);

const TXT: u16 = 16;
const SRV: u16 = 33;
const CLASS_INTERNET: u16 = 1;
const HEADER_BYTES: usize = 12;
const IS_ANSWER: u16 = 0x8000;
const IS_TRUNCATED: u16 = 0x0200;
const WANTS_RECURSION: u16 = 0x0100;
const CODE_MASK: u16 = 0x000f;
const NO_SUCH_NAME: u16 = 3;
/// Two bytes that begin with these bits point to the rest of a name.
const POINTER: u8 = 0xc0;
const LABEL_BYTES_MAX: usize = 63;
/// The labels and pointers of one name. It ends a loop of pointers.
const STEPS_MAX: usize = 255;
/// A record's type, class and lifetime, which come before the length of its data.
const RECORD_HEAD_BYTES: usize = 8;
/// The priority and the weight, which come before an SRV record's port.
const SRV_RANK_BYTES: usize = 4;

pub(super) struct Directory {
    name: String,
    /// Empty for those of the system.
    name_servers: Vec<SocketAddr>,
}

/// The hosts and options that DNS lists for a name.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Listing {
    pub(super) hosts: Vec<(String, u16)>,
    pub(super) replica_set: Option<String>,
    pub(super) auth_source: Option<String>,
}

/// A message, and where the data of each of its records of the wanted type lies.
struct Answer {
    message: Vec<u8>,
    records: Vec<std::ops::Range<usize>>,
}

impl Directory {
    pub(super) fn setting() -> Setting {
        let doc = "DNS servers for mongodb+srv:// lookups, as ADDRESS:PORT; the default is those in /etc/resolv.conf.";
        Setting::list(NAME_SERVERS).default("").doc(doc)
    }

    pub(super) fn new(config: &Config, name: &str) -> Result<Self, Error> {
        let address = |text: &String| {
            text.parse::<SocketAddr>()
                .map_err(|_| Error::invalid_value(NAME_SERVERS, text, "write ADDRESS:PORT"))
        };
        let name_servers = config
            .get::<Vec<String>>(NAME_SERVERS)?
            .iter()
            .map(address)
            .collect::<Result<_, _>>()?;
        Ok(Self {
            name: name.trim_end_matches('.').to_ascii_lowercase(),
            name_servers,
        })
    }

    pub(super) async fn look_up(&self) -> Result<Listing, Error> {
        let malformed = || {
            Error::retriable(format!(
                "the name server's response for {} is malformed",
                self.name
            ))
        };

        let service = format!("_mongodb._tcp.{}", self.name);
        let hosts = self
            .ask(&service, SRV)
            .await?
            .hosts()
            .ok_or_else(malformed)?;
        if hosts.is_empty() {
            return Err(Error::new(format!("DNS has no SRV record {service}")));
        }

        // A name of one or two labels is its own domain.
        let parent = self
            .name
            .split_once('.')
            .map(|(_, parent)| parent)
            .filter(|parent| parent.contains('.'));
        let domain = format!(".{}", parent.unwrap_or(&self.name));
        if let Some((host, _)) = hosts.iter().find(|(host, _)| !host.ends_with(&domain)) {
            return Err(Error::new(format!(
                "the SRV record {service} names {host:?}, which is outside its domain"
            )));
        }

        let mut entry = Listing {
            hosts,
            ..Listing::default()
        };
        let texts = self
            .ask(&self.name, TXT)
            .await?
            .texts()
            .ok_or_else(malformed)?;
        if texts.len() > 1 {
            return Err(Error::new(format!(
                "{} has several TXT records, and may have only one",
                self.name
            )));
        }

        for option in texts.iter().flat_map(|text| text.split('&')) {
            match option
                .split_once('=')
                .map(|(name, value)| (name.to_ascii_lowercase(), value))
            {
                Some((name, value)) if name == "replicaset" => {
                    entry.replica_set = Some(value.to_owned())
                }
                Some((name, value)) if name == "authsource" => {
                    entry.auth_source = Some(value.to_owned())
                }
                _ => {
                    return Err(Error::new(format!(
                        "the TXT record of {} has {option:?}, which is not supported",
                        self.name
                    )));
                }
            }
        }
        Ok(entry)
    }

    /// Asks each name server until one answers.
    async fn ask(&self, name: &str, kind: u16) -> Result<Answer, Error> {
        let mut servers = self.name_servers.clone();
        if servers.is_empty() {
            let text = tokio::fs::read_to_string(RESOLV_CONF)
                .await
                .context(format!("{RESOLV_CONF} cannot be read"))?;
            servers = name_servers(&text);
        }

        let mut reasons = Vec::new();
        for server in servers {
            let question = question(name, kind)?;
            match tokio::time::timeout(TIMEOUT, exchange(server, &question)).await {
                Ok(Ok(message)) => match Answer::read(message, question.len(), kind) {
                    Some(answer) => return Ok(answer),
                    None => reasons.push(format!(
                        "{server}: it refused the query, or its response is malformed"
                    )),
                },
                Ok(Err(error)) => reasons.push(format!("{server}: {error}")),
                Err(_) => reasons.push(format!("{server}: it is not responding")),
            }
        }
        Err(Error::retriable(format!(
            "no name server responded for {name} ({})",
            reasons.join("; ")
        )))
    }
}

fn name_servers(resolv_conf: &str) -> Vec<SocketAddr> {
    let address = |line: &str| {
        line.trim()
            .strip_prefix("nameserver")?
            .split_whitespace()
            .next()?
            .parse::<IpAddr>()
            .ok()
    };
    resolv_conf
        .lines()
        .filter_map(address)
        .map(|address| SocketAddr::new(address, DNS_PORT))
        .collect()
}

fn question(name: &str, kind: u16) -> Result<Vec<u8>, Error> {
    let mut id = [0; 2];
    SystemRandom::new()
        .fill(&mut id)
        .map_err(|_| Error::new("the system's random number generator failed"))?;

    // One question follows the header, and no records.
    let mut message = [u16::from_be_bytes(id), WANTS_RECURSION, 1, 0, 0, 0]
        .map(u16::to_be_bytes)
        .concat();
    for label in name.split('.') {
        if !(1..=LABEL_BYTES_MAX).contains(&label.len()) {
            return Err(Error::config(format!("{name} is not a valid DNS name")));
        }
        message.push(label.len() as u8);
        message.extend(label.bytes());
    }
    message.push(0);
    message.extend([kind, CLASS_INTERNET].map(u16::to_be_bytes).concat());
    Ok(message)
}

/// Asks by UDP, and again by TCP if the answer does not fit into a datagram.
async fn exchange(server: SocketAddr, question: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = if server.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(question).await?;

    let mut message = vec![0; u16::MAX.into()];
    let length = loop {
        let length = socket.recv(&mut message).await?;
        if length >= HEADER_BYTES && number(&message, 0) == number(question, 0) {
            break length;
        }
    };
    message.truncate(length);

    if number(&message, 2).is_some_and(|flags| flags & IS_TRUNCATED != 0) {
        let mut stream = TcpStream::connect(server).await?;
        stream
            .write_all(&[&(question.len() as u16).to_be_bytes(), question].concat())
            .await?;
        message = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut message).await?;
    }
    Ok(message)
}

impl Answer {
    /// The records follow the question, which the answer repeats. `None` for a failure of the server.
    fn read(message: Vec<u8>, question_bytes: usize, kind: u16) -> Option<Self> {
        let flags = number(&message, 2)?;
        let count = number(&message, 6)?;
        if flags & IS_ANSWER == 0 || ![0, NO_SUCH_NAME].contains(&(flags & CODE_MASK)) {
            return None;
        }

        let mut at = question_bytes;
        let mut records = Vec::new();
        for _ in 0..count {
            let (_, head) = read_name(&message, at)?;
            let start = head + RECORD_HEAD_BYTES + size_of::<u16>();
            at = start + usize::from(number(&message, head + RECORD_HEAD_BYTES)?);
            message.get(start..at)?;
            if number(&message, head)? == kind {
                records.push(start..at);
            }
        }
        Some(Self { message, records })
    }

    fn hosts(&self) -> Option<Vec<(String, u16)>> {
        let host = |record: &std::ops::Range<usize>| {
            let port_at = record.start + SRV_RANK_BYTES;
            Some((
                read_name(&self.message, port_at + size_of::<u16>())?.0,
                number(&self.message, port_at)?,
            ))
        };
        self.records.iter().map(host).collect()
    }

    /// A record's text is cut into pieces, each after its length.
    fn texts(&self) -> Option<Vec<String>> {
        let text = |record: &std::ops::Range<usize>| {
            let mut rest = &self.message[record.clone()];
            let mut text = Vec::new();
            while let Some((length, pieces)) = rest.split_first() {
                let (piece, after) = pieces.split_at_checked((*length).into())?;
                text.extend(piece);
                rest = after;
            }
            String::from_utf8(text).ok()
        };
        self.records.iter().map(text).collect()
    }
}

/// Returns a name in lower case, and the offset after it.
fn read_name(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    let mut labels = Vec::new();
    let mut end = None;
    for _ in 0..STEPS_MAX {
        match *message.get(at)? {
            0 => return Some((labels.join(".").to_ascii_lowercase(), end.unwrap_or(at + 1))),
            first if first & POINTER == POINTER => {
                end.get_or_insert(at + size_of::<u16>());
                at = u16::from_be_bytes([first & !POINTER, *message.get(at + 1)?]).into();
            }
            length => {
                let label = message.get(at + 1..at + 1 + usize::from(length))?;
                labels.push(std::str::from_utf8(label).ok()?);
                at += 1 + label.len();
            }
        }
    }
    None
}

fn number(message: &[u8], at: usize) -> Option<u16> {
    message
        .get(at..)?
        .first_chunk()
        .copied()
        .map(u16::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an answer whose records have this data, and point to the question for their names.
    fn answer(question: &[u8], records: &[&[u8]]) -> Vec<u8> {
        let mut message = question.to_vec();
        (message[2], message[7]) = (0x81, records.len() as u8);
        for data in records {
            message.extend([POINTER, HEADER_BYTES as u8]);
            message.extend(&question[question.len() - 4..]);
            message.extend([0, 0, 0, 60, 0, data.len() as u8]);
            message.extend(*data);
        }
        message
    }

    async fn look_up(host: &'static [u8], text: &'static [u8]) -> Result<Listing, Error> {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let directory = Directory {
            name: "c.db.test".to_owned(),
            name_servers: vec![socket.local_addr().unwrap()],
        };
        tokio::spawn(async move {
            for data in [[b"\0\0\0\0\0\x07", host].concat(), text.to_vec()] {
                let mut question = [0; 512];
                let (length, asker) = socket.recv_from(&mut question).await.unwrap();
                socket
                    .send_to(&answer(&question[..length], &[&data]), asker)
                    .await
                    .unwrap();
            }
        });
        directory.look_up().await
    }

    #[tokio::test]
    async fn hosts_of_the_same_domain_and_two_options_are_taken() {
        // The pointer leads to `db.test` in the question.
        let entry = look_up(b"\x01A\xc0\x1c", b"\x0areplicaSet\x10=rs&authSource=x")
            .await
            .unwrap();
        let (replica_set, auth_source) = (Some("rs".to_owned()), Some("x".to_owned()));
        assert_eq!(
            entry,
            Listing {
                hosts: vec![("a.db.test".to_owned(), 7)],
                replica_set,
                auth_source
            }
        );
        let refusal = async |host: &'static [u8], text: &'static [u8]| {
            look_up(host, text).await.unwrap_err().to_string()
        };
        assert!(
            refusal(b"\x03xdb\x04test\0", b"")
                .await
                .contains("outside its domain")
        );
        assert!(
            refusal(b"\x01a\xc0\x1c", b"\x09tls=false")
                .await
                .contains("tls=false")
        );
    }

    #[test]
    fn a_damaged_answer_is_refused_without_a_panic_or_a_loop() {
        let question = question("a.b", SRV).unwrap();
        let whole = answer(&question, &[b"\0\0\0\0\0\x07\x01a\xc0\x0c"]);
        let hosts = |message: &[u8]| Answer::read(message.to_vec(), question.len(), SRV)?.hosts();
        assert_eq!(hosts(&whole), Some(vec![("a.a.b".to_owned(), 7)]));
        assert!((0..whole.len()).all(|length| hosts(&whole[..length]).is_none()));
        let mut looped = whole.clone();
        looped[whole.len() - 1] = whole.len() as u8 - 2;
        assert_eq!(hosts(&looped), None);
        assert_eq!(
            name_servers("# nameserver 1.1.1.1\nnameserver\t::1 # own"),
            ["[::1]:53".parse::<SocketAddr>().unwrap()]
        );
    }
}
