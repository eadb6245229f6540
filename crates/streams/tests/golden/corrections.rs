//! Recorded lines in which Java's result is wrong, and what Klamm answers instead.
//!
//! The comparison with a plain computation in `src/test_driver/tests` shows that these are faults.

/// One recorded line of a case, and the lines in its place.
struct Correction {
    case: &'static str,
    recorded: &'static str,
    right: &'static [&'static str],
}

const CORRECTIONS: &[Correction] = &[
    // A record without a partner waits for as long as the grace period lets one come.
    Correction {
        case: "left-join",
        recorded: "> out q a8/null 20",
        right: &[
            "* app-KSTREAM-OUTERSHARED-0000000004-store-changelog 0x00000000000000140171 0x010000000100000003016138 20",
        ],
    },
    Correction {
        case: "left-join",
        recorded: "> out q a9/null 21",
        right: &[
            "* app-KSTREAM-OUTERSHARED-0000000004-store-changelog 0x00000000000000150171 0x010000000100000003016139 21",
        ],
    },
    Correction {
        case: "left-join",
        recorded: "store KSTREAM-OUTERSHARED-0000000004-store keyvalue",
        right: &[
            "store KSTREAM-OUTERSHARED-0000000004-store keyvalue",
            "= left 20 q a8",
            "= left 21 q a9",
        ],
    },
    Correction {
        case: "left-join-spurious-null",
        recorded: "> out k a2/null 24",
        right: &[
            "* app-KSTREAM-OUTERSHARED-0000000004-store-changelog 0x0000000000000018016b 0x010000000100000003016132 24",
        ],
    },
    Correction {
        case: "left-join-spurious-null",
        recorded: "> out k a2/b1 26",
        right: &[
            "* app-KSTREAM-OUTERSHARED-0000000004-store-changelog 0x0000000000000018016b - 26",
            "> out k a2/b1 26",
        ],
    },
    // The old value behind `suppress` is the one that was last sent on, so the row leaves group x.
    Correction {
        case: "suppress-then-regroup",
        recorded: "* app-texts-repartition 0x78 0x047833783202 5",
        right: &["* app-texts-repartition x 0x783301 5"],
    },
    Correction {
        case: "suppress-then-regroup",
        recorded: "* app-texts-repartition 0x79 0x047935793402 11",
        right: &[
            "* app-texts-repartition x 0x783300 11",
            "* app-texts-repartition y 0x793501 11",
            "* app-texts-changelog x +x3-x3 11",
            "> out x +x3-x3 11",
        ],
    },
    Correction {
        case: "suppress-then-regroup",
        recorded: "= x +x3 5",
        right: &["= x +x3-x3 11"],
    },
];

/// Returns the lines that stand for a recorded line of a case.
pub(crate) fn corrected<'l>(case: &str, line: &'l str) -> Vec<&'l str> {
    let correction = CORRECTIONS
        .iter()
        .find(|correction| correction.case == case && correction.recorded == line);
    correction.map_or_else(|| vec![line], |correction| correction.right.to_vec())
}
