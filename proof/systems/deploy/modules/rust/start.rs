//! Starts the image with Rust's Kafka module, prints its address, and stops it when the input ends.

use testcontainers_modules::kafka::apache;
use testcontainers_modules::testcontainers::ImageExt;
use testcontainers_modules::testcontainers::runners::SyncRunner;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let tag = std::env::args().nth(1).ok_or("name the image's tag")?;
    let kafka = apache::Kafka::default()
        .with_name("localhost/klamm")
        .with_tag(tag)
        .start()?;
    println!(
        "127.0.0.1:{}",
        kafka.get_host_port_ipv4(apache::KAFKA_PORT)?
    );
    std::io::read_to_string(std::io::stdin())?;
    Ok(())
}
