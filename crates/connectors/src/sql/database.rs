//! One connection to a database of any dialect. Statements go out as text, and values come back as text.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Context, Error, SinkTaskContext};
use sqlx::{AssertSqlSafe, Column, ConnectOptions, Executor, Row, TypeInfo};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::dialect::{COLLATION_QUERY, Dialect, OVERFLOW, PADDED_COLLATION};
use crate::limits::{CONNECT_TIMEOUT, REQUEST_TIMEOUT};

/// MySQL's errors for a bad row whose SQLSTATE is the general one: no default, a wrong value, a wrong string,
/// a violated CHECK, a failed conversion, and SIGNAL in a trigger.
#[cfg(feature = "mysql")]
const MYSQL_DATA_ERRORS: [u16; 7] = [1364, 1366, 1300, 3819, 3854, 3988, 1644];

/// MySQL's SQLSTATE for a violated unique key.
const MYSQL_DUPLICATE_KEY: &str = "23000";

/// The largest `wait_timeout` that MySQL accepts on every platform.
const IDLE_SECONDS_MAX: u64 = 2_147_483;

const SILENT: &str = "the database did not respond";

pub(super) struct Database {
    pub(super) dialect: Dialect,
    driver: Arc<dyn Driver>,
    /// The time after which a sink gives a write up.
    pub(super) patience: Option<Duration>,
    /// Taken out while a statement runs, so that a cancelled one closes it.
    session: Option<Box<dyn Session>>,
    /// The time for which a statement waits for a lock, if that is less than `patience`.
    pub(super) lock_timeout: Option<Duration>,
    /// The time after which a silent server is given up.
    pub(super) request_timeout: Duration,
    /// The SQLSTATE with which the server has refused the last statement, if it has.
    pub(super) refusal: Option<String>,
}

pub(super) type Cells = Vec<Option<Vec<u8>>>;

pub(super) struct Rows {
    /// Names and type names; empty if there are no rows.
    pub(super) columns: Vec<(String, String)>,
    pub(super) rows: Vec<Cells>,
}

/// Returns a cell of a catalog's row; empty for a null.
pub(super) fn cell_text(row: &Cells, index: usize) -> String {
    String::from_utf8_lossy(
        row.get(index)
            .and_then(Option::as_deref)
            .unwrap_or_default(),
    )
    .into_owned()
}

