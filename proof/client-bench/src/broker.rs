//! The broker of a run: a process of its own, so that its CPU is not counted.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_client::{Admin, AdminConfig, NewTopic};

use crate::load::{PARTITIONS, Result, Target};

pub struct Broker {
    process: Child,
    data: PathBuf,
    servers: String,
    created_topics: AtomicUsize,
}

impl Broker {
    /// Starts `klamm` on a free port of the loopback address, and waits until it is ready.
    pub fn start(binary: &str) -> Result<Self> {
        let data = std::env::temp_dir().join(format!("klamm-client-bench-{}", std::process::id()));
        let mut command = Command::new(binary);
        command.args([
            "start",
            "--listen",
            "127.0.0.1:0",
            "--set",
            "log.segment.delete.delay.ms=0",
        ]);
        let mut process = command
            .arg("--data")
            .arg(&data)
            .stderr(Stdio::piped())
            .spawn()?;
        let mut log = BufReader::new(process.stderr.take().ok_or("no pipe")?)
            .lines()
            .map_while(|line| line.ok());
        let mut broker = Self {
            process,
            data,
            servers: String::new(),
            created_topics: AtomicUsize::new(0),
        };
        let address_in = |line: String| {
            let (_, listeners) = line.split_once("ready on PLAINTEXT://")?;
            listeners.split(',').next().map(str::to_owned)
        };
        broker.servers = log
            .find_map(address_in)
            .ok_or("the broker ended before it was ready")?;
        std::thread::spawn(move || log.for_each(|line| eprintln!("{line}")));
        Ok(broker)
    }

    pub async fn create_topic(&self) -> Result<Target> {
        self.create_topic_with(PARTITIONS).await
    }

    pub async fn create_topic_with(&self, partitions: i32) -> Result<Target> {
        let name = format!(
            "load-{}",
            self.created_topics.fetch_add(1, Ordering::Relaxed)
        );
        let topic = NewTopic {
            partitions: Some(partitions),
            ..NewTopic::new(name.clone())
        };
        self.admin()?
            .create_topics(&[topic], false)
            .await?
            .remove(0)
            .1?;
        Ok(Target {
            servers: self.servers.clone(),
            topic: name,
        })
    }

    pub async fn delete_topics(&self, targets: &[Target]) -> Result {
        self.admin()?
            .delete_topics(targets.iter().map(|target| target.topic.as_str()))
            .await?;
        Ok(())
    }

    fn admin(&self) -> Result<Admin> {
        Ok(Admin::new(AdminConfig::new(&self.servers)?))
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_dir_all(&self.data);
    }
}
