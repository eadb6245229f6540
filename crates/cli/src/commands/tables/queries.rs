//! The catalog of a table, and the lines that query it from DuckDB, pyiceberg and Spark.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use klamm_connect::config::Settings;
use klamm_iceberg::unstable::DEFAULT_TABLE;
use klamm_iceberg::{FOLDER_PROPERTY, table_name};
use serde_json::Value;

use crate::catalog_file;
use crate::commands::connect::Api;
use crate::connection::choice;
use crate::connection::service::Service;
use crate::terminal::failure::{Context, Failure};

const DEV_URL: &str = Service::Catalog.default_url();

#[derive(Args, Debug)]
pub(super) struct Catalog {
    /// An Iceberg REST catalog [env: KLAMM_CATALOG] [default: the profile's, or that of klamm dev,
    /// http://127.0.0.1:8181]
    #[arg(long, value_name = "URL")]
    #[allow(rustdoc::bare_urls, reason = "a help text")]
    catalog: Option<String>,
}

/// Returns the URL or the folder by which a connector reaches a catalog; without `url`, the one that `klamm table` uses.
pub(crate) async fn locate_catalog(url: Option<&str>) -> Result<String, Failure> {
    let catalog = Catalog {
        catalog: url.map(str::to_owned),
    };
    let (_, place) = catalog.setting("iceberg:URL").await?;
    Ok(place)
}

impl Catalog {
    /// Returns the catalog of the flag, a file, the profile or the variable.
    fn named(&self) -> Result<Option<String>, Failure> {
        let address = Service::Catalog.named(self.catalog.as_deref(), &choice::chosen())?;
        Ok(address.map(|address| address.url.trim_end_matches('/').to_owned()))
    }

    /// Whether the user has named a catalog that overrides a table's own. A profile's does not.
    fn overrides(&self) -> bool {
        self.catalog.is_some() || Service::Catalog.of_variable(&choice::chosen()).is_some()
    }

    /// Returns the setting that leads a connector to the catalog. `None` if the settings have a
    /// catalog, and the command line names none.
    pub(super) async fn setting_beside(
        &self,
        settings: &Settings,
        worker: &Api,
    ) -> Result<Option<(&'static str, String)>, Failure> {
        let has_catalog = settings.contains_key("iceberg.catalog.uri")
            || settings.contains_key("iceberg.catalog.warehouse");
        if has_catalog && !self.overrides() {
            return Ok(None);
        }
        if self.named()?.is_none() && !worker.is_local()? {
            return Err(Failure::usage(
                "the Iceberg catalog of klamm dev is a directory on this machine, but the Connect worker runs on \
                 another; specify a catalog with --catalog",
            ));
        }
        self.setting("--catalog").await.map(Some)
    }

    /// Returns the setting that leads a connector to the catalog. That of `klamm dev` is read-only, so the connector
    /// gets its folder. `option` is how the user can name another.
    async fn setting(&self, option: &str) -> Result<(&'static str, String), Failure> {
        let named = self.named()?;
        let url = match &named {
            Some(url) => url,
            None => Service::Catalog.own_default(option, &choice::chosen())?,
        };

        let client = klamm_http::client_builder()
            .timeout(Duration::from_secs(5))
            .build();
        let request = client
            .context(|| "cannot create an HTTP client".to_owned())?
            .get(format!("{url}/v1/config"));
        let answer = async { request.send().await.ok()?.bytes().await.ok() }.await;
        let config: Value = answer
            .as_ref()
            .and_then(|body| serde_json::from_slice(body).ok())
            .unwrap_or_default();

        match config["defaults"][FOLDER_PROPERTY].as_str() {
            Some(folder) => Ok(("iceberg.catalog.warehouse", folder.to_owned())),
            // Only the workers have to reach a catalog that the user names.
            None if named.is_some() => Ok(("iceberg.catalog.uri", url.to_owned())),
            None => Err(Failure::new(format!(
                "the Iceberg catalog of klamm dev is not running at {DEV_URL}; start klamm dev, or specify a \
                 catalog with {option}"
            ))),
        }
    }

    /// Returns the address of the catalog that serves a table in a folder. `None` if that is unknown.
    fn of_folder(&self, folder: Option<&str>) -> Option<String> {
        let named = self.named().ok().flatten();
        named.or_else(|| catalog_file::read(Path::new(folder?)))
    }

    /// Returns statements that query the table of a connector with these settings. Without a catalog's URI, the
    /// warehouse is a folder, which `klamm dev` serves as a catalog.
    pub(super) fn queries(&self, topic: &str, settings: &Value) -> String {
        let table = table_name(settings["table"].as_str().unwrap_or(DEFAULT_TABLE), topic);
        let uri = settings["iceberg.catalog.uri"].as_str();
        let warehouse = settings["iceberg.catalog.warehouse"].as_str();
        let (url, note) = match (uri, self.of_folder(warehouse)) {
            (Some(uri), _) => (
                uri.to_owned(),
                "Add your credentials if the catalog requires authentication.\n",
            ),
            (None, Some(url)) => (url, ""),
            (None, None) => (
                DEV_URL.to_owned(),
                "These statements assume the default catalog of klamm dev; specify another with --catalog.\n",
            ),
        };

        // Only a REST catalog is asked for a warehouse by name. That of `klamm dev` has just one.
        // `with` puts the name in the place of `%`, and returns nothing if no name is needed.
        let with = |form: &str| {
            uri.and(warehouse)
                .map(|name| form.replace('%', name))
                .unwrap_or_default()
        };

        format!(
            "{note}DuckDB:\n  \
             ATTACH '{}' AS lake (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none');\n  \
             SELECT * FROM lake.{table};\n\
             pyiceberg:\n  \
             from pyiceberg.catalog import load_catalog\n  \
             load_catalog('lake', uri='{url}'{}).load_table('{table}').scan().to_arrow()\n\
             Spark, with iceberg-spark-runtime:\n  \
             spark-sql --conf spark.sql.catalog.lake=org.apache.iceberg.spark.SparkCatalog \\\n    \
             --conf spark.sql.catalog.lake.type=rest --conf spark.sql.catalog.lake.uri={url}{} \\\n    \
             -e 'SELECT * FROM lake.{table}'",
            with("%"),
            with(", warehouse='%'"),
            with(" --conf spark.sql.catalog.lake.warehouse=%"),
        )
    }
}
