//! Input: a `server.properties` file, or the clauses of a rule for topics, which begin with `topics=`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, fs, process};

use klamm_config::load::{Options, load};
use klamm_config::topic_rules::{TopicFacts, TopicRules, setting_name};

/// A folder in memory, where there is one.
static FILE: LazyLock<PathBuf> = LazyLock::new(|| {
    let memory = PathBuf::from("/dev/shm");
    let folder = if memory.is_dir() {
        memory
    } else {
        env::temp_dir()
    };
    folder.join(format!("klamm-fuzz-{}.properties", process::id()))
});

/// Either settings or a list of what is wrong with them, each with a place and words that can be shown.
pub fn run(content: &[u8]) {
    if content.starts_with(b"topics=") {
        return judge_by_rule(&String::from_utf8_lossy(content));
    }

    fs::write(&*FILE, content).expect("a file can be written");
    let loaded = load(&Options {
        file: Some(FILE.clone()),
        ..Options::default()
    });
    fs::remove_file(&*FILE).expect("and removed");
    match loaded {
        Ok(loaded) => loaded
            .warnings
            .iter()
            .for_each(|warning| assert!(!warning.to_string().is_empty())),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// Whatever a rule says, a topic may stay as it is.
fn judge_by_rule(text: &str) {
    let lines = || text.lines().filter_map(|line| line.split_once('='));
    let clauses = lines().map(|(name, value)| (setting_name("r", name), value.to_owned()));
    let rules = TopicRules::read(&clauses.collect());

    let topic = TopicFacts {
        name: "orders".to_owned(),
        partitions: Some(3),
        replicas: [1, 2].into(),
        own: lines()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        ..TopicFacts::default()
    };
    assert_eq!(rules.check(Some(&topic), &topic), Ok(()));
    assert_eq!(
        rules.check(None, &topic).is_ok(),
        rules.violations(&topic).is_empty()
    );
}
