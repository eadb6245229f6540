//! Finds the name that a user perhaps meant by one that does not exist.

use klamm_client::Admin;
use klamm_text::spelling;

use crate::terminal::failure::Failure;

/// Returns the existing topic whose name is nearly this one.
pub(crate) async fn nearest_topic(admin: &Admin, name: &str) -> Result<Option<String>, Failure> {
    let topics = admin.list_topics(false).await?;
    Ok(nearest_name(name, topics.iter().map(|topic| &*topic.name)).map(str::to_owned))
}

/// Returns a name that differs by a letter or two. Short names get no suggestion, because they are
/// easily alike. Neither do names that differ only in digits: `orders-1` and `orders-2` are two
/// topics.
pub(crate) fn nearest_name<'t>(
    name: &str,
    names: impl Iterator<Item = &'t str>,
) -> Option<&'t str> {
    let letters = |name: &str| {
        name.chars()
            .filter(|c| !c.is_ascii_digit())
            .collect::<String>()
    };
    let distance_max = match name.chars().count() {
        ..4 => return None,
        4..8 => 1,
        _ => 2,
    };
    spelling::nearest(
        name,
        names.filter(|other| letters(other) != letters(name)),
        distance_max,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_typing_errors_are_near() {
        let topics = ["orders", "greetings", "t", "log-1", "payments.eu"];
        let table = [
            ("ordes", Some("orders")),
            ("order", Some("orders")),
            ("greeting", Some("greetings")),
            ("greteings", Some("greetings")),
            ("payments-eu", Some("payments.eu")),
            ("u", None),
            ("log-2", None),
            ("offers", None),
        ];
        for (name, expected) in table {
            assert_eq!(nearest_name(name, topics.into_iter()), expected, "{name}");
        }
    }
}
