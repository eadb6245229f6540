//! `klamm cert check`: whether certificates would be accepted, and why not, without a connection.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use klamm_net::SecuritySettings;
use klamm_net::tls::{Chain, Judge};
use klamm_security::ssl_principal::PrincipalRules;
use klamm_text::properties;
use klamm_text::providers::Providers;
use serde_json::json;

use crate::commands::user::read_password;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;

const EXAMPLES: &str = "\
Examples:
  # which clients the listener EXTERNAL would accept, and their principals
  klamm cert check clients/*.pem --config server.properties --listener EXTERNAL
  # the node's own key store, as its clients would see it
  klamm cert check --config server.properties --host broker1.example.com
  klamm cert check alice.p12 --password-file secret --trust ca.pem

The exit code is 1 if any certificate would be rejected.";

/// Check whether certificates would be accepted, and explain any rejection
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Check {
    /// A certificate followed by its chain, or a key store [default: the key store in --config]
    #[arg(value_name = "FILE", required_unless_present = "config")]
    files: Vec<String>,

    /// A node's or client's properties file, for its key store, trust store, revocation lists and mapping rules
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Prefer this listener's settings in --config
    #[arg(long, value_name = "NAME", requires = "config")]
    listener: Option<String>,

    /// The trust store [default: the one in --config, or the system's root certificates]
    #[arg(long, value_name = "FILE")]
    trust: Option<String>,

    /// A file of certificate revocation lists (CRLs)
    #[arg(long, value_name = "FILE")]
    crl: Option<String>,

    /// A file with the key stores' password as its only line; - for standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,

    /// Validate the certificates as server certificates instead of client certificates
    #[arg(long)]
    server: bool,

    /// Validate the certificates as server certificates for this host name or address
    #[arg(long, value_name = "NAME")]
    host: Option<String>,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Where a chain comes from, and the chain or the reason why it cannot be read.
type NamedChain<'a> = (&'a str, Result<Chain, String>);

impl Check {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let settings = self.settings()?;
        // The judge checks chains against the trust store and the revocation lists of these settings.
        let judge = Judge::new(&settings).context(|| "cannot check any certificates".to_owned())?;
        let rules = PrincipalRules::parse(
            settings
                .get("ssl.principal.mapping.rules")
                .unwrap_or("DEFAULT"),
        );
        let rules = rules.context(|| "ssl.principal.mapping.rules".to_owned())?;
        let chains = self.chains(&settings)?;

        let mut output = Output::stdout();
        let mut documents = Vec::new();
        let mut refused = 0;
        for (name, chain) in &chains {
            let verdict = chain
                .as_ref()
                .map_err(String::clone)
                .and_then(|chain| self.judge(&judge, &rules, chain));
            refused += usize::from(verdict.is_err());
            if self.json {
                let (Ok(sentence) | Err(sentence)) = &verdict;
                documents.push(
                    json!({ "file": name, "accepted": verdict.is_ok(), "verdict": sentence }),
                );
                continue;
            }
            let verdict = verdict.unwrap_or_else(|reason| format!("refused: {reason}"));
            output.line(printable(&format!("{name}: {verdict}")))?;
        }
        if self.json {
            output.json(&documents.into())?;
        }
        output.flush()?;

        match refused {
            0 => Ok(()),
            _ => Err(Failure::new(format!(
                "{refused} of {} would be refused",
                chains.len()
            ))),
        }
    }

    fn judge(
        &self,
        judge: &Judge,
        rules: &PrincipalRules,
        chain: &Chain,
    ) -> Result<String, String> {
        if self.server || self.host.is_some() {
            let names = judge.server(chain, self.host.as_deref())?;
            return Ok(format!("accepted as the server {}", names.subject));
        }
        let user = rules
            .apply(&judge.client(chain)?.subject)
            .map_err(|error| error.to_string())?;
        Ok(format!("accepted as User:{user}"))
    }

    fn chains(&self, settings: &SecuritySettings) -> Result<Vec<NamedChain<'_>>, Failure> {
        if self.files.is_empty() {
            let chain = Chain::of_key_store(settings)
                .map_err(|error| error.to_string())
                .transpose();
            let chain = chain.ok_or_else(|| {
                Failure::usage("--config specifies no key store; specify a FILE or --listener")
            })?;
            return Ok(vec![("the key store", chain)]);
        }

        let password = self
            .password_file
            .as_deref()
            .map(read_password)
            .transpose()?;
        Ok(self
            .files
            .iter()
            .map(|file| (file.as_str(), Chain::read(file, password.as_deref())))
            .collect())
    }

    fn settings(&self) -> Result<SecuritySettings, Failure> {
        let mut settings = match &self.config {
            Some(path) => read_settings(path, self.listener.as_deref())?,
            None => SecuritySettings::default(),
        };

        if let Some(trust) = &self.trust {
            settings.set("ssl.truststore.location", trust);
            settings.set("ssl.truststore.certificates", "");
        }
        if let Some(crl) = &self.crl {
            settings.set("ssl.crl.location", crl);
        }
        Ok(settings)
    }
}

/// Reads only the settings of TLS, so that the file of a node that cannot start here is of use too.
fn read_settings(path: &Path, listener: Option<&str>) -> Result<SecuritySettings, Failure> {
    let shown = || path.display().to_string();
    let file = properties::parse(&std::fs::read(path).context(shown)?).context(shown)?;
    let file: BTreeMap<String, String> = file
        .into_iter()
        .map(|property| (property.key, property.value))
        .collect();
    // The file's `config.providers` resolve variables such as `${file:..}`. A value without any resolves to `None`.
    let providers = Providers::new(|name| file.get(name).map(String::as_str));

    let is_known = |name: &str| {
        let mut declared = ["listeners", "advertised.listeners"]
            .into_iter()
            .filter_map(|setting| file.get(setting));
        declared.any(|list| {
            list.split(',').any(|entry| {
                entry
                    .trim()
                    .split(':')
                    .next()
                    .is_some_and(|own| own.eq_ignore_ascii_case(name))
            })
        })
    };
    if let Some(name) = listener.filter(|name| !is_known(name)) {
        return Err(Failure::usage(format!(
            "{} has no listener {name}",
            shown()
        )));
    }

    let own = listener.map(|name| format!("listener.name.{}.", name.to_lowercase()));
    let mut settings = SecuritySettings::default();
    // The listener's own settings are read last, so that they override the general ones.
    for prefix in [Some(String::new()), own].into_iter().flatten() {
        for (name, value) in file
            .iter()
            .filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?, value)))
        {
            if name.starts_with("ssl.") || name.starts_with("klamm.ssl.") {
                let resolved = providers
                    .resolve(value)
                    .context(|| format!("{}: {name}", shown()))?;
                settings.set(name, resolved.as_deref().unwrap_or(value));
            }
        }
    }
    Ok(settings)
}