impl Database {
    pub(super) fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::password("connection.url")
                    .doc("postgresql://host/database, mysql://host/database or sqlite:FILE."),
            )
            .define(
                Setting::string("connection.user")
                    .optional()
                    .doc("The user, unless the URL has one."),
            )
            .define(
                Setting::password("connection.password")
                    .optional()
                    .doc("The user's password."),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        Self::at(
            config,
            config
                .get::<String>("connection.url")?
                .trim_start_matches("jdbc:"),
        )
    }

    /// Like [`Self::new`], with another URL than that of the settings.
    pub(super) fn at(config: &Config, url: &str) -> Result<Self, Error> {
        const INVALID: &str = "connection.url is not valid";
        let url = url_with_login(config, url)?;
        let (dialect, driver): (_, Box<dyn Driver>) = match url
            .split(':')
            .next()
            .unwrap_or_default()
        {
            #[cfg(feature = "postgres")]
            "postgres" | "postgresql" => (
                Dialect::Postgres,
                Box::new(
                    url.parse::<sqlx::postgres::PgConnectOptions>()
                        .context(INVALID)?,
                ),
            ),
            #[cfg(feature = "mysql")]
            "mysql" | "mariadb" => (
                Dialect::MySql,
                Box::new(
                    url.parse::<sqlx::mysql::MySqlConnectOptions>()
                        .context(INVALID)?
                        .charset("utf8mb4"),
                ),
            ),
            #[cfg(feature = "sqlite")]
            "sqlite" => {
                // Not every connector defines this setting. A sink that creates tables also creates the file.
                let creates = config.get::<Option<bool>>("auto.create")? == Some(true);
                (
                    Dialect::Sqlite,
                    Box::new(
                        url.parse::<sqlx::sqlite::SqliteConnectOptions>()
                            .context(INVALID)?
                            .create_if_missing(creates),
                    ),
                )
            }
            _ => {
                return Err(Error::config(
                    "connection.url must begin with postgresql:, mysql: or sqlite:, and this build must have that driver",
                ));
            }
        };

        Ok(Self {
            dialect,
            driver: driver.into(),
            patience: config.get("write.timeout.ms")?,
            session: None,
            lock_timeout: None,
            request_timeout: REQUEST_TIMEOUT,
            refusal: None,
        })
    }

    /// Returns another connection to the database, whose statements may take this long.
    pub(super) fn with_patience(&self, patience: Duration) -> Self {
        Self {
            driver: Arc::clone(&self.driver),
            patience: Some(patience),
            session: None,
            request_timeout: patience,
            refusal: None,
            ..*self
        }
    }

    /// Runs statements, each of which begins with a semicolon, in one transaction.
    ///
    /// A server carries out what it has received even after its client has gone. So `COMMIT` is sent only once
    /// the statements are answered: a write that was given up before is rolled back, and one that was given up
    /// later holds the locks that its repeat has to wait for.
    ///
    /// The same locks fence a worker that is paused, because the task confirms its partitions while it holds them.
    /// The server ends a transaction that stays idle, so that such a worker does not block its successor.
    pub(super) async fn transact(
        &mut self,
        statements: &str,
        task: &SinkTaskContext,
    ) -> Result<(), Error> {
        self.begin(statements).await?;
        // A failure or a cancellation closes the session, which rolls the transaction back.
        let session = self.session.take();
        task.confirm_assignment().await?;
        self.session = session;
        self.commit().await
    }

    /// Starts a transaction with these statements, each of which begins with a semicolon.
    pub(super) async fn begin(&mut self, statements: &str) -> Result<Rows, Error> {
        let (limits, _) = self.transaction_limits();
        self.query(format!("BEGIN{limits}{statements}")).await
    }

    pub(super) async fn commit(&mut self) -> Result<(), Error> {
        let (_, ending) = self.transaction_limits();
        self.query(ending.to_owned()).await.map(drop)
    }

    /// Closes the session, which rolls its transaction back.
    pub(super) fn disconnect(&mut self) {
        self.session = None;
    }

    /// Returns the statements that limit a transaction's time, and those that commit it.
    fn transaction_limits(&self) -> (String, &'static str) {
        match (self.dialect, self.patience) {
            (Dialect::Postgres, Some(patience)) => (
                format!(
                    "; SET LOCAL statement_timeout = {0}; SET LOCAL idle_in_transaction_session_timeout = {0}",
                    patience.as_millis().min(i32::MAX as u128)
                ),
                "COMMIT",
            ),
            (Dialect::MySql, Some(patience)) => (
                format!(
                    "; SET wait_timeout = {}",
                    patience.as_secs().saturating_add(1).min(IDLE_SECONDS_MAX)
                ),
                "COMMIT; SET wait_timeout = DEFAULT",
            ),
            _ => (String::new(), "COMMIT"),
        }
    }

    /// Opens a session. MySQL's defaults are changed, since they may cut values without an error,
    /// and keep a poller in the view of its first query.
    async fn open(&mut self) -> sqlx::Result<Box<dyn Session>> {
        let mut session = self.driver.open().await?;
        if self.dialect == Dialect::MySql {
            let mut setup =
                "SET autocommit = 1, sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES')"
                    .to_owned();
            let lock_timeout = self.lock_timeout.or(self.patience);
            if let Some(seconds) = lock_timeout.map(|timeout| timeout.as_secs().max(1)) {
                setup += &format!(
                    ", lock_wait_timeout = {seconds}, innodb_lock_wait_timeout = {seconds}"
                );
            }
            session.run(setup).await?;
        } else if let (Dialect::Postgres, Some(timeout)) = (self.dialect, self.lock_timeout) {
            let setup = format!("SET lock_timeout = {}", timeout.as_millis());
            session.run(setup).await?;
        }
        Ok(session)
    }

    async fn take_session(&mut self) -> Result<Box<dyn Session>, Error> {
        Ok(match self.session.take() {
            Some(session) => session,
            None => {
                const FAILED: &str = "could not connect to the database";
                timeout(CONNECT_TIMEOUT, self.open())
                    .await
                    .retriable(FAILED)?
                    .map_err(|error| text(&error))
                    .retriable(FAILED)?
            }
        })
    }

    /// Runs a query whose rows need not fit into memory, and sends them in pages.
    pub(super) async fn stream(
        &mut self,
        sql: String,
        size: usize,
        pages: mpsc::Sender<Rows>,
    ) -> Result<(), Error> {
        let mut session = self.take_session().await?;
        let mut stream = session.stream(sql, size);
        while let Some(page) = timeout(REQUEST_TIMEOUT, stream.next())
            .await
            .retriable(SILENT)?
        {
            if pages
                .send(page.map_err(|error| Error::retriable(text(&error)))?)
                .await
                .is_err()
            {
                return Ok(());
            }
        }

        drop(stream);
        self.session = Some(session);
        Ok(())
    }

    /// Runs statements and returns their rows. After an error no transaction is open.
    pub(super) async fn query(&mut self, sql: String) -> Result<Rows, Error> {
        self.refusal = None;
        let mut session = self.take_session().await?;
        let outcome = timeout(self.request_timeout, session.run(sql)).await;
        self.finish(session, outcome.retriable(SILENT)?).await
    }

    /// Runs PostgreSQL's `COPY FROM STDIN` with this data. After an error no transaction is open.
    pub(super) async fn copy_in(&mut self, sql: String, data: String) -> Result<(), Error> {
        self.refusal = None;
        let mut session = self.take_session().await?;
        let outcome = timeout(self.request_timeout, session.copy_in(sql, data)).await;
        self.finish(session, outcome.retriable(SILENT)?).await
    }

    /// Keeps the session for the next statement, unless this one has left it in an unknown state.
    async fn finish<T>(
        &mut self,
        mut session: Box<dyn Session>,
        outcome: sqlx::Result<T>,
    ) -> Result<T, Error> {
        let refusal = outcome
            .as_ref()
            .err()
            .and_then(sqlx::Error::as_database_error);
        self.refusal = refusal.map(|error| {
            if is_upsert_guard(error.message()) {
                MYSQL_DUPLICATE_KEY.to_owned()
            } else {
                error.code().unwrap_or_default().into_owned()
            }
        });
        let outcome = outcome.map_err(|error| self.classify(&error));

        let is_usable = match &outcome {
            Ok(_) => true,
            Err(error) => error.is_data() && session.run("ROLLBACK".to_owned()).await.is_ok(),
        };
        self.session = is_usable.then_some(session);
        outcome
    }

    /// Gives the type of a MySQL text key a collation in which blanks at the end count.
    pub(super) async fn unpadded(&mut self, column_type: &str) -> Result<String, Error> {
        let Some(start) = column_type.strip_suffix(PADDED_COLLATION) else {
            return Ok(column_type.to_owned());
        };
        let rows = self.query(COLLATION_QUERY.to_owned()).await?.rows;
        let found = rows.iter().flatten().flatten().next();
        Ok(format!(
            "{start}{}",
            found.map_or(PADDED_COLLATION.into(), |name| String::from_utf8_lossy(
                name
            ))
        ))
    }

    /// Converts a driver's error. Only a refused value or a violated constraint is the fault of a
    /// record. Every other error is retriable, even a missing column.
    fn classify(&self, error: &sqlx::Error) -> Error {
        let code = error
            .as_database_error()
            .and_then(|error| error.code())
            .unwrap_or_default();
        let is_data = match self.dialect {
            // The low byte is the primary result code: SQLITE_TOOBIG, SQLITE_CONSTRAINT or SQLITE_MISMATCH.
            Dialect::Sqlite => code
                .parse::<u32>()
                .is_ok_and(|code| matches!(code & 0xff, 18..=20)),
            #[cfg(feature = "mysql")]
            Dialect::MySql
                if mysql_number(error)
                    .is_some_and(|number| MYSQL_DATA_ERRORS.contains(&number)) =>
            {
                true
            }
            // SQLSTATE: truncated, cardinality, data, integrity, too large, and RAISE in a trigger.
            _ => ["01", "21", "22", "23", "54000", "P0001"]
                .iter()
                .any(|class| code.starts_with(class)),
        };

        if is_data && is_upsert_guard(&text(error)) {
            return Error::data("another row has the same value in a unique key");
        }
        if is_data {
            Error::data(text(error))
        } else {
            Error::retriable(text(error))
        }
    }
}

