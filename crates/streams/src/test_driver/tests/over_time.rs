//! Operators that hold results back until time has passed, and the other aggregates of windows.

use super::*;

fn tumbling() -> TimeWindows {
    TimeWindows::of_size(WINDOW).grace(GRACE)
}

fn sessions() -> SessionWindows {
    SessionWindows::of_inactivity_gap(WINDOW).grace(GRACE)
}

#[test]
fn final_counts_of_windows() {
    let sliding = SlidingWindows::of_difference(WINDOW).grace(GRACE);
    for is_suppressed in [false, true] {
        let emit = if is_suppressed {
            EmitStrategy::OnWindowUpdate
        } else {
            EmitStrategy::OnWindowClose
        };
        let finals = |counts: KTable<Windowed<String>, i64>| {
            if is_suppressed {
                counts.suppress_until_window_closes(Buffer::unbounded())
            } else {
                counts
            }
        };
        let in_windows = |builder: &StreamsBuilder, windows: Windows| {
            by_start(&finals(
                by_owner(builder, "left")
                    .windowed_by(windows)
                    .emit_strategy(emit)
                    .count("counts"),
            ))
        };
        let in_sessions = |builder: &StreamsBuilder| {
            let grouped = by_owner(builder, "left").windowed_by_sessions(sessions());
            by_session(&finals(grouped.emit_strategy(emit).count("counts")))
        };
        let arrival = Arrival::ThenTimePasses;
        compare_with(
            arrival,
            |builder| in_windows(builder, tumbling().into()),
            |input| hopping_counts(input, WINDOW_MS),
        );
        compare_with(
            arrival,
            |builder| in_windows(builder, sliding.into()),
            sliding_counts,
        );
        compare_with(arrival, in_sessions, session_counts);
    }
}

#[test]
fn aggregate_of_a_suppressed_table() {
    for buffer in [
        Buffer::unbounded(),
        Buffer::unbounded().records_max(1).emit_early_when_full(),
    ] {
        let build = |builder: &StreamsBuilder| {
            let rows = builder
                .table::<String, Row>("left")
                .suppress_for(WINDOW, buffer);
            let groups = rows.group_by(|_, row| (owner(row), row.id + 1));
            let sums = groups.reduce(|sum, term| sum + term, |sum, term| sum - term, "sums");
            sums.filter(|_, sum| *sum != 0)
                .to_stream()
                .map_values(i64::to_string)
        };
        let expected = |input: &Input| {
            sums(
                input
                    .table("left")
                    .values()
                    .map(|row| (owner(row), row.id + 1)),
            )
        };
        compare_with(Arrival::ThenTimePasses, build, expected);
    }
}

#[test]
fn reduce_in_windows_and_sessions() {
    // Each row weighs 1, so the sums are counts that went through the unstable serde.
    let ones = |builder: &StreamsBuilder| {
        let rows = builder.stream::<String, Row>("left").map_values(|row| Row {
            id: 1,
            ..row.clone()
        });
        rows.group_by(|_, row| owner(row))
    };
    let add = |sum: Row, row: &Row| Row {
        id: sum.id + row.id,
        ..sum
    };
    compare(
        |builder| {
            by_start(
                &ones(builder)
                    .windowed_by(tumbling())
                    .reduce(add, "sums")
                    .map_values(|sum| sum.id),
            )
        },
        |input| hopping_counts(input, WINDOW_MS),
    );
    compare(
        |builder| {
            by_session(
                &ones(builder)
                    .windowed_by_sessions(sessions())
                    .reduce(add, "sums")
                    .map_values(|sum| sum.id),
            )
        },
        session_counts,
    );
}

#[test]
fn cogroup_in_windows_and_sessions() {
    // The two halves of one topic together give its counts.
    let halves = |builder: &StreamsBuilder| {
        let rows = builder
            .stream::<String, Row>("left")
            .select_key(|_, row| owner(row));
        let half = |rest: i64| {
            rows.filter(move |_, row| row.id % 2 == rest)
                .named(&format!("half-{rest}"))
                .group_by_key()
        };
        half(0)
            .cogroup(|_, _, count: i64| count + 1)
            .cogroup(&half(1), |_, _, count| count + 1)
    };
    compare(
        |builder| {
            by_start(
                &halves(builder)
                    .windowed_by(tumbling())
                    .aggregate(|| Some(0), "counts"),
            )
        },
        |input| hopping_counts(input, WINDOW_MS),
    );
    let merge = |_: &String, left: Option<i64>, right: Option<i64>| {
        Ok(Some(left.unwrap_or(0) + right.unwrap_or(0)))
    };
    compare(
        |builder| {
            by_session(&halves(builder).windowed_by_sessions(sessions()).aggregate(
                || Some(0),
                merge,
                "counts",
            ))
        },
        session_counts,
    );
}

