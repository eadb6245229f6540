//! `klamm cert dev`: an authority, a certificate for the nodes, certificates for clients, and the settings
//! that name them.

use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use klamm_text::encoding;

use super::authority::{self, AUTHORITY_DAYS, Authority};
use crate::connection::escaped;
use crate::files::{self, OWNER_ONLY, READABLE};
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;

const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const AUTHORITY_NAME: &str = "Klamm development authority";

const EXAMPLES: &str = "\
Examples:
  # ca.pem, node.pem and alice.pem, with node.properties, client.properties and alice.properties
  klamm cert dev certs --client alice
  # issue another client certificate from the same CA
  klamm cert dev certs --client bob
  # renew the node certificate; running nodes reload it
  klamm cert dev certs --host broker1.test --renew";

/// Create a development CA, and certificates for nodes and clients
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Dev {
    /// The output directory; existing files are kept
    #[arg(value_name = "DIR", default_value = "klamm-certs")]
    folder: PathBuf,

    /// A host name or address that clients use to reach the nodes, in addition to localhost
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host)]
    host: Vec<String>,

    /// A client to issue a certificate for; its principal is User:CN=NAME
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = client_name)]
    client: Vec<String>,

    /// The validity period in days; 0 creates expired certificates
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(..=i64::from(AUTHORITY_DAYS)))]
    days: u32,

    /// Replace the certificates of the nodes and of the named clients
    #[arg(long)]
    renew: bool,
}

impl Dev {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let path = fs::create_dir_all(&self.folder).and_then(|()| self.folder.canonicalize());
        let path = path.context(|| format!("cannot create {}", self.folder.display()))?;
        let mut folder = Folder {
            path,
            report: Vec::new(),
        };

        let authority = folder.authority()?;
        let trust = folder.store_settings("truststore", "ca.pem");
        let of_clients = format!("security.protocol=SSL\n{trust}");
        folder.add("client.properties", OWNER_ONLY, &of_clients)?;

        // Each certificate has a name, its hosts, and the first lines of its properties file. Clients get no hosts,
        // so their certificates cannot be a server's.
        let hosts = [&LOCAL_HOSTS.map(String::from)[..], &self.host].concat();
        let clients = self
            .client
            .iter()
            .map(|name| (name.as_str(), &[][..], &of_clients));
        for (name, hosts, settings) in [("node", &hosts[..], &trust)].into_iter().chain(clients) {
            let file = format!("{name}.pem");
            if self.renew || !folder.has(&file) {
                let pem = authority
                    .issue(name, hosts, self.days)
                    .context(|| format!("cannot create {file}"))?;
                folder.replace(&file, OWNER_ONLY, &pem)?;
            } else {
                folder.report.push(format!(
                    "kept {}; --renew replaces it",
                    folder.path.join(&file).display()
                ));
            }

            let settings = settings.clone() + &folder.store_settings("keystore", &file);
            folder.add(&format!("{name}.properties"), OWNER_ONLY, &settings)?;
        }

        let mut output = Output::stdout();
        output.line(folder.report.join("\n"))?;
        output.flush()
    }
}

struct Folder {
    path: PathBuf,
    report: Vec<String>,
}

impl Folder {
    /// Reads the folder's authority, or creates one.
    fn authority(&mut self) -> Result<Authority, Failure> {
        let key_file = self.path.join("ca.key");
        let what = || format!("cannot use the CA key {}", key_file.display());
        if !self.has("ca.pem") {
            self.add("ca.key", OWNER_ONLY, &authority::new_key().context(what)?)?;
        }
        let key = encoding::read_file(&key_file).context(what)?;
        let authority = Authority::new(AUTHORITY_NAME, &key).context(what)?;
        self.add("ca.pem", READABLE, &authority.certificate().context(what)?)?;
        Ok(authority)
    }

    fn store_settings(&self, store: &str, file: &str) -> String {
        format!(
            "ssl.{store}.type=PEM\nssl.{store}.location={}\n",
            escaped(&self.path.join(file).to_string_lossy(), "")
        )
    }

    fn has(&self, file: &str) -> bool {
        self.path.join(file).exists()
    }

    /// Writes a file, unless it exists.
    fn add(&mut self, file: &str, mode: u32, text: &str) -> Result<(), Failure> {
        if self.has(file) {
            Ok(())
        } else {
            self.replace(file, mode, text)
        }
    }

    fn replace(&mut self, file: &str, mode: u32, text: &str) -> Result<(), Failure> {
        let path = self.path.join(file);
        files::write(&path, mode, text)?;
        self.report.push(format!("wrote {}", path.display()));
        Ok(())
    }
}

fn is_word(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
}

fn host(text: &str) -> Result<String, &'static str> {
    let is_host =
        is_word(text.strip_prefix("*.").unwrap_or(text)) || text.parse::<IpAddr>().is_ok();
    if is_host {
        Ok(text.to_owned())
    } else {
        Err("expected a host name or an address, without a port")
    }
}

fn client_name(text: &str) -> Result<String, &'static str> {
    match text {
        "ca" | "node" | "client" => {
            Err("this name conflicts with other files in the directory; choose another")
        }
        _ if is_word(text) && text.len() <= 64 => Ok(text.to_owned()),
        _ => Err("expected up to 64 letters, digits, '.', '_' and '-'"),
    }
}