/// The sink's upsert for MySQL overflows on purpose if it meets another row, and the error quotes that sum.
fn is_upsert_guard(message: &str) -> bool {
    message.contains(&format!("{OVERFLOW} + "))
}

#[cfg(feature = "mysql")]
fn mysql_number(error: &sqlx::Error) -> Option<u16> {
    Some(
        error
            .as_database_error()?
            .try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>()?
            .number(),
    )
}

fn text(error: &sqlx::Error) -> String {
    error
        .as_database_error()
        .map_or_else(|| error.to_string(), |error| error.message().to_owned())
}

fn url_with_login(config: &Config, url: &str) -> Result<String, Error> {
    let Some(mut parsed) = reqwest::Url::parse(url)
        .ok()
        .filter(|url| url.scheme() != "sqlite")
    else {
        return Ok(url.to_owned());
    };

    let no_host = |()| Error::config("connection.url must name a host");
    // The setters escape all but the percent sign.
    if let Some(user) = config.get::<Option<String>>("connection.user")? {
        parsed
            .set_username(&user.replace('%', "%25"))
            .map_err(no_host)?;
    }
    if let Some(password) = config.get::<Option<String>>("connection.password")? {
        parsed
            .set_password(Some(&password.replace('%', "%25")))
            .map_err(no_host)?;
    }
    Ok(parsed.into())
}

