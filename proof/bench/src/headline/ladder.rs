//! The search for the highest rate whose 99th percentile stays below a bound.
//!
//! A rung is a rate with its 99th percentile in milliseconds. Rungs are sorted by rate.

/// The bound on the 99th percentile.
pub(super) const P99_MS_MAX: f64 = 50.0;
/// These rates are always measured, so that both curves of the chart begin alike.
const FIXED: [u32; 3] = [500, 2_000, 4_000];
const LOWEST: u32 = 125;
const HIGHEST: u32 = 128_000;
/// The search ends when the highest rate that holds and the next one are no further apart.
const STEP_MAX: f64 = 1.5;

/// Returns the highest rate that holds, and the next one that was measured.
pub(super) fn limit(rungs: &[(u32, f64)]) -> (Option<u32>, Option<u32>) {
    let held = rungs.iter().rposition(|(_, p99_ms)| *p99_ms < P99_MS_MAX);
    let above = rungs.get(held.map_or(0, |at| at + 1));
    (held.map(|at| rungs[at].0), above.map(|(rate, _)| *rate))
}

/// Returns the rate to measure next; `None` at the end.
pub(super) fn next(rungs: &[(u32, f64)]) -> Option<u32> {
    let fixed = FIXED
        .into_iter()
        .find(|fixed| rungs.iter().all(|(rate, _)| rate != fixed));
    fixed.or(match limit(rungs) {
        (None, Some(failed)) => (failed > LOWEST).then_some(failed / 2),
        (Some(held), None) => (held < HIGHEST).then_some(held * 2),
        (Some(held), Some(failed)) if f64::from(failed) > f64::from(held) * STEP_MAX => {
            Some(if failed > held * 2 {
                held * 2
            } else {
                held * 7 / 5
            })
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(bearable: u32) -> (Vec<u32>, (Option<u32>, Option<u32>)) {
        let mut rungs = Vec::new();
        while let Some(rate) = next(&rungs) {
            rungs.push((rate, if rate <= bearable { 10.0 } else { 90.0 }));
            rungs.sort_by_key(|(rate, _)| *rate);
        }
        (rungs.iter().map(|(rate, _)| *rate).collect(), limit(&rungs))
    }

    #[test]
    fn the_search_closes_in_on_the_limit() {
        let high = vec![500, 2_000, 4_000, 8_000, 11_200, 16_000];
        assert_eq!(search(12_000), (high, (Some(11_200), Some(16_000))));
        assert_eq!(
            search(600),
            (vec![500, 700, 1_000, 2_000, 4_000], (Some(500), Some(700)))
        );
        assert_eq!(search(300).1, (Some(250), Some(350)));
    }

    #[test]
    fn the_search_ends_if_no_rate_holds_or_all_do() {
        assert_eq!(search(0).1, (None, Some(LOWEST)));
        assert_eq!(search(u32::MAX).1, (Some(HIGHEST), None));
    }
}
