//! Random texts as patterns: nothing panics, and the two engines agree wherever both apply.

use klamm_random::Random;

use super::*;

const PIECES: &str = r"a b A é - . ^ $ | ( ( ) ) [ [^ ] && { } {2} {0,1} * + ? *? ++ \ \w \W \d \s \b \B \Z \R \1 \Q \E
    \x41 \x{ \uD83D \uDE00 \0 \c \p{Alpha} \p{ \pN \k<n> (?<n> (?: (?= (?<! (?> (?i) (?m) (?s) (?d) (?x) (?- # [:digit:]";

#[test]
fn random_patterns_mean_the_same_to_both_engines() {
    let pieces: Vec<_> = PIECES.split_whitespace().collect();
    let mut compared = 0;
    for seed in 0..4000 {
        let mut random = Random::new(seed);
        let source: String = (0..random.within(1..7))
            .map(|_| *random.pick(&pieces))
            .collect();
        let Ok(pattern) = Pattern::new(&source) else {
            continue;
        };
        let is_java = translate::translate(&source, Target::Linear).is_ok();
        for _ in 0..4 {
            let letters = ['a', 'b', 'A', 'é', '1', '-', ' ', '\n', '\r'];
            let text: String = (0..random.below(4))
                .map(|_| *random.pick(&letters))
                .collect();
            let found = pattern.is_found_in(&text).unwrap();
            assert!(
                found || !pattern.matches(&text).unwrap(),
                "{source} {text:?}"
            );
            assert_eq!(
                pattern.replace_all(&text, "<$0>").unwrap() != text,
                found,
                "{source} {text:?}"
            );
            if is_java && pattern.0.linear.is_exact_for(&text) {
                let other = pattern.engine(Extent::Part, Target::Backtracking).unwrap();
                assert_eq!(
                    pattern.search(other, &text, 0).unwrap().is_some(),
                    found,
                    "{source} {text:?}"
                );
                compared += 1;
            }
        }
    }
    assert!(compared > 2000, "{compared}");
}
