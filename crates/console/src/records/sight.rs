//! The rules that a visitor may not see through, and the topics to which they reach.
//!
//! The right is ALTER on the topic name `/masks/RULE`, which no topic can have. Producers and consumers are
//! never given ALTER, so their grants on all topics lift no mask.

use std::collections::BTreeSet;

use klamm_backlog::dead_letters;
use klamm_client::schedule::INBOX_SUFFIX;
use klamm_client::{AclFilter, AclOperation, AclResourceType, AdminError, PatternFilter, Record};
use tokio::time::Instant;

use super::inboxes;
use crate::connect::Feeds;
use crate::limits::RIGHTS_LIFE;
use crate::masks::Mask;
use crate::problem::Result;
use crate::visit::Visit;

/// No rule has this name, so only a grant on everything, or a cluster that checks nothing, allows it.
const UNNAMED: &str = "/no-such-mask";

pub(crate) struct Sight {
    visit: Visit,
    hidden: Mask,
    /// The other rules, through which the visitor sees.
    lifted: Mask,
    /// `None` if Connect has never said which topics hold dead letters.
    feeds: Option<Feeds>,
    /// The targets of the topic that is read, if it belongs to an inbox with a name of its own.
    inboxes: Feeds,
    asked: Instant,
}

/// The rules that reach a topic, as one visitor has them.
pub(super) struct Reach {
    pub(super) hidden: Mask,
    pub(super) lifted: Mask,
    /// Whether the topic is known to belong to an inbox.
    is_of_inbox: bool,
}

impl Sight {
    /// Finds the visitor's rights on the rules. It sends no request if the console has no rules.
    pub(crate) async fn of(visit: &Visit) -> Result<Self> {
        let all = &visit.console.config.masks.0;
        let hidden = hidden_rules(visit, Mask(all.clone())).await?;
        let lifted = Mask(
            all.iter()
                .filter(|rule| !hidden.0.contains(rule))
                .cloned()
                .collect(),
        );

        let feeds = match visit.connect_unchecked() {
            Some(connect) if !all.is_empty() => connect.dead_letter_feeds().await,
            _ => Some(Feeds::new()),
        };
        Ok(Self {
            visit: visit.clone(),
            hidden,
            lifted,
            feeds,
            inboxes: Feeds::new(),
            asked: Instant::now(),
        })
    }

    /// The same for a visitor who reads the records of this topic.
    pub(super) async fn for_reading(visit: &Visit, topic: &str) -> Result<Self> {
        let mut sight = Self::of(visit).await?;
        if !visit.console.config.masks.is_empty() {
            sight.inboxes = inboxes::sources(visit, topic).await?;
        }
        Ok(sight)
    }

    /// Asks again after a while, so that a live tail or an export does not outlast a right.
    pub(crate) async fn refresh(&mut self) -> Result<()> {
        if self.asked.elapsed() > RIGHTS_LIFE {
            let fresh = Self::of(&self.visit).await?;
            *self = Self {
                inboxes: std::mem::take(&mut self.inboxes),
                ..fresh
            };
        }
        Ok(())
    }

    /// Returns all rules that the visitor may not see through, whatever their topics are.
    pub(crate) fn hidden(&self) -> &Mask {
        &self.hidden
    }

    /// Returns whether every topic counts as one of dead letters, because Connect does not answer.
    pub(crate) fn is_guessing(&self) -> bool {
        self.feeds.is_none() && !self.hidden.is_empty()
    }

    /// Returns whether all rules apply to the topic that is read, because it is an inbox with an unknown target.
    pub(super) fn lacks_target(&self) -> bool {
        !self.hidden.is_empty() && self.inboxes.values().flatten().any(Option::is_none)
    }

    /// Returns the rules of a topic, of all topics whose dead letters Connect or Spring write to it, and of its
    /// target if it belongs to an inbox.
    pub(crate) fn of_topic(&self, topic: &str) -> Mask {
        self.reaching(&self.hidden, topic)
    }

    /// Returns the rules that reach any topic which begins with this text.
    pub(crate) fn of_prefix(&self, prefix: &str) -> Mask {
        let of_name = self.of_topic(prefix);
        let rules = self.hidden.0.iter();
        let rules = rules.filter(|rule| rule.may_cover_below(prefix) || of_name.0.contains(rule));
        Mask(rules.cloned().collect())
    }

    /// Adds to the mask of a record's topic the rules of the topics that it names as its origin.
    pub(crate) fn of_record(&self, of_topic: &Mask, record: &Record<'_>) -> Mask {
        self.with_origins(&self.hidden, of_topic, record)
    }

