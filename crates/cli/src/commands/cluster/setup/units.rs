//! systemd units. All of them have the sandbox of the packages' unit, which is their template.

use std::fmt::Write;

use super::plan::Service;

const TEMPLATE: &str = include_str!("klamm.service");

pub(super) struct Unit<'u> {
    /// `None` for the node.
    pub(super) service: Option<Service>,
    pub(super) command: String,
    /// The directories that it writes to. It does not start unless their volumes are mounted.
    pub(super) data_directories: &'u [String],
}

/// Returns the name of a unit without its suffix, which is also that of its system user.
pub(super) fn name_of(service: Option<Service>) -> String {
    match service {
        Some(service) => format!("klamm-{}", service.name()),
        None => "klamm".to_owned(),
    }
}

impl Unit<'_> {
    pub(super) fn text(&self) -> String {
        let mut text =
            "# klamm cluster install replaces this file. Make your changes with systemctl edit.\n"
                .to_owned();
        for line in TEMPLATE.lines().filter(|line| !line.starts_with('#')) {
            let (key, _) = line.split_once('=').unwrap_or_default();
            match self.value_of(key) {
                None => _ = writeln!(text, "{line}"),
                Some(value) if value.is_empty() => {}
                Some(value) => _ = writeln!(text, "{key}={value}"),
            }
            if key == "StateDirectory" && !self.data_directories.is_empty() {
                _ = writeln!(text, "ReadWritePaths={}", self.data_directories.join(" "));
            }
        }
        text
    }

    /// Returns the value that replaces the template's. An empty one removes the setting.
    fn value_of(&self, key: &str) -> Option<String> {
        let name = name_of(self.service);
        Some(match (key, self.service) {
            ("ExecStart", _) => self.command.clone(),
            ("RequiresMountsFor", _) => self.data_directories.join(" "),
            (_, None) => return None,

            ("Description", Some(service)) => format!("Klamm {}", service.name()),
            ("User" | "Group" | "StateDirectory", _) => name,
            ("WorkingDirectory", _) => format!("/var/lib/{name}"),
            ("EnvironmentFile", Some(service)) => {
                format!("-/etc/klamm/{}/environment", service.name())
            }
            // Only a node notifies systemd, and reloads on a signal.
            ("Type", _) => "exec".to_owned(),
            ("ExecReload" | "WatchdogSec" | "WatchdogSignal" | "TimeoutStartSec", _) => {
                String::new()
            }
            // A service fails until the cluster is up and has its ACLs. This pace stays below systemd's start limit.
            ("RestartSec", _) => "5".to_owned(),
            _ => return None,
        })
    }
}
