//! The file connectors: rotation, encodings, and resuming anywhere.

use std::fs;
use std::io::Write;
use std::path::Path;

use super::*;
use crate::files::{FileSink, FileSource};
use klamm_connect_api::WriterConnector;

fn append(path: &Path, bytes: impl AsRef<[u8]>) {
    fs::File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap()
        .write_all(bytes.as_ref())
        .unwrap();
}

#[tokio::test]
async fn a_log_is_followed_through_a_rotation_while_stopped_and_a_truncation() {
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("app.log");
    let settings = format!("file={}", log.display());
    append(&log.with_extension("log.9"), "never followed\n");
    append(&log, "one\r\ntw");
    let first = take(&mut source::<FileSource>(&settings, &[]).await, 1)
        .await
        .unwrap();
    assert_eq!(texts(&first), ["one"]);

    append(&log, "o\n");
    fs::rename(&log, log.with_extension("log.1")).unwrap();
    append(&log, "three\n");
    let mut task = source::<FileSource>(&settings, &first).await;
    assert_eq!(texts(&take(&mut task, 2).await.unwrap()), ["two", "three"]);

    fs::write(&log, "longer than before\n").unwrap();
    assert_eq!(
        texts(&take(&mut task, 1).await.unwrap()),
        ["longer than before"]
    );
}

#[tokio::test]
async fn csv_as_people_save_it_resumes_after_any_row() {
    let plain = "id,name\n1,\"a\"\"b\n€\"\n2,\n3,ü\n";
    let excel = "\u{feff}sep=;\r\nid; name;\r\n1;\"a\"\"b\n€\";\r\n;;\r\n\r\n2;;\r\n3;ü;";
    let files: [(&str, Vec<u8>); 5] = [
        ("skip.lines=0", plain.into()),
        ("skip.lines=0", excel.into()),
        (
            "skip.lines=0",
            excel.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ),
        (
            "skip.lines=1",
            format!("Title\n\n{}", plain.replace(',', "\t")).into(),
        ),
        (
            "file.encoding=windows-1252",
            b"id;name\r1;\"a\"\"b\n\x80\"\r2;\r3;\xfc\r".into(),
        ),
    ];
    let rows = [
        r#"{"id":"1","name":"a\"b\n€"}"#,
        r#"{"id":"2","name":null}"#,
        r#"{"id":"3","name":"ü"}"#,
    ];
    for (setting, bytes) in files {
        let folder = tempfile::tempdir().unwrap();
        append(&folder.path().join("a.csv"), bytes);
        let settings = format!(
            "file={}/*.csv & format=csv & last.line.wait.ms=0 & {setting}",
            folder.path().display()
        );
        let mut delivered = Vec::new();
        for done in 0..3 {
            let rest = take(
                &mut source::<FileSource>(&settings, &delivered).await,
                3 - done,
            )
            .await
            .unwrap();
            assert_eq!(texts(&rest), rows[done..]);
            delivered.push(rest[0].clone());
        }
    }
}

#[tokio::test]
async fn a_malformed_line_is_named_or_set_aside() {
    let folder = tempfile::tempdir().unwrap();
    append(&folder.path().join("a"), "1\n\n{oops\n2\n");
    let settings = format!("file={}/a & format=json", folder.path().display());
    let mut task = source::<FileSource>(&settings, &[]).await;
    let first = take(&mut task, 1).await.unwrap();
    assert_fails(take(&mut task, 1).await, "/a: line 3: invalid JSON");

    let rest = take(
        &mut source::<FileSource>(&format!("{settings} & malformed.topic=bad"), &first).await,
        2,
    )
    .await
    .unwrap();
    assert_eq!(texts(&rest), ["{oops", "2"]);
    assert_eq!([&*rest[0].topic, &*rest[1].topic], ["bad", "t"]);
}

#[tokio::test]
async fn random_text_survives_csv_out_and_in_across_rotations() {
    let mut seed = 1u32;
    let mut piece = || {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        ["\"", ",", "\n", "\r\n", "😀", " ", ";", "x"][(seed >> 29) as usize]
    };
    let mut row = |id: usize| serde_json::json!({ "id": id.to_string(), "text": (0..if id == 7 { 200_000 } else { 9 }).map(|_| piece()).collect::<String>() });
    let mut rows: Vec<_> = (0..300).map(&mut row).collect();
    rows.push(serde_json::json!({ "id": "last", "text": null, "new": "column" }));

    let folder = tempfile::tempdir().unwrap();
    let settings = format!("format=csv & file={}", folder.path().display());
    let mut task = sink::<WriterConnector<FileSink>>(&format!(
        "{settings}/${{topic}}.csv & batch.size=100 & rotate.bytes=100000"
    ))
    .await;
    task.put(records(0, rows.clone().into())).await.unwrap();
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 3);
    let read = take(
        &mut source::<FileSource>(&format!("{settings}/*.csv"), &[]).await,
        rows.len(),
    )
    .await
    .unwrap();
    assert!(texts(&read) == rows.iter().map(ToString::to_string).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_title_is_not_taken_for_the_header() {
    let folder = tempfile::tempdir().unwrap();
    append(&folder.path().join("a"), "Report\nid;name\n1;x\n");
    let mut task = source::<FileSource>(
        &format!("file={}/a & format=csv", folder.path().display()),
        &[],
    )
    .await;
    assert_fails(take(&mut task, 1).await, "skip.lines");
}

#[tokio::test]
async fn an_export_that_is_overwritten_is_read_again_and_one_that_grows_is_not() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let export = |price, count| {
        fs::write(file.path(), format!("{price}\n{}", "item\n".repeat(count))).unwrap()
    };
    let settings = format!("file={}", file.path().display());
    export(10, 100);
    let mut first = take(&mut source::<FileSource>(&settings, &[]).await, 101)
        .await
        .unwrap();
    export(12, 100);
    assert_eq!(
        texts(
            &take(&mut source::<FileSource>(&settings, &first).await, 101)
                .await
                .unwrap()
        )[0],
        "12"
    );

    export(10, 101);
    assert_eq!(
        texts(
            &take(&mut source::<FileSource>(&settings, &first).await, 1)
                .await
                .unwrap()
        ),
        ["item"]
    );
    // An offset without the hash of the start is believed.
    first[100].source_offset.remove("start_hash").unwrap();
    assert_eq!(
        texts(
            &take(&mut source::<FileSource>(&settings, &first).await, 1)
                .await
                .unwrap()
        ),
        ["item"]
    );
}

#[tokio::test]
async fn a_stray_quote_does_not_join_rows() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        file.path(),
        "id,title\n0,\"a\"\"\n\"\r\n0,7\" b\n1,\"Heroes\n2,plain\n3,12\" single\n",
    )
    .unwrap();
    let mut task =
        source::<FileSource>(&format!("file={} & format=csv", file.path().display()), &[]).await;
    assert_eq!(take(&mut task, 2).await.unwrap().len(), 2);
    assert_fails(
        take(&mut task, 1).await,
        "line 5: text follows a closing quote",
    );
}