    /// Writes the audit line for data of these topics that a page shows without a `Reader`. `None` stands for any
    /// topic.
    pub(crate) fn record_seeing(&self, topics: Option<&[String]>) {
        match topics {
            Some(topics) => {
                for topic in topics {
                    self.record(topic, &self.reaching(&self.lifted, topic));
                }
            }
            None => self.record("*", &self.lifted),
        }
    }

    pub(super) fn reach(&self, topic: &str) -> Reach {
        Reach {
            hidden: self.of_topic(topic),
            lifted: self.reaching(&self.lifted, topic),
            is_of_inbox: topic.contains(INBOX_SUFFIX) || self.inboxes.contains_key(topic),
        }
    }

    /// Returns the mask of a record that is read from a topic, and writes the audit line if the visitor sees
    /// through a rule of it.
    pub(super) fn open(&self, topic: &str, reach: &Reach, record: &Record<'_>) -> Mask {
        // A visitor who may see no topic beside an inbox cannot tell it from others, except by its records.
        let has_rules = !self.hidden.is_empty() || !self.lifted.is_empty();
        if has_rules && !reach.is_of_inbox && inboxes::is_for_scheduler(record) {
            self.record(topic, &self.lifted);
            return self.hidden.clone();
        }

        self.record(
            topic,
            &self.with_origins(&self.lifted, &reach.lifted, record),
        );
        self.of_record(&reach.hidden, record)
    }

    fn record(&self, topic: &str, lifted: &Mask) {
        for rule in &lifted.0 {
            self.visit.record_unmasked(topic, &rule.name);
        }
    }

    /// Returns those of `rules` that cover a topic, or any topic whose records can end up in it. If these sources
    /// are unknown, all rules apply.
    fn reaching(&self, rules: &Mask, topic: &str) -> Mask {
        let Some(feeds) = &self.feeds else {
            return rules.clone();
        };

        let mut open = vec![topic];
        let mut seen = BTreeSet::new();
        while let Some(topic) = open.pop() {
            if !seen.insert(topic) {
                continue;
            }
            for source in [feeds, &self.inboxes]
                .into_iter()
                .filter_map(|known| known.get(topic))
                .flatten()
            {
                // A source of `None` stands for any topic.
                let Some(source) = source else {
                    return rules.clone();
                };
                open.push(source);
            }

            // A scheduler's inbox, its dead letters and its changelogs hold records for its target topic, with
            // whose name they begin.
            open.extend(topic.rfind(INBOX_SUFFIX).map(|end| &topic[..end]));
            // Spring names its topics of retries and dead letters after their source.
            open.extend(dead_letters::origin_by_name(topic));
        }

        Mask(
            rules
                .0
                .iter()
                .filter(|rule| seen.iter().any(|topic| rule.covers(topic)))
                .cloned()
                .collect(),
        )
    }

    fn with_origins(&self, rules: &Mask, of_topic: &Mask, record: &Record<'_>) -> Mask {
        let mut mask = of_topic.clone();
        if mask.0.len() < rules.0.len() {
            for rule in
                dead_letters::origins(record).flat_map(|origin| self.reaching(rules, origin).0)
            {
                if !mask.0.contains(&rule) {
                    mask.0.push(rule);
                }
            }
        }
        mask
    }
}

async fn hidden_rules(visit: &Visit, all: Mask) -> Result<Mask> {
    if all.is_empty() {
        return Ok(all);
    }

    let names = [all.resources(), vec![UNNAMED.to_owned()]].concat();
    let operations = visit
        .cluster
        .admin
        .authorized_operations_on_names(&names)
        .await?;

    let may_alter = |index: usize| operations[index].contains(&AclOperation::Alter);
    let mut hidden = Mask::default();
    for (index, rule) in all.0.iter().enumerate() {
        // The last name is `UNNAMED`. If even that is allowed, the rule also needs an ACL that
        // matches it.
        let is_granted =
            may_alter(index) && (!may_alter(all.0.len()) || has_acl(visit, &names[index]).await?);
        if !is_granted {
            hidden.0.push(rule.clone());
        }
    }
    Ok(hidden)
}

/// A cluster without an authorizer allows everything, and so does `allow.everyone.if.no.acl.found` for a name
/// without ACLs. Neither is a decision that anybody has made about the mask.
async fn has_acl(visit: &Visit, name: &str) -> Result<bool> {
    // Without this right the call below would be logged as a refusal, though the visitor has tried nothing.
    if !visit
        .cluster
        .admin
        .authorized_cluster_operations()
        .await?
        .contains(&AclOperation::Describe)
    {
        return Ok(false);
    }

    let filter = AclFilter {
        resource_type: Some(AclResourceType::Topic),
        resource_name: Some(name.to_owned()),
        pattern: PatternFilter::Match,
        ..AclFilter::default()
    };
    match visit.cluster.admin.describe_acls(&filter).await {
        Ok(acls) => Ok(!acls.is_empty()),
        Err(AdminError::Refused { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
