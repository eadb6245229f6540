//! More connections than the soft limit of open files that shells and systemd give.

use std::net::TcpStream;

use crate::bad_input::broker::Broker;

const SOFT_LIMIT: u32 = 128;
const CONNECTIONS: usize = 300;

#[test]
fn idle_connections_beyond_the_soft_limit_of_open_files_take_nothing_offline() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start_with_open_files(data.path(), SOFT_LIMIT);
    let idle: Vec<TcpStream> = (0..CONNECTIONS)
        .map(|_| TcpStream::connect(&broker.address).unwrap())
        .collect();
    broker.out(&["topic", "create", "t", "--partitions", "200"], b"");
    broker.out(&["produce", "t"], b"value\n");
    assert_eq!(broker.consume("t"), ["0 value"]);
    drop(idle);
    assert_eq!(broker.stop(), "");
}
