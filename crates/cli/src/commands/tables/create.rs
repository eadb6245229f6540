//! `klamm table create`: creates a connector with the settings that a topic's table needs.

use clap::Args;
use klamm_iceberg::table_name;
use klamm_iceberg::unstable::{create_connector, has_lost_start};
use serde_json::json;

use super::options::Options;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  # with klamm dev: the topic, from its first record on
  klamm table create orders
  # a CDC or compacted topic: the latest row for each key
  klamm table create shop.public.users
  klamm table create clicks --columns 'at timestamptz' --partition-by 'day(at)'
  klamm table create orders --catalog https://lake.example.com/api/catalog \\
    --config login.properties --dead-letters orders-rejected";

/// Create a table that is continuously updated from a topic
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Create {
    /// The topic
    topic: String,

    /// The table's name [default: default.TOPIC, with _ for dots and dashes]
    #[arg(long, value_name = "NAMESPACE.TABLE")]
    name: Option<String>,

    #[command(flatten)]
    options: Options,
}

impl Create {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let settings = self
            .options
            .of_new(&self.topic, self.name.as_deref())
            .await?;
        self.options.validate(&settings).await?;
        let admin = self.options.connection.admin()?;
        // With `start.offsets`, the user leaves the first records out on purpose. A failed lookup only costs this
        // warning, and the connector's task gives one of its own for an upsert table.
        let lacks_records = !settings.contains_key("start.offsets")
            && has_lost_start(&admin, &self.topic).await.unwrap_or(false);
        create_connector(&self.options.api, &admin, &settings).await?;
        if lacks_records {
            note(&format!(
                "warning: the first records of {} have been deleted, so the table lacks their rows until \
                 the source sends them again, for example in a snapshot",
                self.topic
            ));
        }

        // `of_new` always sets `mode`, `name` and `table`.
        let rows = if settings["mode"] == "upsert" {
            "each key's latest row"
        } else {
            "a row for each record"
        };
        let name = &settings["name"];
        let table = table_name(&settings["table"], &self.topic);
        output.line(format!(
            "created connector {name}: the table {table} gets {rows} of {}\n",
            self.topic
        ))?;
        // The output ends with statements that query the table from DuckDB, pyiceberg and Spark.
        output.line(self.options.catalog.queries(&self.topic, &json!(settings)))
    }
}
