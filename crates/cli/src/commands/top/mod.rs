//! `klamm top`: a live view of brokers, topics, groups and clients.

mod screen;
mod view;

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use klamm_backlog::time::parse_duration;
use klamm_client::Admin;
use klamm_operations::activity::{Activity, Sample};
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use self::screen::Screen;
use self::view::{Order, Part, View};
use crate::connection::Connection;
use crate::signals;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::printable::printable_json;

/// The first view of a terminal comes after this time, whatever the interval.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);

const EXAMPLES: &str = "\
Keys: b, t, g and c show only brokers, topics, groups or clients, and a shows
all; i and o sort by bytes in and out; q quits.

Examples:
  klamm top
  # print the top consumers once, as text
  klamm top --only clients --sort out --count 1
  klamm top --json --interval 10s --count 6";

/// Show the busiest brokers, topics, groups, users and clients, live
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Top {
    /// The refresh interval, over which rates are measured
    #[arg(short, long, value_name = "DURATION", default_value = "2s", value_parser = interval)]
    interval: Duration,

    /// Print this many refreshes, one after another [default: live on a terminal, otherwise 1]
    #[arg(short = 'n', long, value_name = "N")]
    count: Option<u64>,

    /// Show only this table
    #[arg(long, value_name = "TABLE", conflicts_with = "json")]
    only: Option<Part>,

    /// Sort topics and clients by bytes in or bytes out, instead of by their sum
    #[arg(long, value_name = "DIRECTION", conflicts_with = "json")]
    sort: Option<Order>,

    /// Print one line of JSON per refresh
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Top {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut meter = Meter {
            began: Instant::now(),
            last: Sample::take(&admin).await?,
            admin,
        };
        let view = View {
            only: self.only,
            order: self.sort,
        };

        let mut output = Output::stdout();
        if self.count.is_none() && !self.json && io::stdout().is_terminal() {
            return self.live(meter, view).await;
        }

        for _ in 0..self.count.unwrap_or(1) {
            let activity = meter.next(self.interval).await?;
            if self.json {
                output.bytes(printable_json(&format!("{}\n", json!(activity))).as_bytes())?
            } else {
                output.line(view.render(&activity, usize::MAX, usize::MAX))?
            }
            output.flush()?;
        }
        Ok(())
    }

    /// Shows the live view. During an outage it keeps the last view, with the reason why it is old.
    async fn live(&self, mut meter: Meter, mut view: View) -> Result<(), Failure> {
        let stop = signals::asked_to_stop();
        let mut stop = std::pin::pin!(stop);
        let mut screen = Screen::open().context(|| "cannot use the terminal".to_owned())?;
        let mut activity = Activity::default();
        let mut interval = self.interval.min(FIRST_INTERVAL);

        loop {
            // The measurement lives outside of the inner loop, so a key redraws the view without cancelling it.
            let mut next = std::pin::pin!(meter.next(interval));
            interval = self.interval;
            let outcome = loop {
                tokio::select! {
                    biased;
                    _ = &mut stop => return Ok(()),
                    key = screen.key() => match key {
                        b'q' => return Ok(()),
                        key => view.press(key),
                    },
                    outcome = &mut next => break outcome,
                }
                screen.draw(|width, height| view.render(&activity, width, height))?;
            };

            match outcome {
                Ok(new) => activity = new,
                Err(failure) => {
                    // The view prints each gap after the words "not shown:".
                    activity.gaps = vec![format!("current data; this view is stale: {failure}")]
                }
            }
            screen.draw(|width, height| view.render(&activity, width, height))?;
        }
    }
}

struct Meter {
    admin: Admin,
    last: Sample,
    /// The start of the last attempt at a sample.
    began: Instant,
}

impl Meter {
    async fn next(&mut self, interval: Duration) -> Result<Activity, Failure> {
        sleep_until(self.began + interval).await;
        self.began = Instant::now();
        let earlier = std::mem::replace(&mut self.last, Sample::take(&self.admin).await?);
        Ok(self.last.since(&earlier))
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    match parse_duration(text).map_err(|error| error.to_string())? {
        ms @ 100..=86_400_000 => Ok(Duration::from_millis(ms.unsigned_abs())),
        _ => Err("expected a duration between 100ms and 1d".to_owned()),
    }
}
