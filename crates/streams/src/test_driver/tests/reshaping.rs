//! Operators that filter, split, merge and convert, in front of an aggregate that shows any lost or extra record.

use super::*;

#[test]
fn stateless_operators_of_streams() {
    let build = |builder: &StreamsBuilder| {
        let both = builder
            .stream::<String, Row>("left")
            .merge(&builder.stream("right"));
        let kept = both
            .filter(|_, row| row.id % 5 != 0)
            .filter_not(|_, row| row.id % 7 == 0)
            .peek(|_, _| {});
        let branches = kept
            .split()
            .branch(|_, row| row.id % 2 == 0)
            .default_branch();
        let [even, odd] = [1, 0].map(|number| {
            let mut named = branches
                .iter()
                .filter(|(name, _)| name.ends_with(&number.to_string()));
            named.next().unwrap().1.clone()
        });
        let even = even.flat_map(|key, row| [(owner(row), row.id), (key.unwrap().clone(), 1)]);
        let odd = odd
            .map(|_, row| (owner(row), row.id))
            .flat_map_values(|id| [*id, 2 * id]);
        let terms = even.merge(&odd).repartition(Repartitioned::default());
        terms
            .group_by_key()
            .aggregate(|| 0_i64, |_, term, sum| sum + term, "sums")
            .to_stream()
            .map_values(i64::to_string)
    };
    compare(build, |input| {
        let both = input
            .stream("left")
            .into_iter()
            .chain(input.stream("right"));
        sums(
            both.filter(|(_, row)| row.id % 5 != 0 && row.id % 7 != 0)
                .flat_map(|(change, row)| match row.id % 2 {
                    0 => vec![(owner(row), row.id), (change.key.clone(), 1)],
                    _ => vec![(owner(row), 3 * row.id)],
                }),
        )
    });
}

#[test]
fn count_of_a_stream_that_became_a_table() {
    for is_stored in [false, true] {
        let build = |builder: &StreamsBuilder| {
            let table = builder.stream::<String, Row>("left").to_table("rows");
            let shift = |_: &String, row: Option<&Row>| {
                Ok(row.map(|row| Row {
                    id: row.id + 1,
                    ..row.clone()
                }))
            };
            let shifted = table.transform_values(shift, is_stored.then(|| "shifted".into()));
            let groups = shifted
                .filter_not(|_, row| row.id % 3 == 0)
                .group_by(|_, row| (owner(row), row.clone()));
            groups
                .count("counts")
                .filter(|_, count| *count != 0)
                .to_stream()
                .map_values(i64::to_string)
        };
        compare(build, |input| {
            sums(
                input
                    .table("left")
                    .values()
                    .filter(|row| (row.id + 1) % 3 != 0)
                    .map(|row| (owner(row), 1)),
            )
        });
    }
}
