//! `klamm-sim`: runs simulations, and shows the history of those that fail.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that prints what it found"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use clap::Parser;
use klamm_sim::{
    Explorer, Focus, KeptRuns, Outcome, Plant, Scenario, Shape, Suite, Variation, Without, plants,
    shrunk, simulate,
};
use parking_lot::Mutex;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A search chooses so many runs at a time, whatever the number of threads.
const ROUND_RUNS: u64 = 8;

/// The number of seeds in the suggested repair command.
const REPAIR_SEEDS: u64 = 2000;

/// Simulates a cluster with its clients and misfortunes, once for each seed.
#[derive(Parser)]
struct Arguments {
    /// Seeds to run, the last not included.
    #[arg(long, default_value = "0..200", value_parser = parse_range)]
    seeds: Range<u64>,
    /// The one seed to run.
    #[arg(long)]
    seed: Option<u64>,
    /// Which nodes there are. Without it there is one, or as many as a planted bug needs.
    #[arg(long, value_enum)]
    nodes: Option<Shape>,
    /// Which clients there are. Without it the suites take turns by seed.
    #[arg(long, value_enum)]
    suite: Option<Suite>,
    /// Which misfortunes there are. Without it the seed chooses.
    #[arg(long, value_enum)]
    focus: Option<Focus>,
    /// The nodes' klamm.durable.writes.enable. Without it the seed chooses.
    #[arg(long)]
    durable_writes: Option<bool>,
    /// Print the history with every detail.
    #[arg(long)]
    trace: bool,
    /// Seconds to look for a shorter run that fails as well.
    #[arg(long, default_value_t = 20)]
    shrink_seconds: u64,
    /// Steps of the schedule to leave out, by number.
    #[arg(long, value_delimiter = ',')]
    without_steps: Vec<usize>,
    /// Clients to leave out, by number.
    #[arg(long, value_delimiter = ',')]
    without_clients: Vec<usize>,
    /// Other misfortunes from a time on, as MILLISECONDS:NUMBER.
    #[arg(long, value_delimiter = ',', value_parser = parse_variation)]
    vary: Vec<Variation>,
    /// Run clusters with the seeds, vary the runs that reach rare states, and add the states and the best runs to this file.
    #[arg(long, value_name = "FILE")]
    explore: Option<PathBuf>,
    /// Repeat the runs in a file that --explore has written, and fail if they miss one of its states.
    #[arg(long, value_name = "FILE")]
    kept: Option<PathBuf>,
    /// With --kept, search with the seeds until the lost states are reached again, and update the file's runs.
    #[arg(long, requires = "kept")]
    repair: bool,
    /// A bug to plant; the seeds run until one finds it.
    #[arg(long, value_parser = parse_plant)]
    plant: Option<Plant>,
    /// Plant one bug after the other; each must be found by one of the seeds.
    #[arg(long)]
    plants: bool,
    /// Show the bugs that can be planted.
    #[arg(long)]
    list_plants: bool,
    /// Run each seed twice, each time on a new thread, and compare what happened.
    #[arg(long)]
    twice: bool,
    /// Threads; each runs seeds of its own.
    #[arg(long, default_value_t = 2)]
    threads: usize,
}

fn parse_range(text: &str) -> Result<Range<u64>, String> {
    let (from, to) = text.split_once("..").ok_or("write it as 0..100")?;
    let number = |text: &str| text.parse::<u64>().map_err(|error| error.to_string());
    Ok(number(from)?..number(to)?)
}

fn parse_variation(text: &str) -> Result<Variation, String> {
    let numbers = text
        .split_once(':')
        .and_then(|(from, number)| from.parse().ok().zip(number.parse().ok()));
    numbers
        .map(|(from_ms, number)| Variation { from_ms, number })
        .ok_or_else(|| "write it as 4000:1".to_owned())
}

