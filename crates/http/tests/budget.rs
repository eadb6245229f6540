//! How users divide a budget.

use klamm_http::budget::{Budget, Share, Spent};

fn take_all(budget: &Budget, user: Option<&str>) -> Vec<Share> {
    std::iter::from_fn(|| budget.take(user).ok()).collect()
}

#[test]
fn each_user_gets_half_of_what_the_others_have_left() {
    let budget = Budget::new("tails", 16);
    let mut held = ["a", "b", "c", "d", "e"].map(|user| take_all(&budget, Some(user)));
    assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2, 1, 1]);
    assert_eq!(
        budget.take(Some("f")).err(),
        Some(Spent::OfAll {
            what: "tails",
            all: 16
        })
    );

    held[0].pop();
    assert_eq!(
        budget.take(Some("a")).err(),
        Some(Spent::OfUser {
            what: "tails",
            held: 7
        })
    );
    assert!(budget.take(Some("f")).is_ok());
    drop(held);
    assert_eq!(take_all(&budget, Some("a")).len(), 8);
}

#[test]
fn a_users_own_limit_does_not_hold_where_nobody_logs_in() {
    let budget = Budget::new("tails", 16).with_user_max(3);
    assert_eq!(take_all(&budget, Some("a")).len(), 3);
    assert_eq!(take_all(&budget, None).len(), 16);
}
