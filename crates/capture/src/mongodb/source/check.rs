//! Finds what would keep the source from working, and the commands that fix it.

use klamm_connect_api::Problem;

use super::history::{BEHIND_MONGOS, History};
use super::position::Position;
use super::{Source, copy, stream};
use crate::mongodb::failure::{Failure, UNAUTHORIZED};

pub(super) async fn problems(source: &Source) -> Result<Vec<Problem>, Failure> {
    let mut primary = match source.server.examine().await {
        Ok(primary) => primary,
        Err(problem) => return Ok(vec![problem]),
    };

    // A mongos, the router of a sharded cluster, shows no oplog, so a restore from a backup may go unnoticed.
    let is_mongos = primary.replica_set.is_none();
    let mut problems = Vec::from_iter(is_mongos.then(|| Problem::warning(BEHIND_MONGOS)));
    // This reads the oplog's newest entry, or the id of a sharded cluster. Only the right to do so matters here.
    match History::read(&mut primary).await {
        Err(failure) if failure.is(UNAUTHORIZED) => {
            let database = if is_mongos { "config" } else { "local" };
            problems.push(source.server.lacks(
                &format!("read the database {database}, which the connector needs in order to identify the server"),
                "read",
                database,
            ));
        }
        other => drop(other?),
    }

    // A change stream is opened at the present and closed again, to test that right too.
    match stream::open(
        source,
        &mut primary,
        &Position::default(),
        /* filter */ None,
    )
    .await
    {
        Err(failure) if failure.is(UNAUTHORIZED) => {
            problems.push(match &source.database {
                Some(database) => {
                    source
                        .server
                        .lacks(&format!("watch the database {database}"), "read", database)
                }
                None => source.server.lacks(
                    "watch all databases, which capture.scope=deployment requires",
                    "readAnyDatabase",
                    "admin",
                ),
            });
            // Listing the collections needs the same role.
            return Ok(problems);
        }
        other => primary.connection.close(other?).await?,
    }

    let collections = copy::list(source, &mut primary.connection).await?;
    if collections.is_empty() {
        problems.push(Problem::warning(
            "no collection matches the include and exclude lists; collection patterns are matched against \
             DATABASE.COLLECTION",
        ));
    }
    for collection in collections {
        // Views and time series have no change stream. Images are the documents before and after a change.
        if !collection.has_stream {
            problems.push(Problem::warning(collection.not_captured()));
        } else if (source.has_pre_images || source.has_post_images) && !collection.has_images {
            problems.push(Problem::error(format!("{} does not have change stream pre- and post-images \
                enabled", collection.full_name())).remedy(format!(
                "db.getSiblingDB({:?}).runCommand({{collMod: {:?}, changeStreamPreAndPostImages: {{enabled: true}}}})",
                collection.database, collection.name
            )));
        }
    }
    Ok(problems)
}
