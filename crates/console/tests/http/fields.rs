//! Conditions and columns, exports, and records that are sent again.

use klamm_client::{Header, ProducerRecord};
use serde_json::Value;

use crate::{Page, Site};

pub(crate) fn query(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(pairs)
        .finish()
}

pub(crate) fn headers<'a>(pairs: &[(&'a str, &'a str)]) -> Vec<Header<'a>> {
    pairs
        .iter()
        .map(|(key, value)| Header {
            key: key.as_bytes(),
            value: Some(value.as_bytes()),
        })
        .collect()
}

/// Order `n` has the amount `n`.50 and the timestamp `n`.
async fn orders(count: i64) -> Site {
    let site = Site::new().await;
    for n in 0..count {
        let value = format!(
            r#"{{"amount":{n}.50,"country":"{}"}}"#,
            ["DE", "AT"][n as usize % 2]
        );
        let record = ProducerRecord::new("t")
            .value(&value)
            .timestamp_ms(n)
            .partition(n as i32 % 3);
        drop(site.producer.send(record).await.unwrap());
    }
    site.producer.flush().await;
    site
}

fn amounts(page: &Page) -> Vec<i64> {
    page.find(r"<div>(\d+)\.50</div>")
        .iter()
        .map(|it| it.parse().unwrap())
        .collect()
}

