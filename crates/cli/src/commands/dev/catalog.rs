//! The read-only Iceberg catalog of `klamm dev`, for the tables in the folder `warehouse` of its data.

use std::convert::Infallible;
use std::pin::Pin;

use tokio::net::TcpListener;

use super::Dev;
use crate::catalog_file;
use crate::terminal::failure::{Context, Failure};

const DEFAULT_PORT: u16 = 8181;

pub(super) type ServerFuture = Pin<Box<dyn Future<Output = Infallible> + Send>>;

impl Dev {
    /// Returns the catalog's address and its server. `None` in a build without tables.
    pub(super) async fn start_catalog(&self) -> Result<Option<(String, ServerFuture)>, Failure> {
        let what = || "the Iceberg catalog (--catalog-port)".to_owned();
        // Most users need no catalog, so startup does not fail if its default port is taken.
        let wanted = self
            .catalog_port
            .unwrap_or(if self.port == 9092 { DEFAULT_PORT } else { 0 });
        let socket = match TcpListener::bind(self.bound(wanted)).await {
            Err(_) if self.catalog_port.is_none() => TcpListener::bind(self.bound(0)).await,
            bound => bound,
        };
        let socket = socket.context(what)?;

        let address = self.advertised(socket.local_addr().context(what)?.port());
        let folder = self.data.canonicalize().context(what)?.join("warehouse");
        catalog_file::write(&folder, &format!("http://{address}")).context(what)?;

        let hosts = Vec::from_iter(self.advertise.clone());
        #[cfg(feature = "iceberg")]
        return Ok(Some((
            address,
            klamm_iceberg::serve_folder(socket, folder, &hosts),
        )));
        #[cfg(not(feature = "iceberg"))]
        {
            drop((address, folder, hosts));
            Ok(None)
        }
    }
}
