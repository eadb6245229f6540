//! The catalog of a table, and the lines that query it from DuckDB, pyiceberg and Spark.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use klamm_connect::config::Settings;
use klamm_iceberg::unstable::DEFAULT_TABLE;
use klamm_iceberg::{FOLDER_PROPERTY, table_name};
use serde_json::Value;

use crate::commands::dev::catalog_file;
use crate::terminal::failure::{Context, Failure};

const DEV_URL: &str = "http://127.0.0.1:8181";

#[derive(Args, Debug)]
pub(super) struct Catalog {
    /// An Iceberg REST catalog [default: that of klamm dev, http://127.0.0.1:8181]
    #[arg(
        long,
        value_name = "URL",
        env = "KLAMM_CATALOG",
        hide_env_values = true
    )]
    #[allow(rustdoc::bare_urls, reason = "a help text")]
    catalog: Option<String>,
}

/// Returns the URL or the folder by which a connector reaches a catalog; without `url`, the one that `klamm table` uses.
pub(crate) async fn locate_catalog(url: Option<&str>) -> Result<String, Failure> {
    let catalog = Catalog {
        catalog: url
            .map(str::to_owned)
            .or(std::env::var("KLAMM_CATALOG").ok()),
    };
    let (_, place) = catalog.setting().await.map_err(|failure| match url {
        Some(_) => failure,
        None => Failure::new(format!(
            "the catalog of klamm dev is not at {DEV_URL}; start it, or name one as iceberg:URL"
        )),
    })?;
    Ok(place)
}

impl Catalog {
    fn url(&self) -> &str {
        self.catalog
            .as_deref()
            .unwrap_or(DEV_URL)
            .trim_end_matches('/')
    }

    fn is_named(&self) -> bool {
        self.catalog.is_some()
    }

    /// Returns the setting that leads a connector to the catalog. `None` if the settings have a
    /// catalog, and the command line names none.
    pub(super) async fn setting_beside(
        &self,
        settings: &Settings,
    ) -> Result<Option<(&'static str, String)>, Failure> {
        let has_catalog = settings.contains_key("iceberg.catalog.uri")
            || settings.contains_key("iceberg.catalog.warehouse");
        if has_catalog && !self.is_named() {
            Ok(None)
        } else {
            self.setting().await.map(Some)
        }
    }

    /// Returns the setting that leads a connector to the catalog. That of `klamm dev` is read-only, so the connector
    /// gets its folder.
    async fn setting(&self) -> Result<(&'static str, String), Failure> {
        let client = klamm_http::client_builder_for(self.url())
            .timeout(Duration::from_secs(5))
            .build();
        let request = client
            .context(|| "cannot make an HTTP client".to_owned())?
            .get(format!("{}/v1/config", self.url()));
        let answer = async { request.send().await.ok()?.bytes().await.ok() }.await;
        let config: Value = answer
            .as_ref()
            .and_then(|body| serde_json::from_slice(body).ok())
            .unwrap_or_default();

        match config["defaults"][FOLDER_PROPERTY].as_str() {
            Some(folder) => Ok(("iceberg.catalog.warehouse", folder.to_owned())),
            // Only the workers have to reach a catalog that the user names.
            None if self.is_named() => Ok(("iceberg.catalog.uri", self.url().to_owned())),
            None => Err(Failure::new(format!(
                "the catalog of klamm dev is not at {DEV_URL}; start it, or name one with --catalog"
            ))),
        }
    }

    /// Returns the address of the catalog that serves a table in a folder. `None` if that is unknown.
    fn of_folder(&self, folder: Option<&str>) -> Option<String> {
        if self.is_named() {
            Some(self.url().to_owned())
        } else {
            catalog_file::read(Path::new(folder?))
        }
    }

    pub(super) fn queries(&self, topic: &str, settings: &Value) -> String {
        let table = table_name(settings["table"].as_str().unwrap_or(DEFAULT_TABLE), topic);
        let uri = settings["iceberg.catalog.uri"].as_str();
        let warehouse = settings["iceberg.catalog.warehouse"].as_str();
        let (url, note) = match (uri, self.of_folder(warehouse)) {
            (Some(uri), _) => (
                uri.to_owned(),
                "Add your login to the catalog, if it asks for one.\n",
            ),
            (None, Some(url)) => (url, ""),
            (None, None) => (
                DEV_URL.to_owned(),
                "These statements assume the default catalog of klamm dev; name another with --catalog.\n",
            ),
        };

        // Only a REST catalog is asked for a warehouse by name. That of `klamm dev` has just one.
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
