//! The connectors that run commands.

use super::*;
use crate::exec::{ExecSink, ExecSource};
use klamm_connect_api::WriterConnector;

#[tokio::test]
async fn a_command_continues_at_its_offset_and_its_failure_is_quoted() {
    let settings = r#"format=json & offset.field=n & command=echo "{\"n\":$((KLAMM_OFFSET + 1))}"; echo broken >&2; exit 3"#;
    let mut task = source::<ExecSource>(settings, &[]).await;
    let first = take(&mut task, 1).await.unwrap();
    assert_fails(take(&mut task, 1).await, "exit status: 3: broken");
    assert_eq!(
        texts(
            &take(&mut source::<ExecSource>(settings, &first).await, 1)
                .await
                .unwrap()
        ),
        [r#"{"n":2}"#]
    );
}

#[tokio::test]
async fn a_refused_batch_is_narrowed_to_its_bad_record() {
    let out = tempfile::NamedTempFile::new().unwrap();
    let command = format!(
        r#"command=all=$(cat); case $all in *bad*) exit 65;; esac; echo "$all" >> {}"#,
        out.path().display()
    );
    let mut task = sink::<WriterConnector<ExecSink>>(&command).await;
    assert_fails(
        deliver(
            &mut task,
            records(0, serde_json::json!(["a", "$(b)", "c", "bad", "d"])),
        )
        .await,
        "offset 3 of t-0",
    );
    assert_eq!(std::fs::read_to_string(out).unwrap(), "a\n$(b)\nc\n");
    let accepted = [(klamm_connect_api::TopicPartition::new("t", 0), 5)];
    assert_eq!(
        task.pre_commit(accepted.into())
            .await
            .unwrap()
            .into_values()
            .collect::<Vec<_>>(),
        [3]
    );
}
