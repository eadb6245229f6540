//! Identifies the server, database and columns that a polled position refers to.
//!
//! They are further fields of each offset, which Confluent's connector passes over. An offset that lacks one
//! adopts what the task finds.

use klamm_connect_api::Error;
use klamm_connect_api::data::{Map, Value, json};

use super::database::{Database, cell_text};
use super::dialect::Dialect;

pub(super) const SETTING: &str = "klamm.identity.check";
const SERVER: &str = "klamm_server";

#[derive(Default)]
pub(super) struct Identity {
    /// Empty if the server does not tell.
    server: String,
    database: String,
    /// The servers whose transactions this one has replicated.
    ancestors: Vec<String>,
}

impl Identity {
    pub(super) async fn read(database: &mut Database) -> Result<Self, Error> {
        let query = match database.dialect {
            // Other servers that speak PostgreSQL's protocol lack the function, and the right to it can be revoked.
            Dialect::Postgres => {
                let right = "SELECT has_function_privilege(oid, 'EXECUTE')::text FROM pg_proc WHERE proname = 'pg_control_system'";
                match first_row(database, right).await?[0].as_str() {
                    "true" => {
                        "SELECT system_identifier::text, current_database()::text FROM pg_control_system()"
                    }
                    _ => "SELECT '', current_database()::text",
                }
            }
            Dialect::MySql => {
                if first_row(database, "SELECT VERSION()").await?[0].contains("MariaDB") {
                    "SELECT @@global.server_id, DATABASE(), CONCAT_WS(',', @@gtid_binlog_state, @@gtid_slave_pos)"
                } else {
                    "SELECT @@global.server_uuid, DATABASE(), @@global.gtid_executed"
                }
            }
            Dialect::Sqlite => "SELECT '', file FROM pragma_database_list WHERE name = 'main'",
        };

        let [server, database, gtids] = first_row(database, query).await?;
        Ok(Self {
            server,
            database,
            ancestors: servers_of(&gtids),
        })
    }

    /// Returns the fields that an offset gets, for rows in the order of these columns.
    pub(super) fn fields(&self, dialect: Dialect, order: &[(&str, Vec<String>)]) -> Map {
        let place = [
            (SERVER.to_owned(), self.server.clone()),
            ("klamm_database".to_owned(), self.database.clone()),
        ];
        let columns = order
            .iter()
            .map(|(role, names)| (format!("klamm_{role}"), dialect.folded(&names.join(","))));
        let known = place
            .into_iter()
            .chain(columns)
            .filter(|(_, value)| !value.is_empty());
        known
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    }

    /// Halts if the stored offset of `name` has other [`fields`](Self::fields) than these.
    pub(super) fn check(&self, name: &str, fields: &Map, offset: &Map) -> Result<(), Error> {
        let is_ancestor = |server: &Value| {
            self.ancestors
                .iter()
                .any(|ancestor| Some(ancestor.as_str()) == server.as_str())
        };

        for (field, found) in fields.iter() {
            let Some(stored) = offset.get_value(field).filter(|stored| *stored != found) else {
                continue;
            };
            if field.as_str() != Some(SERVER) || !is_ancestor(stored) {
                let [field, stored, found] = [field, stored, found].map(json::to_unquoted);
                return Err(Error::halt(format!(
                    "the stored offset of {name} has {field} {stored}, but the current value is {found}, so the task \
                     could skip rows. Reset the offsets to read all rows again. If the table still has the same rows, \
                     set {SETTING}=false until new ones are read"
                )));
            }
        }
        Ok(())
    }
}

async fn first_row(database: &mut Database, query: &str) -> Result<[String; 3], Error> {
    let row = database
        .query(query.to_owned())
        .await?
        .rows
        .into_iter()
        .next()
        .unwrap_or_default();
    Ok([0, 1, 2].map(|index| cell_text(&row, index)))
}

/// Reads MySQL's `UUID:INTERVALS` and MariaDB's `DOMAIN-SERVER-SEQUENCE`.
fn servers_of(gtids: &str) -> Vec<String> {
    let servers = gtids
        .split(',')
        .filter_map(|gtid| match gtid.split_once(':') {
            Some((uuid, _)) => Some(uuid),
            None => gtid.split('-').nth(1),
        });
    servers.map(|server| server.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promoted_replica_goes_on_and_a_stranger_does_not() {
        for (gtids, primary) in [("0-7-12,0-8-13", "7"), ("c-d:1-3,\na-b:1-5:7", "a-b")] {
            let replica = Identity {
                server: "8".into(),
                database: "shop".into(),
                ancestors: servers_of(gtids),
            };
            let fields = replica.fields(Dialect::MySql, &[]);
            let check =
                |server: &str| replica.check("t", &fields, &Map::from([(SERVER, server.into())]));
            assert_eq!((check(primary), check("8")), (Ok(()), Ok(())));
            assert!(check("12").unwrap_err().is_halt());
        }
    }
}
