//! Failures that protect data are not restarted, and ignored settings are refused or reported.

use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_connect::config::{Config, ConfigDef, Harm, NameRule, Setting};
use klamm_connect::data::Map;
use klamm_connect::{
    Error, Outbox, Plugin, Plugins, Reader, SourceRecord, SourceTaskContext, Worker,
};
use klamm_harness::waiting::until_async;

use super::wait_for;
use crate::golden::broker::{Broker, settings};

const RULES: &[NameRule] = &[
    NameRule::ignored(&["mask"], Harm::Exposes, "none"),
    NameRule::ignored(&["zone"], Harm::Misleads, "none"),
];

static HALTS: AtomicUsize = AtomicUsize::new(0);
static FAILURES: AtomicUsize = AtomicUsize::new(0);

/// Ends as its setting `end` says.
struct Scripted(String);

impl Reader for Scripted {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(Setting::string("end").default(""))
            .define(Setting::password("pin").optional())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        config.get("end").map(Self)
    }

    async fn run(self, context: SourceTaskContext, mut outbox: Outbox) -> Result<(), Error> {
        let (count, error) = match self.0.as_str() {
            "halt" => (
                &HALTS,
                Error::new("outer").caused_by(Error::halt("wrong pin 4711")),
            ),
            "fail" => (&FAILURES, Error::new("on purpose")),
            _ => {
                context.warnings().set("rows", "some rows are left out");
                let progress = SourceRecord::offset_only(Map::new(), Map::from([("at", 7.into())]));
                return outbox.send(vec![progress]).await;
            }
        };
        count.fetch_add(1, Ordering::Relaxed);
        Err(error)
    }
}

async fn worker(broker: &Broker, plugin: Plugin) -> Worker {
    let own = [
        ("offset.storage.partitions", "1"),
        ("status.storage.partitions", "1"),
        ("klamm.restart.backoff.max.ms", "10"),
        ("scheduled.rebalance.max.delay.ms", "0"),
    ];
    Worker::distributed(
        broker.worker_settings(&own),
        Plugins::built_in().with(plugin),
    )
    .await
    .unwrap()
}

#[tokio::test]
async fn a_halt_is_not_restarted_and_its_trace_has_no_secret() {
    let broker = Broker::start().await;
    let worker = worker(&broker, Plugin::reader::<Scripted>("scripted")).await;
    let connector = |end| {
        settings(&[
            ("connector.class", "scripted"),
            ("end", end),
            ("pin", "4711"),
        ])
    };
    worker
        .put_connector("halts", connector("halt"))
        .await
        .unwrap();
    wait_for(&worker, ["halts", "status"], "wrong pin [hidden]").await;
    worker
        .put_connector("fails", connector("fail"))
        .await
        .unwrap();
    let has_restarted = async || FAILURES.load(Ordering::Relaxed) > 10;
    until_async("the failing task has restarted", has_restarted).await;
    assert_eq!(HALTS.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_stored_connector_keeps_running_unless_it_would_expose_data() {
    let broker = Broker::start().await;
    let connector = |name| settings(&[("connector.class", "scripted"), (name, "x")]);
    let lenient = worker(&broker, Plugin::reader::<Scripted>("scripted")).await;
    for name in ["mask", "zone"] {
        lenient.put_connector(name, connector(name)).await.unwrap();
    }
    wait_for(&lenient, ["zone", "offsets"], r#""at":7"#).await;
    wait_for(&lenient, ["zone", "topics"], r#""topics":[]"#).await;
    wait_for(&lenient, ["mask", "status"], "some rows are left out").await;
    lenient.stop().await;

    let strict = worker(
        &broker,
        Plugin::reader::<Scripted>("scripted").strict(RULES),
    )
    .await;
    wait_for(&strict, ["mask", "status"], r#""id":0,"state":"FAILED""#).await;
    wait_for(
        &strict,
        ["zone", "status"],
        r#""warnings":["connector zone: this connector does not support zone"#,
    )
    .await;
    wait_for(&strict, ["zone", "status"], r#""id":0,"state":"RUNNING""#).await;
    for name in ["mask", "zone"] {
        let refusal = strict
            .put_connector("new", connector(name))
            .await
            .unwrap_err();
        assert!(
            refusal.to_string().contains("does not support"),
            "{refusal}"
        );
    }
    strict
        .put_connector("new", connector("colour"))
        .await
        .unwrap();
    wait_for(&strict, ["new", "status"], "colour is not a setting").await;
}
