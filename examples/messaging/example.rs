//! Three workers share a queue of mails. A mail that fails is delivered again; a hopeless one is rejected.

use std::time::Duration;

use futures_util::future::try_join_all;
use klamm_client::{
    Acknowledgement, AlterConfig, ConfigChange, ConfigResource, ProducerRecord, ShareConsumer,
};
use klamm_examples::{Demo, Result, text};
use tokio::sync::watch;

const MAILS: [&str; 8] = [
    "sales@a.test",
    "info@busy.test",
    "help@b.test",
    "no-address",
    "jobs@c.test",
    "news@d.test",
    "shop@e.test",
    "team@f.test",
];

pub(crate) async fn run(demo: &Demo) -> Result {
    let topic = demo.topic("mails", 1, &[]).await?;
    let from_oldest = AlterConfig {
        name: "share.auto.offset.reset".into(),
        change: ConfigChange::Set("earliest".into()),
    };
    let group = ConfigResource::group(demo.name("mailers"));
    demo.admin
        .alter_configs(&[(group, vec![from_oldest])], false)
        .await?
        .remove(0)
        .1?;

    let finished = watch::Sender::new(0);
    let workers = try_join_all((1..=3).map(|worker| work(demo, &topic, worker, &finished)));
    tokio::try_join!(enqueue(demo, &topic), workers)?;
    println!("\n{} mails are finished", *finished.borrow());
    Ok(())
}

async fn enqueue(demo: &Demo, topic: &str) -> Result {
    let producer = demo.producer(&[])?;
    for address in MAILS {
        tokio::time::sleep(Duration::from_millis(150)).await;
        producer
            .send(ProducerRecord::new(topic).value(address))
            .await?
            .await?;
    }
    Ok(())
}

async fn work(demo: &Demo, topic: &str, worker: u32, finished: &watch::Sender<usize>) -> Result {
    let mut consumer = ShareConsumer::new(demo.consumer_config("mailers")?)?;
    consumer.subscribe([topic]);
    let mut progress = finished.subscribe();
    loop {
        let mails = tokio::select! {
            mails = consumer.next() => mails?,
            _ = progress.wait_for(|count| *count >= MAILS.len()) => break,
        };
        for mail in mails.iter() {
            let mail = mail?;
            let (address, attempt) = (text(mail.value), mails.delivery_count(mail.offset));
            let (outcome, remark) = send_mail(&address, attempt).await;
            println!("worker {worker}  {address:<15} attempt {attempt}: {remark}");
            consumer.acknowledge(mail.offset, outcome);
            finished
                .send_modify(|count| *count += usize::from(outcome != Acknowledgement::Release));
        }
        consumer.commit().await?;
    }
    Ok(consumer.close().await?)
}

/// Stands in for a mail server.
async fn send_mail(address: &str, attempt: i16) -> (Acknowledgement, &'static str) {
    tokio::time::sleep(Duration::from_millis(200)).await;
    match address.split_once('@') {
        None => (Acknowledgement::Reject, "rejected for good"),
        Some((_, "busy.test")) if attempt < 3 => {
            (Acknowledgement::Release, "busy, back into the queue")
        }
        Some(_) => (Acknowledgement::Accept, "sent"),
    }
}
