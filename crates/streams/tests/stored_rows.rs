//! A version is tested against the stored rows: changed types are rejected, and unchanged programs start.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_client::{GroupOffset, Producer, ProducerConfig, ProducerRecord};
use klamm_harness::waiting::{PATIENCE, until_async};
use klamm_streams::{
    Consumed, HasSerde, Json, Materialized, Outage, Serde, SerdeError, SessionWindows, SharedSerde,
    SlidingWindows, StreamsBuilder, TimeWindows, Topology, Windows,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::embedded::Outcome;
use crate::site::Site;
use crate::versions::{build, refusal};

const MINUTE: Duration = Duration::from_secs(60);
const ALLOWED: (&str, &str) = ("klamm.allow.changed.stores", "store");

#[derive(Clone, Serialize, Deserialize)]
struct Customer {
    id: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct TenantCustomer {
    id: String,
    tenant: Option<String>,
}

fn customer(id: &str) -> Json<Customer> {
    Json(Customer { id: id.to_owned() })
}

fn tenant_customer(id: &str) -> Json<TenantCustomer> {
    Json(TenantCustomer {
        id: id.to_owned(),
        tenant: None,
    })
}

/// Writes text, and reads it with the function.
struct ReadWith(fn(&[u8]) -> Result<String, SerdeError>);

impl Serde<String> for ReadWith {
    fn serialize(&self, text: &String, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        String::serde().serialize(text, bytes)
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<String, SerdeError> {
        self.0(bytes)
    }
}

/// Never writes the same bytes twice, like encryption with a nonce.
struct SaltedSerde;

impl Serde<String> for SaltedSerde {
    fn serialize(&self, text: &String, bytes: &mut Vec<u8>) -> Result<(), SerdeError> {
        static SALT: AtomicU8 = AtomicU8::new(0);
        bytes.push(SALT.fetch_add(1, Ordering::Relaxed));
        String::serde().serialize(text, bytes)
    }

    fn deserialize(&self, bytes: &[u8]) -> Result<String, SerdeError> {
        String::serde().deserialize(&bytes[1..])
    }
}

/// The library that made the last commits.
#[derive(Clone, Copy, Debug)]
enum Writer {
    Current,
    /// It describes stores, but not their row formats.
    Release03,
    /// It commits no descriptions, like releases before 0.3.
    Java,
}

const WRITERS: [Writer; 3] = [Writer::Current, Writer::Release03, Writer::Java];

impl Writer {
    /// Removes from the commits what this library would not have written.
    async fn imitate(self, site: &Site) -> Outcome {
        let admin = site.producer.admin();
        let mut offsets = admin.list_group_offsets(&site.id, None).await?;
        for committed in offsets.values_mut() {
            match self {
                Self::Current => {}
                Self::Release03 => {
                    const FIELD: &[u8] = br#""rows":{"#;
                    let mut notes = BASE64_STANDARD.decode(&committed.metadata)?;
                    while let Some(at) = notes.windows(FIELD.len()).position(|text| text == FIELD) {
                        notes[at + 1] = b'_';
                    }
                    committed.metadata = BASE64_STANDARD.encode(notes);
                }
                Self::Java => *committed = GroupOffset::new(committed.offset),
            }
        }
        for (_, outcome) in admin.alter_group_offsets(&site.id, &offsets).await? {
            outcome?;
        }
        Ok(())
    }
}

fn count_by<K: HasSerde + Clone>(site: &Site, key: fn(&str) -> K) -> Topology {
    build(|builder| {
        builder
            .stream::<String, String>(site.topic("in"))
            .group_by(move |_, id| key(id))
            .count("store")
            .to_stream()
            .map(|_, count| (String::new(), count.to_string()))
            .to(site.topic("out"));
    })
}

/// Concatenates each key's values. Without a cache, it reads no key, and only the values that it extends.
fn concatenate(site: &Site, key: SharedSerde<String>, value: SharedSerde<String>) -> Topology {
    build(|builder| {
        builder
            .stream::<String, String>(site.topic("in"))
            .group_by_key_with(key, value)
            .reduce(
                |all, next| all + next,
                Materialized::named("store").without_cache(),
            )
            .to_stream()
            .map(|_, all| (String::new(), all.clone()))
            .to(site.topic("out"));
    })
}

/// Runs a version for one record, and returns the result.
async fn run(
    site: &Site,
    topology: Topology,
    settings: &[(&str, &str)],
    id: &str,
) -> Outcome<String> {
    let streams = site.start(topology, settings).await?;
    site.send("in", None, (id, id), 0).await?;
    let result = site.results(1).await?.remove(0);
    streams.close().await?;
    Ok(result)
}

async fn assert_rejected(site: &Site, topology: Topology, words: &str) -> Outcome {
    let reason = refusal(site, topology).await?;
    assert!(reason.contains(words), "{reason}");
    assert!(
        reason.contains("klamm.allow.changed.stores=store"),
        "{reason}"
    );
    Ok(())
}

async fn assert_starts(site: &Site, topology: Topology) -> Outcome {
    Ok(site.start(topology, &[]).await?.close().await?)
}

#[tokio::test]
async fn a_json_key_with_another_field_is_rejected_until_it_is_accepted_once() -> Outcome {
    let site = Site::with(&[("in", 4)]).await?;
    let old = || count_by(&site, customer);
    let new = || count_by(&site, tenant_customer);
    assert_eq!(run(&site, old(), &[], "ada").await?, "1");
    // A run without records must pass on what is known of the serde.
    assert_starts(&site, old()).await?;

    assert_rejected(&site, new(), "1 of 1 sampled keys").await?;
    assert_eq!(run(&site, old(), &[], "ada").await?, "2");

    // The old row stays in the changelog, whether or not there are new ones.
    site.start(new(), &[ALLOWED]).await?.close().await?;
    assert_eq!(run(&site, new(), &[], "ada").await?, "1");
    assert_eq!(run(&site, new(), &[], "ada").await?, "2");
    Ok(())
}

#[tokio::test]
async fn a_change_to_one_variant_of_a_key_is_rejected_until_it_is_accepted_once() -> Outcome {
    #[derive(Clone, Serialize, Deserialize)]
    enum Visitor<C> {
        Guest,
        Known(C),
    }
    fn visitor<C>(id: &str, known: fn(&str) -> Json<C>) -> Json<Visitor<C>> {
        Json(match id {
            "" => Visitor::Guest,
            id => Visitor::Known(known(id).0),
        })
    }

    for guarantee in ["exactly_once_v2", "at_least_once"] {
        let site = Site::with(&[("in", 2)]).await?;
        let settings = [
            ("processing.guarantee", guarantee),
            ("commit.interval.ms", "100"),
        ];
        let old = || count_by(&site, |id| visitor(id, customer));
        let new = || count_by(&site, |id| visitor(id, tenant_customer));
        for id in ["ada", "", ""] {
            run(&site, old(), &settings, id).await?;
        }
        site.start(old(), &settings).await?.close().await?;

        assert_rejected(&site, new(), "was valid for the previous version").await?;
        assert_eq!(run(&site, old(), &settings, "ada").await?, "2");

        assert_eq!(run(&site, new(), &[ALLOWED], "").await?, "3");
        assert_eq!(run(&site, new(), &settings, "ada").await?, "1");
        assert_starts(&site, new()).await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_unchanged_program_starts_with_a_serde_that_is_lossy_for_rare_keys() -> Outcome {
    // The rare key is among the first ones after a commit, or after all that are verified.
    for commit_interval_ms in ["0", "3600000"] {
        let site = Site::with(&[("in", 1)]).await?;
        let lossy = Arc::new(ReadWith(|bytes| {
            Ok(String::from_utf8_lossy(bytes).to_lowercase())
        }));
        let version = || concatenate(&site, lossy.clone(), String::serde());
        let settings = [
            ("processing.guarantee", "at_least_once"),
            ("commit.interval.ms", commit_interval_ms),
        ];
        let streams = site.start(version(), &settings).await?;

        // The serde's own check covers only the first 256 keys.
        for number in 0..300 {
            site.send("in", None, (&number.to_string(), ""), 0).await?;
        }
        site.results(300).await?;
        for id in ["RARE", "usual"] {
            site.send("in", None, (id, id), 0).await?;
            site.results(1).await?;
        }
        streams.close().await?;
        assert_eq!(run(&site, version(), &[], "RARE").await?, "RARERARE");
        assert_starts(&site, version()).await?;
    }
    Ok(())
}

#[tokio::test]
async fn another_built_in_key_type_is_rejected() -> Outcome {
    let site = Site::with(&[("in", 1)]).await?;
    run(&site, count_by(&site, |_| 7_i32), &[], "").await?;

    // These bytes do round-trip as text.
    let text = count_by(&site, |_| "7".to_owned());
    assert_rejected(&site, text, "keys were Integer, and are now String").await?;
    for writer in WRITERS {
        writer.imitate(&site).await?;
        assert_rejected(&site, count_by(&site, |_| 7_i64), "Long").await?;
    }
    assert_eq!(run(&site, count_by(&site, |_| 7_u32), &[], "").await?, "2");
    Ok(())
}

#[tokio::test]
async fn without_evidence_a_changed_key_fails_at_its_first_record_despite_the_handler() -> Outcome {
    let skipping = [(
        "processing.exception.handler",
        "LogAndContinueProcessingExceptionHandler",
    )];
    for writer in [Writer::Release03, Writer::Java] {
        let site = Site::with(&[("in", 1)]).await?;
        run(&site, count_by(&site, customer), &[], "ada").await?;
        writer.imitate(&site).await?;

        let new = site
            .start(count_by(&site, tenant_customer), &skipping)
            .await?;
        site.send("in", None, ("", "ada"), 0).await?;
        let error = timeout(PATIENCE, new.wait())
            .await?
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("cannot reuse the existing data of store store"),
            "{error}"
        );

        let old = site.start(count_by(&site, customer), &[]).await?;
        assert_eq!(site.results(1).await?, ["2"], "{writer:?}");
        old.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn rows_are_found_before_a_large_aborted_transaction() -> Outcome {
    let site = Site::with(&[("in", 1)]).await?;
    run(&site, count_by(&site, customer), &[], "ada").await?;

    let mut config = ProducerConfig::new(&site.config("a", &[])?.bootstrap_servers)?;
    config.transactional_id = Some(site.id.clone());
    let producer = Producer::new(config)?;
    producer.init_transactions().await?;
    producer.begin_transaction()?;
    let changelog = format!("{}-store-changelog", site.id);
    for _ in 0..500 {
        let record = ProducerRecord::new(&changelog).key("no JSON").value("");
        drop(producer.send(record).await?);
    }
    producer.try_flush().await?;
    producer.abort_transaction().await?;

    assert_starts(&site, count_by(&site, customer)).await?;
    assert_rejected(
        &site,
        count_by(&site, tenant_customer),
        "1 of 1 sampled keys",
    )
    .await
}

#[tokio::test]
async fn the_keys_of_windows_and_sessions_are_tested() -> Outcome {
    fn version<K: HasSerde + Clone>(
        site: &Site,
        key: fn(&str) -> K,
        has_sessions: bool,
    ) -> Topology {
        build(|builder| {
            let stream = builder.stream::<String, String>(site.topic("in"));
            let grouped = stream.group_by(move |_, id| key(id));
            let counts = if has_sessions {
                grouped
                    .windowed_by_sessions(SessionWindows::of_inactivity_gap(MINUTE))
                    .count("store")
            } else {
                grouped
                    .windowed_by(TimeWindows::of_size(MINUTE))
                    .count("store")
            };
            counts
                .to_stream()
                .map(|_, count| (String::new(), count.to_string()))
                .to(site.topic("out"));
        })
    }

    for has_sessions in [false, true] {
        let site = Site::with(&[("in", 1)]).await?;
        run(&site, version(&site, customer, has_sessions), &[], "ada").await?;
        assert_rejected(
            &site,
            version(&site, tenant_customer, has_sessions),
            "sampled keys",
        )
        .await?;
        assert_starts(&site, version(&site, customer, has_sessions)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_value_may_gain_an_optional_field_but_must_stay_readable() -> Outcome {
    fn version<A: HasSerde + Clone>(site: &Site, start: fn(&str) -> A) -> Topology {
        build(|builder| {
            builder
                .stream::<String, String>(site.topic("in"))
                .group_by_key()
                .aggregate(move || start("7"), |_, _, same| same, "store")
                .to_stream()
                .map_values(|_| String::new())
                .to(site.topic("out"));
        })
    }

    let site = Site::with(&[("in", 1)]).await?;
    run(&site, version(&site, customer), &[], "ada").await?;
    assert_rejected(&site, version(&site, |_| (0, 0)), "1 of 1 sampled values").await?;
    assert_rejected(&site, version(&site, |_| 0.5_f64), "values were JSON").await?;
    run(&site, version(&site, tenant_customer), &[], "ada").await?;
    Ok(())
}

#[tokio::test]
async fn an_unchanged_program_starts_with_lossy_keys_and_salted_values() -> Outcome {
    let write_only = ReadWith(|_| Err(SerdeError::Unreadable("a hash".to_owned())));
    let lossy = ReadWith(|bytes| Ok(String::from_utf8_lossy(bytes).to_uppercase()));
    for key in [write_only, lossy].map(Arc::new) {
        let site = Site::with(&[("in", 1)]).await?;
        let version = || concatenate(&site, key.clone(), Arc::new(SaltedSerde));
        let mut expected = run(&site, version(), &[], "a").await?;
        for writer in WRITERS {
            writer.imitate(&site).await?;
            expected.push('a');
            assert_eq!(run(&site, version(), &[], "a").await?, expected);
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_unchanged_program_starts_with_write_only_values() -> Outcome {
    let site = Site::with(&[("in", 1)]).await?;
    for id in ["ada", "bob"] {
        let values = Arc::new(ReadWith(|_| panic!("nothing reads this store")));
        let version = concatenate(&site, String::serde(), values);
        assert_eq!(run(&site, version, &[], id).await?, id);
    }
    Ok(())
}

#[tokio::test]
async fn an_outage_of_a_serdes_service_is_not_a_changed_type() -> Outcome {
    let site = Site::with(&[("in", 1)]).await?;
    let version = |values: ReadWith| concatenate(&site, String::serde(), Arc::new(values));
    let plain = || ReadWith(|bytes| String::serde().deserialize(bytes));
    run(&site, version(plain()), &[], "a").await?;

    let recovering = ReadWith(|bytes| {
        static ATTEMPTS: AtomicU8 = AtomicU8::new(0);
        Outage::wait_out(|| match ATTEMPTS.fetch_add(1, Ordering::Relaxed) {
            0 | 1 => Err(Outage::passing("no response")),
            _ => Ok(String::from_utf8_lossy(bytes).into_owned()),
        })
    });
    assert_eq!(run(&site, version(recovering), &[], "a").await?, "aa");

    let locked_out = ReadWith(|_| Outage::wait_out(|| Err(Outage::lasting("wrong password"))));
    assert_starts(&site, version(locked_out)).await?;

    // The evidence has survived the start that could not test anything.
    let changed = ReadWith(|_| Err(SerdeError::Unreadable("another format".to_owned())));
    assert_rejected(&site, version(changed), "another format").await
}

#[tokio::test]
async fn only_the_same_window_type_starts() -> Outcome {
    let tumbling = TimeWindows::of_size(MINUTE);
    let types: [Windows; 4] = [
        tumbling.into(),
        tumbling.advance_by(MINUTE / 2).into(),
        tumbling.advance_by(MINUTE / 6).into(),
        SlidingWindows::of_difference(MINUTE).into(),
    ];

    for old in 0..types.len() {
        let site = Site::with(&[("in", 1)]).await?;
        let version = |index: usize| {
            build(|builder| {
                let clicks = builder.stream::<String, String>(site.topic("in"));
                clicks
                    .group_by_key()
                    .windowed_by(types[index])
                    .count("store");
            })
        };
        for time in [5_000, 45_000] {
            site.send("in", None, ("ada", ""), time).await?;
        }
        let streams = site.start(version(old), &[]).await?;
        until_async("both clicks are counted", async || {
            let committed = site.committed("in", 0).await;
            committed.is_some_and(|committed| committed.offset == 2)
        })
        .await;
        streams.close().await?;

        for writer in WRITERS {
            writer.imitate(&site).await?;
            for new in (0..types.len()).filter(|new| *new != old) {
                assert_rejected(&site, version(new), "windows").await?;
            }
            assert_starts(&site, version(old)).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_table_without_a_changelog_is_restored_for_a_changed_key() -> Outcome {
    const OPTIMIZED: &[(&str, &str)] = &[("topology.optimization", "all")];
    fn version<K: HasSerde>(site: &Site) -> Outcome<Topology> {
        let builder = StreamsBuilder::new();
        let table = builder.table_with(&site.topic("in"), Consumed::<K, String>::new(), "store");
        table.to_stream().to(site.topic("out"));
        Ok(builder.build_with(&site.config("a", OPTIMIZED)?)?)
    }

    let site = Site::with(&[("in", 1)]).await?;
    let row = run(
        &site,
        version::<Json<Customer>>(&site)?,
        OPTIMIZED,
        r#"{"id":"ada"}"#,
    )
    .await?;

    let new = site
        .start(version::<Json<TenantCustomer>>(&site)?, OPTIMIZED)
        .await?;
    let found = new.store("store").get(tenant_customer("ada")).await?;
    assert_eq!(found.value, Some(row));
    Ok(new.close().await?)
}
