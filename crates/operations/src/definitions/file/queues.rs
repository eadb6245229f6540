//! Reads the part `queues` of a file, each entry of which stands for a queue's topics and groups.

use super::super::{Definitions, TopicDefinition};
use super::Result;
use super::parse::settings_of_scopes;
use super::tree::Node;
use crate::queues::NewQueue;

/// Adds each queue's topics and groups to those that the file names itself. A queue is a topic with a share group, a
/// topic for dead letters, and perhaps an inbox for delayed jobs.
pub(super) fn add(node: &Node, definitions: &mut Definitions) -> Result<()> {
    for (name, node) in node.entries()? {
        let queue = queue(name, node)?;
        let twice = |kind: &str, part: &str| {
            node.error(format!(
                "{kind} {part} belongs to queue {name}, and must not also be defined separately"
            ))
        };

        for topic in queue.topics() {
            let part = topic.name;
            let topic = TopicDefinition {
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                settings: topic.configs,
            };
            if definitions
                .topics
                .get_or_insert_default()
                .insert(part.clone(), topic)
                .is_some()
            {
                return Err(twice("topic", &part));
            }
        }
        for (part, settings) in queue.groups() {
            if definitions
                .groups
                .get_or_insert_default()
                .insert(part.clone(), settings)
                .is_some()
            {
                return Err(twice("group", &part));
            }
        }
    }
    Ok(())
}

fn queue(name: &str, node: &Node) -> Result<NewQueue> {
    if name.starts_with("__") {
        return Err(node.error(format!("{name} is the name of an internal topic")));
    }

    let mut queue = NewQueue::named(name);
    for (field, value) in node.fields(&["partitions", "replication-factor", "inbox", "settings"])? {
        match field {
            "partitions" => queue.partitions = Some(value.count()?),
            "replication-factor" => queue.replication_factor = Some(value.count()?),
            "inbox" => queue.has_inbox = value.flag()?,
            _ => queue.settings = settings_of_scopes(&NewQueue::scope_of, value)?,
        }
    }

    if queue.asks_for_compaction() {
        return Err(node.error(format!(
            "queue {name} cannot be compacted, because compaction deletes unfinished jobs that share a key; remove \
             cleanup.policy, or create the queue with `klamm queue create --allow-data-loss`"
        )));
    }
    Ok(queue)
}

#[cfg(test)]
mod tests {
    use super::super::File;

    fn parse(text: &str) -> super::Result<File> {
        File::parse(text, &|_| Ok(String::new()))
    }

    #[test]
    fn one_entry_stands_for_all_parts_of_a_queue() {
        let settings = "{share.delivery.count.limit: 3, max.message.bytes: 1000}";
        let file = parse(&format!(
            "queues:\n  mails: {{partitions: 4, inbox: true, settings: {settings}}}\n"
        ))
        .unwrap();
        assert!(file.forbids_pruning);

        let topics = file.definitions.topics.unwrap();
        let counts: Vec<_> = topics
            .values()
            .map(|topic| topic.partitions.unwrap())
            .collect();
        assert_eq!(counts, [1, 4, 4, 4, 4, 4, 1], "{:?}", topics.keys());
        assert_eq!(topics["dlq.mails"].settings["max.message.bytes"], "2000");

        let workers = &file.definitions.groups.unwrap()["mails"];
        assert_eq!(workers["share.delivery.count.limit"], "3");
        assert_eq!(workers["errors.deadletterqueue.topic.name"], "dlq.mails");
    }

    #[test]
    fn a_compacted_queue_is_rejected() {
        let error = parse("queues: {mails: {settings: {cleanup.policy: compact}}}\n").unwrap_err();
        assert!(error.to_string().contains("cannot be compacted"), "{error}");
    }

    #[test]
    fn a_part_of_a_queue_is_not_defined_twice() {
        let error = parse("topics: {dlq.mails: {}}\nqueues: {mails: {}}\n").unwrap_err();
        assert!(
            error
                .to_string()
                .contains("topic dlq.mails belongs to queue mails"),
            "{error}"
        );
        assert!(
            !parse("topics: {}\ngroups: {}\nqueues: {mails: {}}\n")
                .unwrap()
                .forbids_pruning
        );
    }
}
