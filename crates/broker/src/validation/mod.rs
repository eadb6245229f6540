//! Validation of records against a schema registry: the answers that a broker remembers.
//!
//! Invariants:
//! - A record passes only on an answer of the registry that is younger than [`SCHEMA_ANSWER_AGE_MAX_MS`].
//! - A refusal is not remembered, so a schema counts as soon as it is registered.
//! - An answer in use is renewed in the background, so a steady producer never waits for the registry.

mod gaps;
mod inspection;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::join_all;

use self::gaps::Gaps;
pub(crate) use self::inspection::{Inspection, Verdict};
use crate::environment::TaskThread;
use crate::limits::{SCHEMA_ANSWER_AGE_MAX_MS, SCHEMA_LOOKUP_TIMEOUT_MS, SCHEMA_RENEWAL_MS};
use crate::node::Node;
use crate::schemas::{Answer, Check, Question, SchemasSlot};

const CACHE_SIZE: &str = "confluent.schema.registry.max.cache.size";

/// The answers that one request has waited for.
pub(crate) type Answers = HashMap<Question, Answer>;

pub(crate) struct Validation {
    node: Arc<Node>,
    slot: SchemasSlot,
    known: ArcSwap<imbl::HashMap<Question, Arc<CachedAnswer>>>,
    known_max: usize,
    gaps: Gaps,
    /// When the log last said that the registry is away.
    warned_ms: AtomicI64,
}

struct CachedAnswer {
    check: Option<Check>,
    answered_ms: i64,
    asked_ms: AtomicI64,
}

impl Validation {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        let setting = klamm_config::table::find(klamm_config::setting::Scope::Broker, CACHE_SIZE);
        let size =
            setting.and_then(|setting| node.layers().effective(setting).to_text()?.parse().ok());
        let known_max = size.expect("the table has a positive size");
        Self {
            node,
            slot: SchemasSlot::default(),
            known: ArcSwap::default(),
            known_max,
            gaps: Gaps::default(),
            warned_ms: AtomicI64::new(0),
        }
    }

    pub(crate) fn slot(&self) -> &SchemasSlot {
        &self.slot
    }

    /// Asks the registry, for a bounded time.
    pub(crate) async fn look_up(&self, questions: Vec<Question>) -> Answers {
        let answers = join_all(questions.iter().map(|question| self.ask(question))).await;
        questions.into_iter().zip(answers).collect()
    }

    /// Returns the answer that is remembered, and has it renewed if that is due.
    fn remembered(self: &Arc<Self>, question: &Question) -> Option<Answer> {
        let all = self.known.load();
        let now_ms = self.now_ms();
        let known = all
            .get(question)
            .filter(|known| now_ms - known.answered_ms < SCHEMA_ANSWER_AGE_MAX_MS)?;

        if takes_turn(&known.asked_ms, now_ms) {
            let validation = self.clone();
            let question = question.clone();
            let renew = move || async move { drop(validation.ask(&question).await) };
            self.node.environment().spawn(TaskThread::Control, renew);
        }
        Some(Answer::Registered(known.check.clone()))
    }

    async fn ask(&self, question: &Question) -> Answer {
        let asked_ms = self.now_ms();
        let limit = Duration::from_millis(SCHEMA_LOOKUP_TIMEOUT_MS);
        let answer = tokio::time::timeout(limit, self.slot.look_up(question.clone())).await;
        let answer =
            answer.unwrap_or_else(|_| Answer::Unavailable(format!("no response within {limit:?}")));

        match &answer {
            Answer::Registered(check) => {
                let known = CachedAnswer {
                    check: check.clone(),
                    answered_ms: asked_ms,
                    asked_ms: asked_ms.into(),
                };
                self.remember(question, &Arc::new(known));
            }
            Answer::Refused(_) => drop(self.known.rcu(|all| all.without(question))),
            Answer::Unavailable(reason) if takes_turn(&self.warned_ms, asked_ms) => {
                let topic = &question.topic;
                tracing::warn!(
                    "the schema registry cannot validate the records of {topic}: {reason}"
                );
            }
            Answer::Unavailable(_) => {}
        }
        answer
    }

    fn remember(&self, question: &Question, known: &Arc<CachedAnswer>) {
        self.known.rcu(|all| {
            let mut all = all.update(question.clone(), known.clone());
            if all.len() > self.known_max {
                let other = all.keys().find(|other| *other != question).cloned();
                if let Some(other) = other {
                    all.remove(&other);
                }
            }
            all
        });
    }

    fn now_ms(&self) -> i64 {
        self.node.environment().clock.monotonic_ms()
    }
}

/// Returns true for one caller in each [`SCHEMA_RENEWAL_MS`].
fn takes_turn(last_ms: &AtomicI64, now_ms: i64) -> bool {
    let last = last_ms.load(Ordering::Relaxed);
    now_ms - last >= SCHEMA_RENEWAL_MS
        && last_ms
            .compare_exchange(last, now_ms, Ordering::Relaxed, Ordering::Relaxed)
            .is_ok()
}
