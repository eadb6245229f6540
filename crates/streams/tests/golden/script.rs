//! Lines of a script: `NAME = TARGET.OPERATOR(ARGUMENTS)`.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use klamm_streams::{Materialized, SharedSerde, StreamsBuilder, Topology, unnamed};

use crate::golden::datum::Cell;

/// One call of the API.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) result: Option<String>,
    pub(crate) target: Option<String>,
    pub(crate) operator: String,
    pub(crate) arguments: Vec<String>,
    pub(crate) options: BTreeMap<String, String>,
}

impl Call {
    pub(crate) fn parse(line: &str) -> Self {
        let (before, arguments) = line.split_once('(').expect("a call");
        let arguments = arguments.strip_suffix(')').expect("the end of a call");
        let (result, callee) = match before.split_once(" = ") {
            Some((result, callee)) => (Some(result.to_owned()), callee),
            None => (None, before),
        };
        let (target, operator) = match callee.split_once('.') {
            Some((target, operator)) => (Some(target.to_owned()), operator),
            None => (None, callee),
        };
        let is_option = |part: &&str| {
            part.split_once('=')
                .is_some_and(|(name, _)| name.bytes().all(|byte| byte.is_ascii_lowercase()))
        };
        let parts = arguments.split(", ").filter(|part| !part.is_empty());
        let (options, arguments): (Vec<_>, Vec<_>) = parts.partition(is_option);
        let options = options.iter().filter_map(|part| part.split_once('='));
        Self {
            result,
            target,
            operator: operator.to_owned(),
            arguments: arguments.into_iter().map(str::to_owned).collect(),
            options: options
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        }
    }

    pub(crate) fn argument(&self, index: usize) -> &str {
        self.arguments
            .get(index)
            .unwrap_or_else(|| panic!("argument {index} of {self:?}"))
    }

    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.option(name) == Some("on")
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.option(name)
            .map(|value| value.parse().expect("a number"))
    }

    pub(crate) fn duration(&self, name: &str) -> Option<Duration> {
        self.number(name).map(Duration::from_millis)
    }

    /// The store that was asked for; without one, everything is left to Streams.
    pub(crate) fn materialized<V: Cell>(&self) -> Materialized<V> {
        self.stored().unwrap_or_else(unnamed)
    }

    /// The store that was asked for, if any.
    pub(crate) fn stored<V: Cell>(&self) -> Option<Materialized<V>> {
        const NAMES: [&str; 8] = [
            "store",
            "ks",
            "vs",
            "cache",
            "log",
            "memory",
            "retention",
            "versioned",
        ];
        NAMES
            .iter()
            .find(|name| self.options.contains_key(**name))?;
        let mut stored: Materialized<V> = match self.option("store") {
            Some(name) => Materialized::named(name),
            None => unnamed().with_cache(),
        };
        if let Some(name) = self.option("vs") {
            stored = stored.value_serde(V::serde_named(name));
        }
        if self.option("cache") == Some("off") {
            stored = stored.without_cache();
        }
        if self.option("log") == Some("off") {
            stored = stored.without_changelog();
        }
        if self.is_on("memory") {
            stored = stored.in_memory();
        }
        if let Some(retention) = self.duration("retention") {
            stored = stored.retention(retention);
        }
        Some(match self.duration("versioned") {
            Some(history) => stored.versioned(history),
            None => stored,
        })
    }

    /// A serde that was asked for by an option.
    pub(crate) fn serde<T: Cell>(&self, name: &str) -> Option<SharedSerde<T>> {
        self.option(name).map(T::serde_named)
    }
}

/// What a line's result can be used for.
pub(crate) trait Object {
    fn call(&self, call: &Call, scope: &Scope) -> Option<Rc<dyn Object>>;

    fn as_any(&self) -> &dyn std::any::Any;
}

/// Lines that a closure of a topology writes.
pub(crate) type Lines = std::sync::Arc<std::sync::Mutex<Vec<String>>>;

/// What a script has made so far.
pub(crate) struct Scope {
    pub(crate) builder: StreamsBuilder,
    pub(crate) topology: std::cell::RefCell<Topology>,
    /// What each `print` wrote.
    pub(crate) printed: std::cell::RefCell<Vec<Lines>>,
    pub(crate) objects: std::cell::RefCell<BTreeMap<String, Rc<dyn Object>>>,
}

impl Scope {
    pub(crate) fn object(&self, name: &str) -> Rc<dyn Object> {
        self.objects
            .borrow()
            .get(name)
            .unwrap_or_else(|| panic!("{name} is not there"))
            .clone()
    }
}