/// Names a result of a join; `z` if it has a row that only moves time on.
fn pair_unless_late(left: Option<&Row>, right: Option<&Row>) -> String {
    if left.into_iter().chain(right).any(|row| row.id == CHANGES) {
        "z".to_owned()
    } else {
        pair(left, right)
    }
}

fn counted(pairs: &KStream<String, String>) -> KStream<String, String> {
    pairs
        .group_by(|_, pair| pair.clone())
        .count("pairs")
        .to_stream()
        .map_values(i64::to_string)
}

#[test]
fn left_and_outer_joins_of_streams_give_each_lone_record_once() {
    let windows = JoinWindows::of_difference(WINDOW).grace(GRACE);
    for is_outer in [false, true] {
        let build = |builder: &StreamsBuilder| {
            let left = builder
                .stream::<String, Row>("left")
                .select_key(|_, row| owner(row));
            let right = builder.stream::<String, Row>("right");
            counted(&if is_outer {
                left.outer_join(&right, pair_unless_late, windows)
            } else {
                left.left_join(
                    &right,
                    |left, right| pair_unless_late(Some(left), right),
                    windows,
                )
            })
        };
        compare_with(Arrival::ThenTimePasses, build, |input| {
            let (lefts, rights) = (input.stream("left"), input.stream("right"));
            let matches = |left: &Change, row: &Row, right: &Change| {
                owner(row) == right.key && (left.time - right.time).abs() <= WINDOW_MS
            };
            let mut pairs = Vec::new();
            for (left, row) in &lefts {
                let found = rights.iter().filter(|(right, _)| matches(left, row, right));
                let found: Vec<_> = found
                    .map(|(_, other)| pair(Some(row), Some(other)))
                    .collect();
                pairs.extend(if found.is_empty() {
                    vec![pair(Some(row), None)]
                } else {
                    found
                });
            }
            let lone = rights
                .iter()
                .filter(|(right, _)| !lefts.iter().any(|(left, row)| matches(left, row, right)));
            if is_outer {
                pairs.extend(lone.map(|(_, row)| pair(None, Some(row))));
            }
            sums(pairs.into_iter().map(|pair| (pair, 1)))
        });
    }
}

#[test]
fn join_of_a_stream_with_itself() {
    let build = |builder: &StreamsBuilder| {
        let (rows, windows) = (
            builder.stream::<String, Row>("left"),
            JoinWindows::of_difference(WINDOW).grace(GRACE),
        );
        counted(&rows.join(&rows, |left, right| pair(Some(left), Some(right)), windows))
    };
    compare(build, |input| {
        let (rows, mut pairs) = (input.stream("left"), Vec::new());
        for (left, row) in &rows {
            let near = rows.iter().filter(|(right, _)| {
                left.key == right.key && (left.time - right.time).abs() <= WINDOW_MS
            });
            pairs.extend(near.map(|(_, other)| (pair(Some(row), Some(other)), 1)));
        }
        sums(pairs)
    });
}

#[test]
fn join_with_a_versioned_table_finds_the_row_of_each_records_time() {
    let build = |builder: &StreamsBuilder| {
        let versions = Materialized::named("versions").versioned(100 * GRACE);
        let table = builder.table_with("right", Consumed::<String, Row>::new(), versions);
        let join = |_: Option<&String>, row: Option<&Row>, found: Option<&Row>| {
            Ok(row.map(|row| pair_unless_late(Some(row), found)))
        };
        let rows = builder
            .stream::<String, Row>("left")
            .filter(|_, _| true)
            .select_key(|_, row| owner(row));
        counted(&rows.try_join_table(&table, join, true, Some(GRACE)))
    };
    compare_with(Arrival::ThenTimePasses, build, |input| {
        sums(input.stream("left").into_iter().map(|(left, row)| {
            let is_earlier = |right: &&Change| {
                right.topic == "right" && right.key == owner(row) && right.time <= left.time
            };
            // Of versions with one timestamp, the last counts.
            let valid = input
                .0
                .iter()
                .filter(is_earlier)
                .max_by_key(|right| right.time);
            (
                pair(Some(row), valid.and_then(|right| right.row.as_ref())),
                1,
            )
        }))
    });
}
