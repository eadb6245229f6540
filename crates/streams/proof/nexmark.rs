//! Five queries of the Nexmark benchmark: `nexmark QUERY INPUT-TOPIC SETTINGS-FILE`.
//!
//! `proof/systems/nexmark` runs it. There, `events.py` describes the events, `queries.py` has each
//! query in SQL, and `Nexmark.java` has the same topologies. Events have no key, so every window
//! and join stands behind a repartition. Results go to the topic `APPLICATION-output`, and the value
//! of each begins with a time. The program closes when its standard input ends.

use std::cmp::Reverse;
use std::time::Duration;

use klamm_streams::{
    BoxError, Buffer, JoinWindows, KStream, SessionWindows, Streams, StreamsBuilder, StreamsConfig,
    TimeWindows, Topology,
};

/// The size of windows, the gap between sessions, and the reach of joins. No auction lasts longer.
const WINDOW: Duration = Duration::from_secs(10);
const HOP: Duration = Duration::from_secs(2);
const GRACE: Duration = Duration::from_secs(1);

// The positions of an event's fields. The id of a bid is that of its auction.
const ID: usize = 1;
const TIME: usize = 2;
const PERSON_NAME: usize = 3;
const AUCTION_SELLER: usize = 3;
const AUCTION_EXPIRES: usize = 4;
const BID_BIDDER: usize = 3;
const BID_PRICE: usize = 4;

/// Keys and values are fields with commas between them.
type Lines = KStream<String, String>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let [_, query, input, file] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: nexmark QUERY INPUT-TOPIC SETTINGS-FILE".into());
    };

    let mut config = StreamsConfig::new("", "");
    for (name, value) in std::fs::read_to_string(file)?
        .lines()
        .filter_map(|line| line.split_once('='))
    {
        config.set(name, value)?;
    }
    let streams = Streams::spawn(topology(query, input, &config.application_id)?, config)?;

    let (ended, input_ended) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || ended.send(std::io::stdin().lines().count()));
    tokio::select! {
        result = streams.run_until_interrupted() => Ok(result?),
        _ = input_ended => Ok(streams.close().await?),
    }
}

fn topology(query: &str, input: &str, application: &str) -> Result<Topology, BoxError> {
    let builder = StreamsBuilder::new();
    let events = builder.stream::<String, String>(input);
    let results = match query {
        "q5" => hot_items(&events),
        "q7" => highest_bid(&events),
        "q8" => new_sellers(&events),
        "q9" => winning_bids(&events),
        "q11" => user_sessions(&events),
        _ => return Err(format!("there is no query {query}").into()),
    };
    results.to(format!("{application}-output"));
    Ok(builder.build()?)
}

/// Returns the auction with the most bids in each hopping window, as updates of
/// `start → start,auction,bids`.
fn hot_items(events: &Lines) -> Lines {
    let counts = of_kind(events, 'B')
        .map(|_, bid| (field(bid, ID).to_owned(), String::new()))
        .group_by_key()
        .windowed_by(tumbling().advance_by(HOP))
        .count("bids")
        .suppress_until_window_closes(Buffer::unbounded())
        .to_stream();

    let rank = |count: &str| (number(count, 2), Reverse(number(count, 1)));
    counts
        .map(|auction, bids| {
            let auction = auction.expect("an aggregate has a key");
            let start = auction.window.start;
            (start.to_string(), format!("{start},{},{bids}", auction.key))
        })
        .group_by_key()
        .reduce(
            move |hottest, count| {
                if rank(count) > rank(&hottest) {
                    count.clone()
                } else {
                    hottest
                }
            },
            "hottest",
        )
        .to_stream()
}

/// Returns the highest bid of each tumbling window once, as `start → time,price,auction,bidder`.
///
/// A first stage of windows finds the highest bid of each auction, so that the one task of the
/// second stage does not get every bid.
fn highest_bid(events: &Lines) -> Lines {
    let highest_by_key = |offers: &Lines, store: &str| {
        offers
            .group_by_key()
            .windowed_by(tumbling())
            .reduce(higher, store)
            .suppress_until_window_closes(Buffer::unbounded())
            .to_stream()
    };

    let of_auctions = highest_by_key(&offers(events), "of-auction");
    highest_by_key(&of_auctions.select_key(|_, _| "all".to_owned()), "of-all").select_key(
        |all, _| {
            all.expect("an aggregate has a key")
                .window
                .start
                .to_string()
        },
    )
}

