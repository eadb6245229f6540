//! `klamm cluster cost`.

use std::time::Duration;

use clap::Args;
use klamm_operations::cost::{self, Bill, Prices, Requests, TopicCost};
use klamm_operations::units::shown_bytes;
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::quantities::duration;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
The default prices are those of AWS and S3 Standard, in dollars. The command
requires DescribeConfigs on the cluster, and fails if any broker's traffic data
is missing.

Examples:
  klamm cluster cost
  # the average since each broker started
  klamm cluster cost --over 0s
  klamm cluster cost --over 5m --gb-price 0.01";

/// The costs that the bill cannot see.
const CONDITIONS: &str = "
Object store traffic is assumed to be free. Use an S3 VPC endpoint: through a NAT gateway, replicating via the
object store (relay replication) costs more than it saves. Azure does not charge for cross-zone traffic.
Soft delete and versioning retain the temporary objects of relay replication, at extra cost.";

/// Show each topic's cross-rack traffic, its monthly cost, and how to reduce it
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Cost {
    /// How long to measure; 0s uses the average since each broker started
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    over: Duration,

    /// The price per gigabyte of cross-rack traffic, for sender and receiver combined
    #[arg(long, value_name = "PRICE", default_value_t = Prices::default().gigabyte, value_parser = Prices::parse)]
    gb_price: f64,

    /// The price of a million PUT or LIST requests to the object store
    #[arg(long, value_name = "PRICE", default_value_t = Prices::default().million_puts, value_parser = Prices::parse)]
    put_price: f64,

    /// The price of a million GET requests to the object store
    #[arg(long, value_name = "PRICE", default_value_t = Prices::default().million_gets, value_parser = Prices::parse)]
    get_price: f64,

    /// Print JSON, with bytes and requests per second
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Cost {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut prices = Prices::default();
        prices.gigabyte = self.gb_price;
        prices.million_puts = self.put_price;
        prices.million_gets = self.get_price;

        let admin = self.connection.admin()?;
        // A zero duration returns at once, with the means since each broker's start. So a cluster without racks is
        // refused before the wait.
        let mut bill = cost::measure(&admin, Duration::ZERO)
            .await?
            .bill(prices)
            .map_err(Failure::new)?;
        if !self.over.is_zero() {
            if !self.json {
                note(&format!("measuring for {} s", self.over.as_secs_f64()));
            }
            bill = cost::measure(&admin, self.over)
                .await?
                .bill(prices)
                .map_err(Failure::new)?;
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&json!(bill))?
        } else {
            output.line(shown(&bill))?
        }
        output.flush()?;

        if bill.gaps.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(format!(
                "the estimate is missing some traffic: {}",
                bill.gaps.join("; ")
            )))
        }
    }
}

/// Returns the bill as text. A `>` in a header aligns a column to the right.
fn shown(bill: &Bill) -> String {
    let mut table = Table::new(&[
        "TOPIC",
        ">PRODUCERS",
        ">REPLICATION",
        ">CONSUMERS",
        ">THROUGH STORE",
        ">A MONTH",
    ]);
    for topic in &bill.topics {
        table.row(row(&topic.topic, topic));
    }
    table.row(row("(all)", &bill.total));

    let Requests {
        put,
        get,
        list,
        delete,
        ..
    } = bill.requests;
    let mut text = format!(
        "{}\nObject store requests per second: {put:.1} PUT, {get:.1} GET, {list:.1} LIST, {delete:.1} \
         DELETE; {:.2} a month.",
        table.render(),
        bill.requests_per_month,
    );

    if bill.total.is_estimate() {
        text += &format!(
            "\n~ is an estimate of cross-rack traffic: clients and followers in unknown racks are assumed to be \
             spread evenly over {} racks. Set klamm.rack.subnets so that the clients' racks are known.",
            bill.racks
        );
    }

    // Relayed bytes reach followers through the object store. The caveats are shown if the bill counts such bytes as
    // free, or promises a saving.
    let promises_saving = bill
        .advice
        .iter()
        .any(|advice| advice.saves_per_month > 0.0);
    if promises_saving || bill.total.relayed > 0.0 {
        text += CONDITIONS;
    }

    if !bill.advice.is_empty() {
        let mut table = Table::new(&["TOPIC", ">SAVES A MONTH", "CHANGE"]);
        for advice in &bill.advice {
            let topic = advice.topic.as_deref().unwrap_or("(all)");
            table.row([
                topic.to_owned(),
                format!("{:.2}", advice.saves_per_month),
                advice.text.clone(),
            ]);
        }
        text += &format!("\n\n{}", table.render().trim_end());
    }
    text
}

fn row(name: &str, cost: &TopicCost) -> [String; 6] {
    let mark = if cost.is_estimate() { "~" } else { "" };
    [
        name.to_owned(),
        cost.produced.shown(),
        cost.replicated.shown(),
        cost.consumed.shown(),
        format!("{}/s", shown_bytes(cost.relayed as u64)),
        format!("{mark}{:.2}", cost.per_month),
    ]
}
