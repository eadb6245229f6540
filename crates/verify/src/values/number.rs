//! Exact numbers of any size, as one text for each number.

/// A number that would need more zeros than this is written with an exponent.
const ZEROS_MAX: i64 = 100;

/// Returns the text of a number such as `-01.50e2` without needless zeros. `None` if it is no number.
pub(crate) fn normalized(text: &str) -> Option<String> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    // Most numbers are integers that are normalized already. The length covers every `i64`, and is too short for
    // more than `ZEROS_MAX` zeros.
    if is_digits(unsigned)
        && !unsigned.is_empty()
        && !unsigned.starts_with('0')
        && unsigned.len() < 20
    {
        return Some(text.to_owned());
    }

    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let exponent = i64::from(exponent.parse::<i32>().ok()?);
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    if all.is_empty() || !is_digits(&all) {
        return None;
    }

    // The number is `digits` times ten to the power of `shift`.
    let significant = all.trim_start_matches('0');
    let digits = significant.trim_end_matches('0');
    let shift = exponent - fraction.len() as i64 + (significant.len() - digits.len()) as i64;
    // So many digits stand before the decimal point. A negative count is the zeros between the point and `digits`.
    let point = digits.len() as i64 + shift;
    let zeros = |count: i64| "0".repeat(count as usize);

    let sign = &text[..text.len() - unsigned.len()];
    Some(if digits.is_empty() {
        "0".to_owned()
    } else if shift > ZEROS_MAX || point < -ZEROS_MAX {
        format!("{sign}{digits}e{shift}")
    } else if shift >= 0 {
        format!("{sign}{digits}{}", zeros(shift))
    } else if point > 0 {
        let (whole, fraction) = digits.split_at(point as usize);
        format!("{sign}{whole}.{fraction}")
    } else {
        format!("{sign}0.{}{digits}", zeros(-point))
    })
}

/// Returns the text of a decimal that is stored as an integer and a scale.
pub(crate) fn scaled(unscaled: i128, scale: i64) -> Option<String> {
    match scale {
        0 => Some(unscaled.to_string()),
        _ => normalized(&format!("{unscaled}e{}", -scale)),
    }
}

/// Returns the digits of an integer of any size, whose highest byte comes first.
pub(crate) fn from_twos_complement(bytes: &[u8]) -> String {
    let is_negative = bytes.first().is_some_and(|first| *first >= 0x80);
    // The decimal digits, the lowest first.
    let mut digits = vec![0];
    let mut multiply_and_add = |factor: u32, mut carry: u32| {
        for digit in &mut digits {
            carry += *digit * factor;
            *digit = carry % 10;
            carry /= 10;
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    };

    // The magnitude of a negative number is one more than its inverted bits.
    for byte in bytes {
        multiply_and_add(256, u32::from(if is_negative { !byte } else { *byte }));
    }
    multiply_and_add(1, is_negative.into());

    let letters = digits
        .iter()
        .rev()
        .filter_map(|digit| char::from_digit(*digit, 10));
    is_negative
        .then_some('-')
        .into_iter()
        .chain(letters)
        .collect()
}

pub(super) fn is_digits(text: &str) -> bool {
    text.as_bytes().iter().all(u8::is_ascii_digit)
}