/// Returns each auction that a person opened in the tumbling window in which they registered, once,
/// as `person → registered,name,opened,auction`.
fn new_sellers(events: &Lines) -> Lines {
    let persons = of_kind(events, 'P').map(|_, person| {
        let value = fields(person, [TIME, PERSON_NAME]);
        (field(person, ID).to_owned(), value)
    });
    let auctions = of_kind(events, 'A').map(|_, auction| {
        let value = fields(auction, [TIME, ID]);
        (field(auction, AUCTION_SELLER).to_owned(), value)
    });

    let window_ms = WINDOW.as_millis() as i64;
    persons
        .join(
            &auctions,
            |person, auction| [person.as_str(), auction].join(","),
            JoinWindows::of_difference(WINDOW).grace(GRACE),
        )
        .filter(move |_, pair| number(pair, 0) / window_ms == number(pair, 2) / window_ms)
}

/// Returns the highest bid that each auction got while it was open, as updates of
/// `auction → time,price,auction,bidder,expires`.
fn winning_bids(events: &Lines) -> Lines {
    let auctions = of_kind(events, 'A').map(|_, auction| {
        let expires = field(auction, AUCTION_EXPIRES).to_owned();
        (field(auction, ID).to_owned(), expires)
    });

    let after_opening = JoinWindows::of_difference(WINDOW).before(Duration::ZERO);
    auctions
        .join(
            &offers(events),
            |expires, offer| [offer.as_str(), expires].join(","),
            after_opening.grace(GRACE),
        )
        .filter(|_, pair| number(pair, 0) <= number(pair, 4))
        .group_by_key()
        .reduce(higher, "winners")
        .to_stream()
}

/// Returns the number of bids in each session of a bidder once, as `bidder → start,end,bids`.
fn user_sessions(events: &Lines) -> Lines {
    of_kind(events, 'B')
        .map(|_, bid| (field(bid, BID_BIDDER).to_owned(), String::new()))
        .group_by_key()
        .windowed_by_sessions(SessionWindows::of_inactivity_gap(WINDOW).grace(GRACE))
        .count("bids")
        .suppress_until_window_closes(Buffer::unbounded())
        .to_stream()
        .map(|bidder, bids| {
            let bidder = bidder.expect("an aggregate has a key");
            let value = format!("{},{},{bids}", bidder.window.start, bidder.window.end);
            (bidder.key.clone(), value)
        })
}

fn tumbling() -> TimeWindows {
    TimeWindows::of_size(WINDOW).grace(GRACE)
}

fn of_kind(events: &Lines, kind: char) -> Lines {
    events.filter(move |_, event| event.starts_with(kind))
}

/// Returns the bids without their padding, as `auction → time,price,auction,bidder`.
fn offers(events: &Lines) -> Lines {
    of_kind(events, 'B').map(|_, bid| {
        let offer = fields(bid, [TIME, BID_PRICE, ID, BID_BIDDER]);
        (field(bid, ID).to_owned(), offer)
    })
}

/// Returns the offer with the higher price. The earlier one wins a tie, so that the result does not
/// depend on the order of arrival.
#[allow(clippy::ptr_arg, reason = "`reduce` passes a reference to its value")]
fn higher(best: String, offer: &String) -> String {
    let rank = |offer: &str| (number(offer, 1), Reverse(number(offer, 0)));
    if rank(offer) > rank(&best) {
        offer.clone()
    } else {
        best
    }
}

fn field(line: &str, position: usize) -> &str {
    line.split(',').nth(position).expect("a field is missing")
}

fn fields<const COUNT: usize>(line: &str, positions: [usize; COUNT]) -> String {
    positions.map(|position| field(line, position)).join(",")
}

fn number(line: &str, position: usize) -> i64 {
    field(line, position).parse().expect("a field is no number")
}