#[tokio::test]
async fn a_condition_finds_each_match_once_and_pauses_at_its_bound() {
    let site = orders(900).await;
    for from in ["", "oldest"] {
        let filter = r#"amount > 100 and amount < 700 and country = "DE""#;
        let fields = [
            ("filter", filter),
            ("columns", "amount"),
            ("max", "90"),
            ("from", from),
        ];
        let (mut next, mut found, mut pauses) =
            (Some(format!("/topics/t?{}", query(&fields))), Vec::new(), 0);
        while let Some(address) = next {
            let page = site.visitor.get(&address).await.is(200);
            found.extend(amounts(&page));
            pauses += usize::from(page.html.contains("paused at"));
            next = page
                .find(r#"data-href="(.*?)""#)
                .pop()
                .or(page.find(r#"rel="next" href="(.*?)""#).pop());
            assert_eq!(
                next.is_none(),
                page.html.contains("all 900 offsets searched")
            );
        }
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter((100..700).step_by(2)));
        assert!(pauses >= 9, "{pauses}");
    }
    site.visitor
        .get("/topics/t?filter=amount+>")
        .await
        .is(400)
        .has("at character 9");
    site.visitor
        .get("/topics/t?columns=a+b")
        .await
        .is(400)
        .has("expected a comma");
    site.fill(1).await;
    site.visitor
        .get("/topics/t?filter=amount<0")
        .await
        .has("Some records are not JSON");
    let tail = "/topics/t?cursor=0-0&columns=country,amount&filter=amount=3.5";
    assert_eq!(amounts(&site.visitor.watch(tail, "AT").await), [3]);
}

#[tokio::test]
async fn an_export_has_all_matches_or_is_refused() {
    let Site {
        visitor,
        producer,
        broker: _broker,
    } = orders(6000).await;
    let lines = visitor
        .get("/topics/t/export.jsonl?filter=amount>=10")
        .await
        .is(200)
        .has(r#""amount":10.50,"#);
    let time = |line| {
        serde_json::from_str::<Value>(line).unwrap()["timestamp"]
            .as_i64()
            .unwrap()
    };
    let mut times: Vec<_> = lines.html.lines().map(time).collect();
    times.sort_unstable();
    assert_eq!(times, Vec::from_iter(10..6000));
    visitor
        .get("/topics/t/export.csv?max=5999")
        .await
        .is(400)
        .has("would read 6,000 records");

    let value = r#"{"id":9007199254740993,"zip":"01067","note":"=cmd|' /c calc'!A0","n":-1.50}"#;
    for (key, value) in [(b"007".as_slice(), value.as_bytes()), (b"\xff", b"+1")] {
        let record = ProducerRecord::new("t")
            .partition(0)
            .key(key)
            .value(value)
            .timestamp_ms(0);
        producer.send(record).await.unwrap().await.unwrap();
    }
    let rest = "from=offset&at=2000";
    let csv = visitor
        .get(&format!(
            "/topics/t/export.csv?{rest}&columns=id,zip,note,n"
        ))
        .await
        .html;
    let expected = [
        r#""time (UTC)","partition","offset","key","id","zip","note","n""#,
        r#"1970-01-01 00:00:00.000,0,2000,"'007","'9007199254740993","'01067","'=cmd|' /c calc'!A0",-1.50"#,
        r#"1970-01-01 00:00:00.000,0,2001,"base64:/w==",,,,"#,
    ];
    assert_eq!(
        Vec::from_iter(csv.trim_start_matches('\u{feff}').lines()),
        expected
    );
    visitor
        .get(&format!("/topics/t/export.csv?{rest}"))
        .await
        .has(",\"'+1\",\r\n");
    let lines = visitor.get(&format!("/topics/t/export.jsonl?{rest}")).await;
    lines
        .has(&format!(r#""key":"007","value":{value}}}"#))
        .has(r#""key_base64":"/w==","value":"+1"}"#);
    assert_eq!(
        visitor
            .get("/topics/t/export.jsonl?q=nothing")
            .await
            .is(200)
            .html,
        ""
    );
}

#[tokio::test]
async fn an_export_is_refused_if_it_needs_a_field_of_an_undecoded_record() {
    let Site {
        visitor,
        producer,
        broker: _broker,
    } = Site::new().await;
    let record = ProducerRecord::new("t")
        .partition(0)
        .value(b"\0\0\0\0\x07avro".as_slice());
    producer.send(record).await.unwrap().await.unwrap();
    for file in ["export.jsonl?filter=amount>0", "export.csv?columns=amount"] {
        visitor
            .get(&format!("/topics/t/{file}"))
            .await
            .is(400)
            .has("partition 0, offset 0")
            .has("field amount");
    }
    visitor
        .get("/topics/t/export.jsonl?filter=@offset=0&columns=amount")
        .await
        .is(200)
        .has("value_base64");
}

#[tokio::test]
async fn a_record_is_sent_again_exactly_and_a_dead_letter_goes_back() {
    let Site {
        visitor,
        producer,
        broker: _broker,
    } = Site::new().await;
    visitor
        .post("/new-topic", &[("name", "dead"), ("partitions", "1")])
        .await
        .is(303);
    let headers = headers(&[
        ("trace", "1"),
        ("__connect.errors.topic", "t"),
        ("__connect.errors.partition", "2"),
        ("__connect.errors.offset", "7"),
    ]);
    let record = ProducerRecord::new("dead")
        .value(b"\xff\r\n")
        .timestamp_ms(5);
    producer
        .send(ProducerRecord {
            headers: &headers,
            ..record
        })
        .await
        .unwrap()
        .await
        .unwrap();
    visitor
        .get("/topics/dead/records/0/0")
        .await
        .has("/topics/t/records/2/7")
        .has("Redrive");
    let send = "/topics/dead/records/0/0/send";
    visitor
        .get(&format!("{send}?topic=other"))
        .await
        .has(r#"name="topic" value="t""#);
    visitor
        .post(send, &[("topic", "t"), ("timestamp", "6")])
        .await
        .is(400)
        .has("A different record");
    visitor
        .post(send, &[("topic", "absent"), ("timestamp", "5")])
        .await
        .is(404);
    for topic in ["t", "dead"] {
        visitor
            .post(send, &[("topic", topic), ("timestamp", "5")])
            .await
            .is(303);
    }
    let copy = r#""headers":[{"name":"trace","value":"1"},{"name":"klamm.sent.from","value":"dead/0/0@5"}],"key":null,"value_base64":"/w0K"}"#;
    visitor
        .get("/topics/t/export.jsonl")
        .await
        .has(r#""partition":2,"#)
        .has(copy);
    visitor
        .get("/topics/dead/records/0/1")
        .await
        .has("__connect.errors.offset");
}
