//! The cap on connections, on a virtual clock.

use std::time::Duration;

use klamm_http::budget::Budget;
use klamm_http::limits::{CONNECTIONS_MAX, EVICTION_AGE, IDLE_TIMEOUT};
use klamm_http::places::{ConnectionPlace, Places};
use tokio::time::timeout;

async fn full() -> (Places, Vec<ConnectionPlace>) {
    let (mut places, mut taken) = (Places::default(), Vec::new());
    for _ in 0..CONNECTIONS_MAX {
        taken.push(places.take().await);
    }
    (places, taken)
}

async fn evicted(taken: &[ConnectionPlace]) -> Vec<usize> {
    let mut found = Vec::new();
    for (index, place) in taken.iter().enumerate() {
        found.extend(
            timeout(Duration::ZERO, place.evicted())
                .await
                .ok()
                .map(|()| index),
        );
    }
    found
}

#[tokio::test(start_paused = true)]
async fn busy_connections_keep_their_places() {
    let (mut places, mut taken) = full().await;
    taken.iter().for_each(|place| place.set_busy(true));
    assert!(timeout(IDLE_TIMEOUT, places.take()).await.is_err());
    assert_eq!(evicted(&taken).await, [0; 0]);
    taken.pop();
    assert!(timeout(IDLE_TIMEOUT, places.take()).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_longest_idle_connection_makes_way_unless_it_is_young() {
    let (mut places, taken) = full().await;
    assert!(timeout(EVICTION_AGE / 2, places.take()).await.is_err());
    assert_eq!(evicted(&taken).await, [0; 0]);

    taken[0].set_busy(true);
    taken[1].set_busy(false);
    tokio::time::advance(EVICTION_AGE).await;
    assert!(timeout(Duration::ZERO, places.take()).await.is_err());
    assert_eq!(evicted(&taken).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_connection_on_a_budget_leaves_its_place_until_its_request_ends() {
    let (mut places, mut taken) = full().await;
    taken.iter().for_each(|place| place.set_busy(true));
    let budget = Budget::new("connections", 1);
    taken[0].move_to_budget(budget.take(Some("ann")).unwrap());
    let newcomer = timeout(Duration::ZERO, places.take()).await.unwrap();
    newcomer.set_busy(true);

    taken[0].set_busy(false);
    assert!(budget.take(Some("ann")).is_ok());
    // The port is now one above its cap, so one connection less makes no room.
    taken.pop();
    assert!(timeout(2 * EVICTION_AGE, places.take()).await.is_err());
    assert_eq!(evicted(&taken).await, [0]);
}