trait Driver: Send + Sync {
    fn open(&self) -> BoxFuture<'_, sqlx::Result<Box<dyn Session>>>;
}

trait Session: Send {
    fn run(&mut self, sql: String) -> BoxFuture<'_, sqlx::Result<Rows>>;
    fn stream(&mut self, sql: String, size: usize) -> BoxStream<'_, sqlx::Result<Rows>>;

    fn copy_in(&mut self, _sql: String, _data: String) -> BoxFuture<'_, sqlx::Result<()>> {
        Box::pin(async { Err(sqlx::Error::Protocol("only PostgreSQL has COPY".to_owned())) })
    }
}

/// The driver yields about 800 times while it hashes a password. Among busy tasks, that takes longer than a login may.
async fn on_own_thread<T: Send + 'static>(
    login: impl Future<Output = sqlx::Result<T>> + Send + 'static,
) -> sqlx::Result<T> {
    let (mut answer, answered) = tokio::sync::oneshot::channel();
    let runtime = tokio::runtime::Handle::current();
    tokio::task::spawn_blocking(move || {
        runtime.block_on(async {
            tokio::select! {
                outcome = login => drop(answer.send(outcome)),
                () = answer.closed() => {}
            }
        });
    });
    answered.await.unwrap_or(Err(sqlx::Error::WorkerCrashed))
}

macro_rules! driver {
    ($options:ty, $connection:ty, $cell:expr $(, $method:item)?) => {
        impl Driver for $options {
            fn open(&self) -> BoxFuture<'_, sqlx::Result<Box<dyn Session>>> {
                // Statements hold the users' data.
                let quiet = self.clone().disable_statement_logging();
                Box::pin(on_own_thread(async move {
                    Ok(Box::new(quiet.connect().await?) as Box<dyn Session>)
                }))
            }
        }

        impl Session for $connection {
            $($method)?

            fn run(&mut self, sql: String) -> BoxFuture<'_, sqlx::Result<Rows>> {
                let rows = self.fetch_all(sqlx::raw_sql(AssertSqlSafe(sql)));
                Box::pin(async move { collect(&rows.await?, $cell) })
            }

            fn stream(&mut self, sql: String, size: usize) -> BoxStream<'_, sqlx::Result<Rows>> {
                let pages = self
                    .fetch(sqlx::raw_sql(AssertSqlSafe(sql)))
                    .try_chunks(size);
                pages
                    .map(|rows| collect(&rows.map_err(|error| error.1)?, $cell))
                    .boxed()
            }
        }
    };
}

#[cfg(feature = "postgres")]
driver!(
    sqlx::postgres::PgConnectOptions,
    sqlx::PgConnection,
    |row, index| {
        Ok(row
            .try_get_unchecked::<Option<String>, _>(index)?
            .map(String::into_bytes))
    },
    fn copy_in(&mut self, sql: String, data: String) -> BoxFuture<'_, sqlx::Result<()>> {
        Box::pin(async move {
            let mut copy = self.copy_in_raw(&sql).await?;
            copy.send(data.into_bytes()).await?;
            copy.finish().await.map(drop)
        })
    }
);

#[cfg(feature = "mysql")]
driver!(
    sqlx::mysql::MySqlConnectOptions,
    sqlx::MySqlConnection,
    |row, index| row.try_get_unchecked(index)
);

// SQLite's own text for a float drops digits.
#[cfg(feature = "sqlite")]
driver!(
    sqlx::sqlite::SqliteConnectOptions,
    sqlx::SqliteConnection,
    |row, index| {
        let float = row.try_get::<Option<f64>, _>(index);
        float
            .map(|float| float.map(|float| float.to_string().into_bytes()))
            .or_else(|_| row.try_get_unchecked(index))
    }
);

/// Converts a driver's rows. `cell` reads one value as the bytes that the database prints, or `None` for a null.
fn collect<R: Row>(
    rows: &[R],
    cell: fn(&R, usize) -> sqlx::Result<Option<Vec<u8>>>,
) -> sqlx::Result<Rows>
where
    str: sqlx::Type<R::Database>,
{
    let columns = rows.first().map(Row::columns).unwrap_or_default();
    // MySQL's driver calls text with a binary collation a BLOB, and MariaDB's JSON is such text.
    let type_name = |info| {
        if <str as sqlx::Type<R::Database>>::compatible(info) {
            "TEXT"
        } else {
            info.name()
        }
    };

    Ok(Rows {
        columns: columns
            .iter()
            .map(|column| {
                (
                    column.name().to_owned(),
                    type_name(column.type_info()).to_owned(),
                )
            })
            .collect(),
        rows: rows
            .iter()
            .map(|row| (0..row.len()).map(|index| cell(row, index)).collect())
            .collect::<Result<_, _>>()?,
    })
}
