//! Released schemas, connector offsets, schedules, tables and profiles.

use std::fs;

use klamm_harness::process::Process;
use klamm_harness::waiting::{equal, until};
use serde_json::json;

use super::fixture::{Fixture, columns};

#[test]
fn schemas_decode_their_records_and_a_connector_resumes_at_its_offset() {
    for mut fixture in Fixture::of_each_release("services") {
        fs::write(fixture.path("lines.txt"), "one\ntwo\nthree\n").unwrap();
        fixture.start_with_services();

        assert_eq!(
            fixture.out("consume users -e --schema"),
            "{\"id\":1}\n{\"id\":2}\n"
        );
        assert_eq!(
            fixture.out("consume lines --from-beginning -n 3 --decode"),
            "\"one\"\n\"two\"\n\"three\"\n"
        );
    }
}

#[test]
fn a_pending_record_is_listed_and_replaced_by_its_id() {
    for mut fixture in Fixture::of_each_release("schedule") {
        fixture.start();
        let pending = || {
            columns(
                &fixture.json("schedule list mails"),
                &["key", "id", "due_ms"],
            )
        };
        let replaced = json!(["order-7", "reminder", 4_954_435_200_000_i64]);
        let kept = json!(["order-8", "reminder", 4_985_971_200_000_i64]);
        assert_eq!(pending(), json!([replaced, kept]));

        fixture.out_with_input(
            "produce mails -k order-7 --schedule-id reminder --delay 1ms",
            "now",
        );
        let _scheduler = Process::spawn(&mut fixture.command("schedule run mails")).unwrap();
        assert_eq!(
            fixture.out("consume mails --from-beginning --read-committed -n 1"),
            "now\n"
        );
        until("the pending records", || equal(pending(), json!([kept])));
    }
}

/// Iceberg stores absolute paths, and those of this table begin with `/proc/self/cwd`.
#[cfg(target_os = "linux")]
#[test]
fn upserts_find_the_rows_of_a_released_table() {
    for mut fixture in Fixture::of_each_release("table") {
        fixture.start_with_services();
        let status = || {
            columns(
                &fixture.json("table list"),
                &["table", "rows", "lag", "error"],
            )
        };
        until("the table", || {
            equal(status(), json!([["default.stock", 2, 0, null]]))
        });

        // The first key has a row already, so the table only grows by one.
        fixture.out_with_input("produce stock -K =", "a={\"count\":5}\nc={\"count\":3}");
        until("the table", || {
            equal(status(), json!([["default.stock", 3, 0, null]]))
        });
    }
}

#[test]
fn a_profile_keeps_its_addresses_and_credentials() {
    for fixture in Fixture::of_each_release("profile") {
        let profile = fixture.json("profile describe staging");
        assert_eq!(profile["read_only"], true);
        for (field, value) in [
            ("brokers", "kafka.example:9093"),
            ("registry", "https://registry.example"),
            ("connect", "https://connect.example"),
            ("protocol", "SASL_SSL"),
            ("mechanism", "SCRAM-SHA-512"),
            ("user", "alice"),
        ] {
            assert_eq!(profile[field], value);
        }
    }
}
