//! Runs a generated topology: `differential TOPOLOGY-FILE SETTINGS-FILE`.
//!
//! `proof/systems/differential` runs it. There, `topology.py` describes the operators, and
//! `Differential.java` builds the same ones. The program closes when its standard input ends.
//!
//! It uses only the interface of release 0.3.0, so that it can also test that release.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_streams::{
    BoxError, Buffer, EmitStrategy, JoinType, JoinWindows, KStream, KTable, Materialized,
    Repartitioned, SessionWindows, SlidingWindows, StreamJoined, Streams, StreamsBuilder,
    StreamsConfig, TimeWindows, Topology, UnlimitedWindows, Windowed, Windows,
};

/// A value is a sorted list of record ids, separated by `+`.
type Ids = KStream<String, String>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .init();
    let [_, operators, settings] = &std::env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: differential TOPOLOGY-FILE SETTINGS-FILE".into());
    };

    let mut config = StreamsConfig::new("", "");
    for (name, value) in std::fs::read_to_string(settings)?
        .lines()
        .filter_map(|line| line.split_once('='))
    {
        config.set(name, value)?;
    }
    let topology = topology(&std::fs::read_to_string(operators)?, &config.application_id)?;
    let streams = Streams::spawn(topology, config)?;

    let (ended, input_ended) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || ended.send(std::io::stdin().lines().count()));
    tokio::select! {
        result = streams.run_until_interrupted() => Ok(result?),
        _ = input_ended => Ok(streams.close().await?),
    }
}

fn topology(operators: &str, application: &str) -> Result<Topology, BoxError> {
    let builder = StreamsBuilder::new();
    let mut streams = BTreeMap::<&str, Ids>::new();
    for operator in operators.lines().map(Operator::parse) {
        let name = operator.text("name");
        let input = || &streams[operator.text("input")];
        let other = || &streams[operator.text("other")];
        let reported = |results: Ids| {
            let name = name.to_owned();
            results
                .try_select_key(move |key, _| Ok(key.map(|key| format!("{name} {key}"))))
                .to(format!("{application}-output"));
            results
        };

        let stream = match operator.text("kind") {
            "source" => builder.stream(format!("{application}-{name}").as_str()),
            "filter" => input().filter(operator.predicate()),
            "branch" => operator.branch(input()),
            "merge" => input().merge(other()),
            "rekey" => operator.rekey(input()),
            "repartition" => input().repartition(Repartitioned::default()),
            "inner" => reported(operator.join(JoinType::Inner, input(), other())),
            "left" => reported(operator.join(JoinType::Left, input(), other())),
            "outer" => reported(operator.join(JoinType::Outer, input(), other())),
            "lookup" => reported(operator.look_up(input(), other())),
            _ => reported(operator.emit(operator.aggregate(input()))),
        };
        streams.insert(name, stream);
    }
    Ok(builder.build()?)
}

/// A line of `NAME=VALUE` words. Numbers that are 0 are left out.
struct Operator<'l>(BTreeMap<&'l str, &'l str>);

impl<'l> Operator<'l> {
    fn parse(line: &'l str) -> Self {
        let words = line.split(' ');
        Self(words.filter_map(|word| word.split_once('=')).collect())
    }

    fn text(&self, name: &str) -> &'l str {
        self.0[name]
    }

    fn number(&self, name: &str) -> u64 {
        let text = self.0.get(name);
        text.map_or(0, |text| text.parse().expect("the field is a number"))
    }

    fn duration(&self, name: &str) -> Duration {
        Duration::from_millis(self.number(name))
    }

    fn predicate(&self) -> impl Fn(Option<&String>, &String) -> bool + use<> {
        let types = self.text("types").to_owned();
        move |_, id| types.contains(&id[..1])
    }

    fn branch(&self, input: &Ids) -> Ids {
        let mut branches = input.split().branch(self.predicate()).no_default_branch();
        branches.pop_first().expect("there is one branch").1
    }

    fn rekey(&self, input: &Ids) -> Ids {
        match self.text("key") {
            "second" => input.select_key(|_, ids| ids[1..2].to_owned()),
            _ => input.select_key(|_, _| "all".to_owned()),
        }
    }

    fn join(&self, kind: JoinType, left: &Ids, right: &Ids) -> Ids {
        left.try_join(
            kind,
            right,
            |_, left, right| Ok(Some(combine(left, right))),
            JoinWindows::of_difference(self.duration("size_ms")).grace(self.duration("grace_ms")),
            StreamJoined::default(),
        )
    }

    fn look_up(&self, stream: &Ids, rows: &Ids) -> Ids {
        let store = Materialized::named(self.text("name")).versioned(self.duration("retention_ms"));
        stream.try_join_table(
            &rows.to_table(store),
            |_, id, row| Ok(Some(combine(id, row))),
            /* is_left */ true,
            Some(self.duration("grace_ms")),
        )
    }

    fn aggregate(&self, input: &Ids) -> KTable<Windowed<String>, String> {
        let size = self.duration("size_ms");
        let grace = self.duration("grace_ms");
        let reduce = |ids: String, more: &String| combine(Some(&ids), Some(more));
        let strategy = match self.text("emit") {
            "close" => EmitStrategy::OnWindowClose,
            _ => EmitStrategy::OnWindowUpdate,
        };

        let grouped = input.group_by_key();
        let windows: Windows = match self.text("kind") {
            "session" => {
                return grouped
                    .windowed_by_sessions(SessionWindows::of_inactivity_gap(size).grace(grace))
                    .emit_strategy(strategy)
                    .reduce(reduce, self.store());
            }
            "tumbling" | "hopping" => TimeWindows::of_size(size)
                .advance_by(self.duration("advance_ms"))
                .grace(grace)
                .into(),
            "sliding" => SlidingWindows::of_difference(size).grace(grace).into(),
            "unlimited" => UnlimitedWindows::starting_at(self.number("start_ms") as i64).into(),
            kind => panic!("there is no operator {kind}"),
        };
        grouped
            .windowed_by(windows)
            .emit_strategy(strategy)
            .reduce(reduce, self.store())
    }

    fn store(&self) -> Materialized<String> {
        let mut store = Materialized::named(self.text("name"));
        if !self.0.contains_key("is_cached") {
            store = store.without_cache();
        }
        if self.number("retention_ms") > 0 {
            store = store.retention(self.duration("retention_ms"));
        }
        store
    }

    /// Returns the results with keys of the form `KEY START END`.
    fn emit(&self, table: KTable<Windowed<String>, String>) -> Ids {
        let buffer = match self.number("rows_max") {
            0 => Buffer::unbounded(),
            rows_max => Buffer::unbounded().records_max(rows_max as usize),
        };
        let table = match self.text("emit") {
            "suppress" => table.suppress_until_window_closes(buffer),
            "limit" => table.suppress_for(self.duration("size_ms"), buffer),
            _ => table,
        };
        // The plain `select_key` would give the tombstone of a merged session a null key.
        table.to_stream().try_select_key(|windowed, _| {
            let Windowed { key, window } = windowed.expect("an aggregate has a key");
            Ok(Some(format!("{key} {} {}", window.start, window.end)))
        })
    }
}

/// Returns the ids of both values in order, so that the result does not depend on arrival order.
fn combine(first: Option<&String>, second: Option<&String>) -> String {
    let values = first.into_iter().chain(second);
    let mut ids = Vec::from_iter(values.flat_map(|ids| ids.split('+')));
    ids.sort_unstable();
    ids.join("+")
}
