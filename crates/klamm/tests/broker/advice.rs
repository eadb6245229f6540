//! The advice that a command adds to a refusal of the broker.

use crate::binary::{Broker, Run};

#[test]
fn a_key_is_advised_when_a_compacted_topic_refuses_a_record() {
    let data = tempfile::tempdir().unwrap();
    let broker = Broker::start(data.path());
    broker.out(&[
        "topic",
        "create",
        "latest",
        "--config",
        "cleanup.policy=compact",
    ]);

    let Run { code, err, .. } = broker.klamm_with_input(&["produce", "latest"], b"value\n");
    assert_eq!(code, 1, "{err}");
    assert!(
        err.ends_with("; set a key with --key or --key-separator\n"),
        "{err}"
    );
}
