//! Deleting subjects through the registry's client library.

use klamm_registry::{Client, Error, Schema, SchemaId, SchemaType};

use super::registry::with_registry;

const SUBJECT_SOFT_DELETED: u32 = 40404;

#[tokio::test]
async fn a_deleted_subject_leaves_its_schema_ids_and_other_subjects_readable() -> Result<(), Error>
{
    let data = tempfile::tempdir().unwrap();
    let (_broker, url) = with_registry(data.path());
    let client = Client::new(&url)?;
    let [int, long] = [r#""int""#, r#""long""#].map(|text| Schema::new(SchemaType::Avro, text));
    // Without escaping, this name would address a version of the other subject.
    let deleted = "orders/versions/1";
    client.register("orders", &int).await?;
    client.register(deleted, &int).await?;
    let id = client.register(deleted, &long).await?.id;

    assert_eq!(client.delete_subject(deleted).await?, [1, 2]);
    let repeated = client.delete_subject(deleted).await;
    assert!(
        matches!(
            repeated,
            Err(Error::Refused {
                code: SUBJECT_SOFT_DELETED,
                ..
            })
        ),
        "{repeated:?}"
    );

    // A new client has nothing cached.
    let client = Client::new(&url)?;
    assert_eq!(client.subjects().await?, ["orders"]);
    assert_eq!(client.schema(SchemaId::Id(id)).await?, long);
    Ok(())
}
