//! A node's settings and first formatting, from the variables and mounted files of Kafka's container images.
//!
//! The images `apache/kafka`, `bitnami/kafka` and `confluentinc/cp-kafka` turn variables into a settings file,
//! format the data folder and start the node. This does the same in memory, so it needs neither a shell nor a
//! writable root. `klamm start --from-env` shares all of it but the images' folders and default listeners.

mod bitnami;
mod formatting;
mod plan;
mod variables;
mod volumes;

use std::os::unix::process::CommandExt;
use std::path::Path;

use klamm_broker::InitialController;
use klamm_config::load::{LoadedConfig, Options};
use klamm_security::InitialUser;

use self::plan::Plan;
use self::variables::Variables;
use self::volumes::Mounts;
use crate::error::{Context, Error};

/// The start of a node inside an image. Reading its settings writes nothing.
pub struct ImageStart {
    plan: Plan,
    mounts: Mounts,
}

impl ImageStart {
    /// Reads the variables of this process, and the images' files below `root`.
    ///
    /// If a JAAS file is mounted, the process first starts again with it.
    pub fn read(options: Options, root: &Path) -> Result<Self, Error> {
        let mounts = Mounts::of_process();
        let mut plan = Plan::new(Variables::of_process()?, options, root)?;
        plan.complete_for_image(&mounts)?;
        if let Some(file) = plan.jaas_file() {
            start_again_with_jaas(&file)?;
        }
        Ok(Self { plan, mounts })
    }

    /// Writes the settings to `/etc/kafka/kafka.properties`, as the step `configure` of Confluent's image does.
    pub fn configure(&self) -> Result<(), Error> {
        self.plan.write_settings_file()
    }

    /// Refuses the folders of another cluster, as the step `ensure` of Confluent's image does.
    pub fn ensure(&self) -> Result<(), Error> {
        // With Bitnami's variables another id is only a warning, which the start gives.
        if self.plan.is_bitnami {
            return Ok(());
        }
        formatting::check_stored_id(&self.plan, &self.plan.folders())
    }

    /// Takes the settings from the file of [`ImageStart::configure`], as the step `launch` of Confluent's image does.
    pub fn take_configured(&mut self) -> Result<(), Error> {
        self.plan.take_settings_file()
    }

    /// Checks the settings and the volumes, formats new folders, and returns the settings.
    ///
    /// `users` are added to those of the variables, and `controllers` replace theirs unless it is empty.
    pub fn prepare(
        self,
        users: Vec<InitialUser>,
        controllers: &[InitialController],
    ) -> Result<LoadedConfig, Error> {
        let Self { mut plan, mounts } = self;
        plan.users.extend(users);
        if !controllers.is_empty() {
            plan.initial_controllers = controllers.to_vec();
        }

        let loaded = plan.load()?;
        let folders = formatting::folders(&loaded.node);
        volumes::check_writable(&folders)?;
        for warning in volumes::warnings(&folders, &mounts, &plan.root) {
            tracing::warn!("{warning}");
        }

        formatting::format_if_new(&plan, &loaded.node)?;
        Ok(loaded)
    }
}

/// Returns the settings of `klamm start --from-env`, with the data folders formatted.
pub fn load_from_variables(options: Options) -> Result<LoadedConfig, Error> {
    let plan = Plan::new(Variables::of_process()?, options, Path::new("/"))?;
    let loaded = plan.load()?;
    formatting::format_if_new(&plan, &loaded.node)?;
    Ok(loaded)
}

/// Names the variables of Kafka's images that are set, for a command that does not read them.
pub fn warn_of_unread_variables(remedy: &str) {
    let names =
        variables::unread(std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()));
    if !names.is_empty() {
        tracing::warn!(
            "these variables are not read: {}; {remedy}",
            names.join(", ")
        );
    }
}

/// Logins find their JAAS file through `KAFKA_OPTS`, and a running program cannot safely set a variable.
fn start_again_with_jaas(file: &Path) -> Result<(), Error> {
    let failed = || format!("cannot restart with the JAAS file {}", file.display());
    let before = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let mut again = std::process::Command::new(std::env::current_exe().context(failed)?);
    let mut arguments = std::env::args_os();
    again
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments);
    again.env(
        "KAFKA_OPTS",
        format!("{before} -D{}={}", bitnami::JAAS_PROPERTY, file.display()),
    );
    Err::<(), _>(again.exec()).context(failed)
}
