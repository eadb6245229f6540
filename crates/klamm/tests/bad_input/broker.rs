//! A broker in a process of its own, and its folder.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use klamm_harness::process::{Process, Ready, Signal, free_ports_from};

use crate::binary::{Run, command};

/// A running broker, killed when dropped.
pub(crate) struct Broker {
    process: Process,
    pub(crate) address: String,
    ready: Ready,
}

impl Broker {
    /// On a free port.
    pub(crate) fn start(data: &Path) -> Self {
        Self::start_at(data, "127.0.0.1:0", &[])
    }

    /// Starts a broker and waits for the line that says that it is ready.
    pub(crate) fn start_at(data: &Path, listen: &str, settings: &[&str]) -> Self {
        let mut starting = starting(data, listen);
        for setting in settings {
            starting.args(["--set", setting]);
        }
        Self::wait_until_ready(starting)
    }

    /// On a free port, as from a shell whose soft limit of open files is this.
    pub(crate) fn start_with_open_files(data: &Path, soft_limit: u32) -> Self {
        let starting = starting(data, "127.0.0.1:0");
        let mut shell = Command::new("sh");
        shell.args([
            "-c",
            &format!("ulimit -S -n {soft_limit} && exec \"$0\" \"$@\""),
        ]);
        shell
            .arg(starting.get_program())
            .args(starting.get_args())
            .env_remove("RUST_LOG");
        Self::wait_until_ready(shell)
    }

    fn wait_until_ready(mut starting: Command) -> Self {
        let mut process =
            Process::spawn(starting.stderr(Stdio::piped())).expect("the binary was built");
        let ready = process.wait_until_ready().unwrap();
        let address = ready
            .word_after("PLAINTEXT://")
            .expect("the line names the listener")
            .to_owned();
        Self {
            process,
            address,
            ready,
        }
    }

    pub(crate) fn klamm(&self, arguments: &[&str], input: &[u8]) -> Run {
        let mut client = command(arguments)
            .env("KLAMM_BOOTSTRAP", &self.address)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary was built");
        let mut stdin = client.stdin.take().expect("it is piped");
        let input = input.to_owned();
        let feeding = std::thread::spawn(move || stdin.write_all(&input));
        let run = client.wait_with_output().expect("the client ends").into();
        // A client that failed has not read all of it.
        drop(feeding.join().expect("the thread does not panic"));
        run
    }

    /// What a command prints that has to succeed.
    pub(crate) fn out(&self, arguments: &[&str], input: &[u8]) -> String {
        let Run { code, out, err } = self.klamm(arguments, input);
        assert_eq!((code, err.as_str()), (0, ""), "{arguments:?}");
        out
    }

    /// All records of a topic, a line for each.
    pub(crate) fn consume(&self, topic: &str) -> Vec<String> {
        let out = self.out(
            &[
                "consume",
                topic,
                "--from-beginning",
                "--until-end",
                "--format",
                "%o %s\\n",
            ],
            b"",
        );
        out.lines().map(str::to_owned).collect()
    }

    /// What it said on the way to being ready.
    pub(crate) fn warnings_of_start(&self) -> Vec<&str> {
        self.ready
            .said
            .lines()
            .filter(|line| !line.contains(" is ready on "))
            .collect()
    }

    /// Asks it to stop, and returns what it said since it was ready.
    pub(crate) fn stop(mut self) -> String {
        self.process.signal(Signal::TERM).expect("it runs");
        let said = self.ready.rest.join().expect("the thread does not panic");
        let said = String::from_utf8(said).expect("it says text");
        let status = self.process.wait().expect("it ends");
        assert!(status.success(), "{status}: {said}");
        said
    }

    /// SIGKILL.
    pub(crate) fn kill(mut self) {
        self.process.kill_and_wait().expect("it ends");
    }
}

/// An address for a broker that is started there again and again. The next port is the controller's.
pub(crate) fn lasting_address() -> String {
    format!("127.0.0.1:{}", free_ports_from(&[0, 1]).unwrap())
}

fn starting(data: &Path, listen: &str) -> Command {
    let mut starting = command(&["start", "--listen", listen, "--data"]);
    starting
        .arg(data)
        .args(["--set", "offsets.topic.num.partitions=1"]);
    starting
}

/// A start that must fail, with one line that holds `parts`; nothing in `data` is changed by it.
pub(crate) fn assert_refused(data: &Path, arguments: &[&str], parts: &[&str]) {
    let before = contents(data);
    let mut starting = match arguments.contains(&"--config") {
        true => command(&["start"]),
        false if arguments.contains(&"--data") => command(&["start", "--listen", "127.0.0.1:0"]),
        false => starting(data, "127.0.0.1:0"),
    };
    let Run { code, err, .. } = ended(starting.args(arguments)).into();
    assert_eq!((code, err.lines().count()), (1, 1), "{arguments:?}: {err}");
    assert!(err.starts_with("klamm: "), "{err}");
    parts
        .iter()
        .for_each(|part| assert!(err.contains(part), "{part} is not in: {err}"));
    assert!(contents(data) == before, "the folder was changed: {err}");
}

/// Runs a start to its end, and puts an end to it where it becomes ready against expectation.
fn ended(starting: &mut Command) -> Output {
    let mut process = starting
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary was built");
    let mut stderr = BufReader::new(process.stderr.take().expect("it is piped"));
    let mut said = String::new();
    while stderr.read_line(&mut said).expect("it says text") > 0 {
        if said.contains(" is ready on ") {
            process.kill().expect("it runs");
            process.wait().expect("it ends");
            panic!("it started: {said}");
        }
    }
    let output = process.wait_with_output().expect("it ends");
    Output {
        stderr: said.into_bytes(),
        ..output
    }
}

/// All files below a folder; none where there is no folder.
pub(crate) fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => found.extend(contents(&path)),
            false => drop(found.insert(path.clone(), fs::read(&path).unwrap())),
        }
    }
    found
}

pub(crate) fn copy(from: &Path, to: &Path) {
    for (path, bytes) in contents(from) {
        let copied = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(copied.parent().unwrap()).unwrap();
        fs::write(copied, bytes).unwrap();
    }
}

/// Changes one byte; `from_end` counts from the last byte on, which is 1.
pub(crate) fn flip(path: &Path, from_end: usize) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.len() - from_end;
    bytes[at] ^= 0xff;
    fs::write(path, bytes).unwrap();
}