fn parse_plant(name: &str) -> Result<Plant, String> {
    Plant::named(name).ok_or_else(|| "there is no such bug, see --list-plants".to_owned())
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let is_fine = if arguments.list_plants {
        plants::ALL
            .iter()
            .for_each(|bug| println!("{:<28}{}", bug.name, bug.about));
        true
    } else if let Some(missing) = missing_checks() {
        eprintln!(
            "this build has no {missing}, so a wrong state could pass; \
             build it with `cargo build --profile sim -p klamm-sim`"
        );
        false
    } else if arguments.plants {
        let fits = |shape| {
            arguments
                .nodes
                .is_none_or(|nodes| (nodes == Shape::One) == (shape == Shape::One))
        };
        let fitting = plants::ALL.iter().filter(|bug| fits(bug.shape));
        let fitting = fitting.filter(|bug| arguments.suite.is_none_or(|suite| suite == bug.suite));
        let verdicts = CleanVerdicts::default();
        // The threads share the bugs and not the seeds, since the first seed finds most of them.
        let bugs = Vec::from_iter(fitting);
        let is_found = |index| find(&arguments, bugs[index as usize].plant, 1, &verdicts);
        run_all(arguments.threads, 0..bugs.len() as u64, false, is_found).is_none()
    } else if let Some(plant) = arguments.plant {
        find(
            &arguments,
            plant,
            arguments.threads,
            &CleanVerdicts::default(),
        )
    } else if let Some(file) = &arguments.explore {
        is_success(file, explore(&arguments, file))
    } else if let Some(file) = &arguments.kept {
        is_success(file, run_kept(&arguments, file))
    } else {
        run_clean(&arguments)
    };
    if is_fine {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Returns the checks that this build was compiled without.
fn missing_checks() -> Option<&'static str> {
    if !cfg!(debug_assertions) {
        return Some("debug assertions");
    }

    // Stable Rust has no `cfg` for overflow checks, so an addition has to show them.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let sum = std::panic::catch_unwind(|| std::hint::black_box(u8::MAX) + 1);
    std::panic::set_hook(hook);
    sum.is_ok().then_some("overflow checks")
}

impl Arguments {
    fn seeds(&self) -> Range<u64> {
        self.seed.map_or(self.seeds.clone(), |seed| seed..seed + 1)
    }

    fn scenario(&self, seed: u64, plant: Option<Plant>) -> Scenario {
        let number_set = |numbers: &[usize]| numbers.iter().copied().collect::<BTreeSet<_>>();
        let without = Without {
            steps: number_set(&self.without_steps),
            clients: number_set(&self.without_clients),
        };
        let bug = plant.map(Plant::description);
        let suite = self
            .suite
            .or(bug.map(|bug| bug.suite))
            .unwrap_or_else(|| Suite::of_seed(seed));
        let focus = self
            .focus
            .or(bug.map(|bug| bug.focus))
            .unwrap_or_else(|| Focus::of_seed(seed));
        let shape = self
            .nodes
            .or(bug.map(|bug| bug.shape))
            .unwrap_or(Shape::One);
        Scenario {
            seed,
            shape,
            suite,
            focus,
            durable_writes: self.durable_writes,
            plant,
            without,
            variations: self.vary.clone(),
            has_details: self.trace,
        }
    }
}

/// Whether each run, by its flags, passes without a planted bug. Many bugs are found by the same run.
type CleanVerdicts = Mutex<BTreeMap<String, bool>>;

/// Looks for a planted bug with one seed after the other. A seed counts only if it passes without the bug.
fn find(arguments: &Arguments, plant: Plant, threads: usize, verdicts: &CleanVerdicts) -> bool {
    let (began, name) = (Instant::now(), plant.description().name);
    let findings = Mutex::new(BTreeMap::new());
    let violation = |scenario: &Scenario| simulate(scenario).recorded.violations.into_iter().next();
    let failed = run_all(threads, arguments.seeds(), true, |seed| {
        let scenario = arguments.scenario(seed, Some(plant));
        let Some(found) = violation(&scenario) else {
            return true;
        };
        let (flags, clean) = (
            scenario.flags(),
            Scenario {
                plant: None,
                ..scenario
            },
        );
        let known = verdicts.lock().get(&flags).copied();
        let is_clean = known.unwrap_or_else(|| violation(&clean).is_none());
        verdicts.lock().insert(flags, is_clean);
        if !is_clean {
            return true;
        }
        findings.lock().insert(seed, found);
        false
    });
    let seconds = began.elapsed().as_secs_f64();
    match failed {
        Some(seed) => {
            println!(
                "{name:<28}found by seed {seed} after {seconds:.1} s: {:.120}",
                findings.lock()[&seed]
            )
        }
        None => println!(
            "{name:<28}NOT FOUND by {:?}, {seconds:.1} s",
            arguments.seeds()
        ),
    }
    failed.is_some()
}

fn run_clean(arguments: &Arguments) -> bool {
    let began = Instant::now();
    let failed = run_all(arguments.threads, arguments.seeds(), false, |seed| {
        run(arguments, &arguments.scenario(seed, None)).is_some()
    });
    let seeds = arguments.seeds();
    let (ran, seconds) = (seeds.end - seeds.start, began.elapsed().as_secs_f64());
    match failed {
        Some(seed) => println!("{ran} seeds, {seconds:.1} s; seed {seed} fails"),
        None => {
            let pace = ran as f64 * 60.0 / seconds;
            println!("{ran} seeds, nothing wrong, {seconds:.1} s, {pace:.0} seeds a minute");
        }
    }
    failed.is_none()
}

/// Prints the error, if there is one.
fn is_success(file: &Path, result: Result<(), Box<dyn Error>>) -> bool {
    result
        .inspect_err(|error| eprintln!("{}: {error}", file.display()))
        .is_ok()
}

fn explore(arguments: &Arguments, file: &Path) -> Result<(), Box<dyn Error>> {
    let (mut kept, mut explorer) = if file.exists() {
        replay(arguments, file)?
    } else {
        Default::default()
    };

    let mut have_passed = true;
    for round in rounds(arguments.seeds()) {
        let scenarios = Vec::from_iter(round.map(|number| explorer.next(number)));
        have_passed &= run_and_note(arguments, &scenarios, &mut explorer);
    }

    kept.add_states(&explorer);
    kept.choose_runs(&explorer);
    std::fs::write(file, kept.to_string())?;
    if !have_passed {
        return Err("a run of the search has failed".into());
    }
    check_states(file, &kept, &explorer, arguments.seeds().end)
}

fn run_kept(arguments: &Arguments, file: &Path) -> Result<(), Box<dyn Error>> {
    let (mut kept, mut explorer) = replay(arguments, file)?;
    if !arguments.repair {
        return check_states(file, &kept, &explorer, /* next_seed */ 0);
    }

    // Runs that were added by hand are dropped unless they are needed, even if no search follows.
    kept.choose_runs(&explorer);
    std::fs::write(file, kept.to_string())?;

    for round in rounds(arguments.seeds()) {
        let lost = kept.lost_states(&explorer);
        if lost.is_empty() {
            break;
        }
        println!("seeds {round:?}: searching for {} states", lost.len());
        let scenarios = Vec::from_iter(round.map(|number| explorer.next_towards(&lost, number)));
        if !run_and_note(arguments, &scenarios, &mut explorer) {
            return Err("a run of the search has failed".into());
        }

        // An interrupted search keeps what it has found.
        if kept.lost_states(&explorer) != lost {
            kept.choose_runs(&explorer);
            std::fs::write(file, kept.to_string())?;
        }
    }
    check_states(file, &kept, &explorer, arguments.seeds().end)
}

/// Repeats the runs of a file. A failing run is an error, so that no search replaces it.
fn replay(arguments: &Arguments, file: &Path) -> Result<(KeptRuns, Explorer), Box<dyn Error>> {
    let text = std::fs::read_to_string(file)?;
    let kept = KeptRuns::parse(&text)
        .map_err(|line| format!("`{line}` must begin with `run`, `pinned` or `state`"))?;

    let mut scenarios = Vec::new();
    for flags in kept.runs() {
        let words = ["klamm-sim"].into_iter().chain(flags.split_whitespace());
        let parsed = Arguments::try_parse_from(words)?;
        scenarios.push(parsed.scenario(parsed.seeds().start, None));
    }

    let mut explorer = Explorer::default();
    if !run_and_note(arguments, &scenarios, &mut explorer) {
        return Err("a kept run has failed".into());
    }
    Ok((kept, explorer))
}

/// Fails with the lost states, and the command that searches for them from `next_seed` on.
fn check_states(
    file: &Path,
    kept: &KeptRuns,
    explorer: &Explorer,
    next_seed: u64,
) -> Result<(), Box<dyn Error>> {
    let state_count = kept.state_count();
    if state_count == 0 {
        return Err("the file has no states; add them with --explore".into());
    }
    let lost = kept.lost_states(explorer);
    if lost.is_empty() {
        let run_count = kept.runs().count();
        println!("{run_count} kept runs reach all {state_count} states");
        return Ok(());
    }

    let message = format!(
        "the runs no longer reach {} of {state_count} states:\n  {}\n\
         To search for runs that do:\n  \
         cargo run --profile sim -p klamm-sim -- --kept {} --repair --seeds {:?}\n\
         If a state has become impossible, delete its line and explain why in the commit.",
        lost.len(),
        lost.join("\n  "),
        file.display(),
        next_seed..next_seed + REPAIR_SEEDS,
    );
    Err(message.into())
}

fn rounds(seeds: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = seeds.end;
    seeds
        .step_by(ROUND_RUNS as usize)
        .map(move |start| start..end.min(start + ROUND_RUNS))
}

/// Returns whether all scenarios pass. The explorer gets them in the given order, so that its
/// choices do not depend on which thread finishes first.
fn run_and_note(arguments: &Arguments, scenarios: &[Scenario], explorer: &mut Explorer) -> bool {
    let reached = Mutex::new(BTreeMap::new());
    let indexes = 0..scenarios.len() as u64;
    let failed = run_all(arguments.threads, indexes, false, |index| {
        let Some(outcome) = run(arguments, &scenarios[index as usize]) else {
            return false;
        };
        reached.lock().insert(index as usize, outcome.states);
        true
    });

    for (index, states) in reached.into_inner() {
        explorer.note(&scenarios[index], &states);
    }
    failed.is_none()
}

/// Runs the seeds; returns the first for which `run` says no, and stops with it if `is_over_then`.
fn run_all(
    threads: usize,
    seeds: Range<u64>,
    is_over_then: bool,
    run: impl Fn(u64) -> bool + Sync,
) -> Option<u64> {
    let (next, failed) = (AtomicU64::new(seeds.start), AtomicU64::new(u64::MAX));
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            let is_over = is_over_then && failed.load(Ordering::Relaxed) != u64::MAX;
            if seed >= seeds.end || is_over {
                return;
            }
            if !run(seed) {
                failed.fetch_min(seed, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| (0..threads.max(1)).for_each(|_| drop(scope.spawn(work))));
    Some(failed.into_inner()).filter(|seed| *seed != u64::MAX)
}

/// Returns the outcome, unless the run fails.
fn run(arguments: &Arguments, scenario: &Scenario) -> Option<Outcome> {
    let outcome = simulate(scenario);
    let is_fine = outcome.recorded.violations.is_empty();
    if arguments.trace {
        outcome
            .recorded
            .history
            .iter()
            .for_each(|line| println!("{line}"));
    }
    if arguments.seed.is_some() || !is_fine {
        report(scenario, &outcome);
    }
    if !is_fine {
        explain(scenario, Duration::from_secs(arguments.shrink_seconds));
    }
    (is_fine && (!arguments.twice || repeats(scenario, &outcome))).then_some(outcome)
}

fn report(scenario: &Scenario, outcome: &Outcome) {
    let Outcome {
        recorded,
        counts,
        virtual_ms,
        ..
    } = outcome;
    let (flags, hash, entries) = (scenario.flags(), recorded.hash, recorded.entries);
    let violations: String = recorded
        .violations
        .iter()
        .take(2)
        .map(|it| format!("\n  {it}"))
        .collect();
    println!(
        "{flags}: trace {hash:016x} of {entries} entries, {virtual_ms} ms, {counts:?}{violations}"
    );
}

/// Prints the shortest failing run that is found, with its history, as one piece.
fn explain(scenario: &Scenario, patience: Duration) {
    if patience.is_zero() {
        return;
    }
    let (shortest, outcome) = shrunk(scenario, patience);
    let mut text = format!("  shortest: {}", shortest.flags());
    for (number, step) in &outcome.schedule {
        text += &format!("\n    step {number} at {step}");
    }
    for line in &outcome.recorded.history {
        text += &format!("\n    {line}");
    }
    println!("{text}");
}

/// Whether the same scenario does the same once more, on a thread that has run nothing before.
fn repeats(scenario: &Scenario, outcome: &Outcome) -> bool {
    let again = std::thread::scope(|scope| scope.spawn(|| simulate(scenario)).join());
    let Ok(again) = again else { return false };
    let (first, second) = (&outcome.recorded, &again.recorded);
    if first.hash != second.hash {
        println!(
            "seed {}: {} entries, then {}",
            scenario.seed, first.entries, second.entries
        );
        let parted = first
            .history
            .iter()
            .zip(&second.history)
            .find(|(first, second)| first != second);
        if let Some((first, second)) = parted {
            println!("  first:  {first}\n  second: {second}");
        }
    }
    *outcome == again
}
