//! Splitting a stream.
//!
//! A stream's `place` is its operator in the DSL's graph, and `process` adds a processor below it.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use super::graph::Traits;
use super::stream::KStream;
use crate::error::ProcessResult;
use crate::task::{Context, Flow, Stateless, Supplier, stateless};

/// The branches of a stream, by name.
pub type Branches<K, V> = BTreeMap<String, KStream<K, V>>;

type Predicate<K, V> = Arc<dyn Fn(Option<&K>, Option<&V>) -> ProcessResult<bool> + Send + Sync>;

/// The state of the splitting operator: the predicates, and the names of all branches.
struct Split<K, V> {
    predicates: Vec<Predicate<K, V>>,
    names: Vec<String>,
}

impl<K, V> Clone for Split<K, V> {
    fn clone(&self) -> Self {
        Self {
            predicates: self.predicates.clone(),
            names: self.names.clone(),
        }
    }
}

/// A stream that is being split. Add branches, then end with [`BranchedStream::default_branch`] or
/// [`BranchedStream::no_default_branch`].
pub struct BranchedStream<K, V> {
    source: KStream<K, V>,
    splitter: KStream<K, V>,
    split: Arc<RwLock<Split<K, V>>>,
    branches: Branches<K, V>,
}

impl<K: 'static, V: 'static> BranchedStream<K, V> {
    pub(crate) fn new(source: &KStream<K, V>) -> Self {
        let split = Arc::new(RwLock::new(Split {
            predicates: Vec::new(),
            names: Vec::new(),
        }));

        // This is the name that the user has chosen, or else the prefix with a number.
        let name = source.place.next("KSTREAM-BRANCH-");
        // The branches are added after this operator, so each task copies them only when it is created.
        let supplier: Supplier = {
            let split: Arc<RwLock<Split<K, V>>> = split.clone();
            Arc::new(move || {
                let split = split.read().unwrap_or_else(PoisonError::into_inner).clone();
                Box::new(Stateless(move |context: &Context<'_>, flow: Flow<'_>| {
                    choose(&split, context, flow)
                }))
            })
        };

        let place = source.place.process(name, supplier, Traits::default());
        let splitter = KStream::new(
            place,
            source.key.clone(),
            source.value.clone(),
            source.needs_repartition,
        );
        Self {
            source: source.clone(),
            splitter,
            split,
            branches: Branches::new(),
        }
    }

    /// Adds a branch for the records that match and did not match an earlier one.
    pub fn branch(self, matches: impl Fn(Option<&K>, &V) -> bool + Send + Sync + 'static) -> Self {
        let matches = move |key: Option<&K>, value: Option<&V>| {
            Ok(value.is_some_and(|value| matches(key, value)))
        };
        self.branch_with(None, matches, Some)
    }

    /// Adds a branch. Its name is the split's name followed by `name`, or by the branch's number.
    /// `then` gets the branch's stream. If it returns a stream, [`Branches`] holds that one.
    pub fn branch_with(
        self,
        name: Option<&str>,
        matches: impl Fn(Option<&K>, Option<&V>) -> ProcessResult<bool> + Send + Sync + 'static,
        then: impl FnOnce(KStream<K, V>) -> Option<KStream<K, V>>,
    ) -> Self {
        let number = {
            let mut split = self.split.write().unwrap_or_else(PoisonError::into_inner);
            split.predicates.push(Arc::new(matches));
            split.predicates.len()
        };
        self.add(name, number, then)
    }

    /// Ends the split with a branch for all other records.
    pub fn default_branch(self) -> Branches<K, V> {
        self.default_branch_with(None, Some)
    }

    /// Like [`Self::default_branch`], with a name and a closure for the branch.
    pub fn default_branch_with(
        self,
        name: Option<&str>,
        then: impl FnOnce(KStream<K, V>) -> Option<KStream<K, V>>,
    ) -> Branches<K, V> {
        self.add(name, 0, then).branches
    }

    /// Ends the split; records that match no branch are left out.
    pub fn no_default_branch(self) -> Branches<K, V> {
        self.branches
    }

    /// Adds the processor of a branch. Branches are numbered from 1, and the default branch has 0.
    fn add(
        mut self,
        name: Option<&str>,
        number: usize,
        then: impl FnOnce(KStream<K, V>) -> Option<KStream<K, V>>,
    ) -> Self {
        let name = name.map_or_else(|| number.to_string(), str::to_owned);
        let name = format!("{}{name}", self.splitter.place.name);
        {
            let mut split = self.split.write().unwrap_or_else(PoisonError::into_inner);
            split.names.push(name.clone());
        }

        // This only uses up a number, so that later generated names match those of Kafka Streams.
        self.source.place.graph().generate(&name);
        let supplier = stateless(|context, flow| context.forward(flow));
        let place = self
            .splitter
            .place
            .process(name.clone(), supplier, Traits::default());
        let needs_repartition = self.source.needs_repartition;
        let branch = KStream::new(
            place,
            self.source.key.clone(),
            self.source.value.clone(),
            needs_repartition,
        );

        if let Some(branch) = then(branch) {
            self.branches.insert(name, branch);
        }
        self
    }
}

fn choose<K: 'static, V: 'static>(
    split: &Split<K, V>,
    context: &Context<'_>,
    flow: Flow<'_>,
) -> ProcessResult {
    for (matches, name) in split.predicates.iter().zip(&split.names) {
        if matches(flow.key(), flow.value())? {
            return context.forward_to(name, flow);
        }
    }

    // The default branch is the only one that has a name but no predicate.
    match split.names.get(split.predicates.len()) {
        Some(default) => context.forward_to(default, flow),
        None => Ok(()),
    }
}
