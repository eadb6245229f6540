//! The short forms of the DSL compile as people write them, and give the right results.

use std::time::Duration;

use klamm_streams::{
    Consumed, HasSerde, Json, Materialized, Streams, StreamsBuilder, StreamsConfig, TestRecord,
    TopologyTestDriver,
};
use serde_json::json;

use crate::embedded::Outcome;
use crate::site::Site;
use crate::versions::build;

#[test]
fn wrapped_values_tuples_and_trees_are_plain_json() -> Outcome {
    fn text<T: HasSerde>(value: &T) -> Outcome<String> {
        let mut bytes = Vec::new();
        T::serde().serialize(value, &mut bytes)?;
        Ok(String::from_utf8(bytes)?)
    }

    assert_eq!(text(&Json(vec![1.5]))?, "[1.5]");
    assert_eq!(text(&(7, "tea".to_owned()))?, r#"[7,"tea"]"#);
    assert_eq!(text(&json!({"cents": 250}))?, r#"{"cents":250}"#);
    Ok(())
}

#[tokio::test]
async fn a_builder_may_live_in_a_spawned_future() -> Outcome {
    let site = Site::with(&[("in", 1)]).await?;
    let [input, output] = ["in", "out"].map(|name| site.topic(name));
    let config = site.config("a", &[])?;
    let started = tokio::spawn(async move {
        let builder = StreamsBuilder::new();
        builder.stream::<String, String>(input).to(output);
        Streams::start(builder.build()?, config).await
    });

    let streams = started.await??;
    site.send("in", None, ("", "tea"), 0).await?;
    assert_eq!(site.results(1).await?, ["tea"]);
    Ok(streams.close().await?)
}

#[test]
fn a_join_as_of_uses_the_row_of_the_records_time_even_if_it_arrives_later() -> Outcome {
    let grace = Duration::from_millis(100);
    let topology = build(|builder| {
        let history = Materialized::named("prices").versioned(10 * grace);
        let prices = builder.table_with::<String, i64>("prices", Consumed::new(), history);
        let orders = builder.stream::<String, i64>("orders");
        orders
            .join_table_as_of(&prices, |_, price| *price, grace)
            .to("inner");
        orders
            .left_join_table_as_of(&prices, |_, price| price.copied().unwrap_or(-1), grace)
            .to("left");
    });

    let mut driver = TopologyTestDriver::new(&topology, StreamsConfig::new("shop", ""))?;
    for (topic, value, time) in [
        ("orders", 0_i64, 5),
        ("orders", 0, 20),
        ("prices", 3, 10),
        ("prices", 4, 30),
        ("orders", 0, 200),
    ] {
        driver.pipe(topic, TestRecord::new("tea".to_owned(), value, time))?;
    }
    for (topic, expected) in [("inner", &[3][..]), ("left", &[-1, 3])] {
        let results = driver.read::<String, i64>(topic)?;
        let prices = Vec::from_iter(results.iter().filter_map(|record| record.value));
        assert_eq!(prices, expected);
    }
    Ok(())
}
