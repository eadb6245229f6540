//! Joins of a stream with the present rows of a table.

use super::*;

#[test]
fn joins_with_a_table() {
    for is_left in [false, true] {
        let build = |builder: &StreamsBuilder| {
            let rows = builder
                .stream::<String, Row>("left")
                .select_key(|_, row| owner(row));
            let table = builder.table::<String, Row>("right");
            let pairs = if is_left {
                rows.left_join_table(&table, |row, found| pair(Some(row), found))
            } else {
                rows.join_table(&table, |row, found| pair(Some(row), Some(found)))
            };
            pairs
                .group_by(|_, pair| pair.clone())
                .count("pairs")
                .to_stream()
                .map_values(i64::to_string)
        };
        compare_with(Arrival::RightFirst, build, |input| {
            let table = input.table("right");
            let found = input
                .stream("left")
                .into_iter()
                .map(|(_, row)| (row, table.get(&owner(row))));
            let kept = found.filter(|(_, found)| is_left || found.is_some());
            sums(kept.map(|(row, found)| (pair(Some(row), found), 1)))
        });
    }
}

/// A global table has no partitions and no internal topics that could be delayed, so the test driver runs it.
#[test]
fn joins_with_a_global_table() {
    for (seed, is_left) in (0..seed_count()).flat_map(|seed| [(seed, false), (seed, true)]) {
        let builder = StreamsBuilder::new();
        let (rows, table) = (
            builder.stream::<String, Row>("left"),
            builder.global_table::<String, Row>("right"),
        );
        let pairs = if is_left {
            rows.left_join_global(
                &table,
                |_, row| owner(row),
                |row, found| pair(Some(row), found),
            )
        } else {
            rows.join_global(
                &table,
                |_, row| owner(row),
                |row, found| pair(Some(row), Some(found)),
            )
        };
        pairs.to("out");
        let mut driver =
            TopologyTestDriver::new(&builder.build().unwrap(), StreamsConfig::new("app", ""))
                .unwrap();
        let (mut present, mut expected) = (BTreeMap::new(), Vec::new());
        for Change {
            topic,
            key,
            row,
            time,
        } in Input::draw(&mut Random::new(seed)).0
        {
            let record = TestRecord {
                key: Some(key.clone()),
                value: row.clone(),
                timestamp: time,
                headers: Headers::default(),
            };
            driver.pipe(topic, record).unwrap();
            if topic == "right" {
                present.insert(key, row);
            } else if let Some(row) = row {
                let found = present.get(&owner(&row)).and_then(Option::as_ref);
                expected.extend((is_left || found.is_some()).then(|| pair(Some(&row), found)));
            }
        }
        let results = driver.read::<String, String>("out").unwrap();
        assert_eq!(
            Vec::from_iter(results.into_iter().filter_map(|record| record.value)),
            expected,
            "seed {seed}"
        );
    }
}
