//! The steps of a copy: the plan, its check, and its execution.

use klamm_client::{
    AutoOffsetReset, Compression, Consumer, ConsumerConfig, IsolationLevel, ProducerConfig,
};
use klamm_reader::{Partitioner, Placement, Ranges};

use crate::admission::Admission;
use crate::error::Context;
use crate::identity::{self, Identity};
use crate::pass::{Order, Pass};
use crate::route::Route;
use crate::sample::Sample;
use crate::schemas::Schemas;
use crate::target::Target;
use crate::time_range::late_record;
use crate::transfer::{Transfer, place};
use crate::{Counts, Error, Options, RecordFilter, Risk, Side};

/// All that is known before the first change.
pub struct Plan<'a, F> {
    source: &'a Side,
    /// The name of the topic to write, with the clients of its cluster.
    destination: &'a Side,
    options: &'a Options,
    /// Receives each thing that the user should know, and that stops nothing.
    notify: fn(&str),
    consumer: Consumer,
    ranges: Ranges,
    filter: Option<&'a mut F>,
    sample: Sample,
    /// The partitions and settings that the destination's topic has, or is created with.
    target: Target,
    schemas: Schemas,
    /// How the source is read. `None` until the plan is checked.
    order: Option<Order>,
    /// The counts of a rehearsal, if there was one.
    rehearsed: Option<Counts>,
}

/// Receives the records that a pass has read so far, and whether that pass writes.
type Progress<'p> = &'p mut dyn FnMut(u64, bool);

impl<'a, F: RecordFilter> Plan<'a, F> {
    /// Looks at both sides, and changes nothing. `config` must have `enable.partition.eof`, and no group.
    ///
    /// # Errors
    /// A side cannot be read, or the target cannot take the copy.
    pub async fn make(
        [source, destination]: [&'a Side; 2],
        config: ConsumerConfig,
        ranges: Ranges,
        filter: Option<&'a mut F>,
        options: &'a Options,
        notify: fn(&str),
    ) -> Result<Self, Error> {
        if source.is_beside(destination) && source.topic == destination.topic {
            return Err(Error::IntoItself(source.topic.clone()));
        }
        let target = Target::plan(source, destination, &options.target).await?;

        let config = ConsumerConfig {
            isolation_level: IsolationLevel::ReadCommitted,
            // A reset would skip deleted records without a word.
            auto_offset_reset: AutoOffsetReset::None,
            ..config
        };
        let mut consumer = Consumer::new(config).map_err(Error::failed)?;
        let sample = Sample::read(&mut consumer, &ranges, target.source_partition_count).await?;
        let schemas = if options.skips_schemas {
            Schemas::Ignored
        } else {
            Schemas::plan(source, destination, sample.schemas, notify).await?
        };

        for difference in &target.differences {
            notify(difference);
        }
        Ok(Self {
            source,
            destination,
            options,
            notify,
            consumer,
            ranges,
            filter,
            sample,
            target,
            schemas,
            order: None,
            rehearsed: None,
        })
    }

    /// Whether the target is created by this copy.
    pub fn creates_target(&self) -> bool {
        self.target.is_new()
    }

    /// Returns the number of the target's partitions.
    pub fn partition_count(&self) -> i32 {
        self.target.partition_count
    }

    /// Returns the target's subjects that have got schemas, or would get them.
    pub fn subjects(&self) -> Vec<String> {
        self.schemas.subjects()
    }

    /// Finds the risks, and changes nothing. It reads the source if keys are placed again, or if a filter could miss
    /// their updates. Returns the counts if it had to rehearse the copy, which `needs_counts` asks for.
    ///
    /// # Errors
    /// [`Error::Risks`] for the risks that the options do not accept, or the source cannot be read.
    pub async fn check(
        &mut self,
        needs_counts: bool,
        progress: Progress<'_>,
    ) -> Result<Option<Counts>, Error> {
        // These cost nothing, so they are reported before a long pass.
        let mut risks = self
            .target
            .risks(&self.destination.topic, self.sample.oldest_ms);
        if self.splits_targets_keys() {
            risks.push(Risk::SplitKeys);
        }
        self.judge(risks)?;

        let identities = [Identity::of(self.source).await?];
        tokio::select! {
            surveyed = self.survey(needs_counts, progress) => surveyed?,
            error = identity::lost(&identities) => return Err(error),
        }
        identity::check(&identities).await?;
        Ok(self.rehearsed)
    }

    /// Checks the plan unless that is done, creates the target, and copies. `interrupted` returns whenever the user
    /// asks to stop.
    ///
    /// # Errors
    /// As for [`Self::check`], or [`Error::Incomplete`].
    pub async fn execute(
        &mut self,
        config: ProducerConfig,
        interrupted: impl AsyncFn(),
        progress: Progress<'_>,
    ) -> Result<Counts, Error> {
        if self.order.is_none() {
            self.check(/* needs_counts */ false, progress).await?;
        }
        let mut route = Route::new(
            config,
            self.sample.compression,
            &self.destination.topic,
            &self.target,
            self.partitioner(),
            self.keeps_partitions(),
        )?;

        // An identity remembers a topic's id. Clients know only names, and would not notice that a topic is deleted and
        // created again.
        let mut identities = vec![Identity::of(self.source).await?];
        self.schemas.register_subjects(self.target.is_new()).await?;
        self.target.create(self.destination).await?;
        identities.push(Identity::of(self.destination).await?);

        let transfer = tokio::select! {
            copied = self.copy(&mut route, interrupted, progress) => copied?,
            error = identity::lost(&identities) => return Err(error),
        };
        // `lost` only polls, so it may have missed a deletion just before the end.
        identity::check(&identities).await?;

        self.review(&transfer, &route)?;
        route.producer.close().await;
        Ok(transfer.counts)
    }

    /// Chooses the order of reading, and rehearses the copy if its records could show a risk.
    async fn survey(&mut self, needs_counts: bool, progress: Progress<'_>) -> Result<(), Error> {
        self.check_time_range(progress).await?;

        let has_other_key_ids =
            self.schemas.has_key_schemas() && !self.source.is_beside(self.destination);
        let needs_key_order = !self.keeps_partitions() || has_other_key_ids || self.follows_keys();

        let mut order = Order::Arrival;
        if needs_key_order && self.target.source_partition_count > 1 {
            let placement = self.placement(progress).await?;
            match placement.partitioner() {
                // One partitioner explains all records, so each key is in one partition.
                Some(_) => self.sample.placement = placement,
                None => order = Order::Timestamp,
            }
        }

        // The latest record of a key may be in a partition that is not copied.
        let is_partial = self.ranges.len() < self.target.source_partition_count as usize;
        if is_partial
            && self.target.may_source_be_compacted()
            && self.placement(progress).await?.partitioner().is_none()
        {
            self.judge(vec![Risk::UnverifiedOrder])?;
        }

        let has_limits = self.admission().has_limits();
        if needs_counts || has_limits || order == Order::Timestamp || self.follows_keys() {
            let transfer = self.read(order, /* route */ None, progress).await?;
            self.judge(transfer.risks())?;
            self.rehearsed = Some(transfer.counts);
        }
        self.order = Some(order);

        if !self.keeps_partitions() {
            self.note_guessed_partitioner();
        }
        Ok(())
    }

    /// Fails if ranges that end at a time miss records. Accepting that saves reading the rest of the source.
    async fn check_time_range(&mut self, progress: Progress<'_>) -> Result<(), Error> {
        let (Some(times_ms), false) = (&self.options.times_ms, self.options.allows_data_loss)
        else {
            return Ok(());
        };
        // In a compacted topic, a record that fails the filter may still delete or replace a copied one.
        let filter = if self.follows_keys() {
            None
        } else {
            self.filter.as_deref_mut()
        };
        let risk = late_record(
            self.source,
            &mut self.consumer,
            &self.ranges,
            times_ms,
            filter,
            progress,
        )
        .await?;
        self.judge(Vec::from_iter(risk))
    }

    /// Observes the source's keys, until no partitioner explains them.
    async fn placement(&mut self, progress: Progress<'_>) -> Result<Placement, Error> {
        let mut placement = Placement::new(self.target.source_partition_count);
        let mut pass = Pass::<F>::begin(&mut self.consumer, &self.ranges, Order::Arrival, None)?;
        let mut read = 0;
        while placement.partitioner().is_some()
            && let Some(entry) = pass.next().await?
        {
            if let Some(key) = entry.record.key() {
                placement.observe(key, entry.record.partition());
            }
            read += 1;
            progress(read, false);
        }
        Ok(placement)
    }

    /// Makes one pass. Without a route it is a rehearsal.
    async fn read(
        &mut self,
        order: Order,
        mut route: Option<&mut Route>,
        progress: Progress<'_>,
    ) -> Result<Transfer, Error> {
        let mut transfer = Transfer::new(
            self.follows_keys(),
            order == Order::Timestamp,
            self.admission(),
        );
        let mut pass = Pass::begin(
            &mut self.consumer,
            &self.ranges,
            order,
            self.filter.as_deref_mut(),
        )?;
        while let Some(entry) = pass.next().await? {
            if transfer.admits(&entry)?
                && let Some(route) = &mut route
            {
                let record = &entry.record;
                let sent = route
                    .send(record.partition(), &record.as_record(), &mut self.schemas)
                    .await;
                sent.context(|| place(record))?;
                route.count_acknowledged()?;
            }
            progress(transfer.counts.read, route.is_some());
        }
        Ok(transfer)
    }

    /// Writes the records. It waits for those in flight also after a failure, to say how many the target has got.
    async fn copy(
        &mut self,
        route: &mut Route,
        interrupted: impl AsyncFn(),
        progress: Progress<'_>,
    ) -> Result<Transfer, Error> {
        let interruption = || Err(Error::failed("interrupted"));
        let order = self.order.unwrap_or(Order::Arrival);
        let mut outcome = tokio::select! {
            biased;
            () = interrupted() => interruption(),
            transfer = self.read(order, Some(route), progress) => transfer,
        };

        tokio::select! {
            biased;
            () = route.producer.flush() => {}
            () = interrupted() => outcome = outcome.and(interruption()),
        }
        // Counting goes on after each failed record. `and` keeps the first failure.
        while let Err(error) = route.count_acknowledged() {
            outcome = outcome.and(Err(error));
        }

        outcome.map_err(|error| Error::Incomplete {
            source: Box::new(error),
            target: self.destination.topic.clone(),
            copied: route.acknowledged,
        })
    }

    /// Fails for a risk that only the copy itself has shown, and reports what else the user should know.
    fn review(&self, transfer: &Transfer, route: &Route) -> Result<(), Error> {
        let has_odd_placement = route.placement.partitioner().is_none();
        let mut risks = transfer.risks();
        // Keys whose schemas neither the sample nor a subject has shown were placed again without a merge.
        if has_odd_placement && route.has_placed_keys && self.order == Some(Order::Arrival) {
            risks.push(Risk::UnverifiedOrder);
        }
        if let Some(risk) = risks.iter().find(|risk| !risk.is_accepted(self.options)) {
            return Err(Error::Failed(format!(
                "the records are written, but {risk}; delete topic {}, or accept the risk with {}",
                self.destination.topic,
                risk.flag()
            )));
        }

        if has_odd_placement && !route.has_placed_keys {
            (self.notify)(&format!(
                "the source's keys do not follow the default partitioning, for example because partitions were added. \
                 The copy keeps each record in its partition; --partitioner {} merges each key into one partition, \
                 ordered by timestamp",
                self.sample
                    .placement
                    .partitioner()
                    .map_or("murmur2 or crc32".to_owned(), |found| found.to_string())
            ));
        }
        if self.keeps_partitions() && route.has_placed_keys {
            self.note_guessed_partitioner();
        }
        if let count @ 1.. = self.schemas.unknown_count() {
            (self.notify)(&format!(
                "some keys or values were copied unchanged, because they seem to reference a schema that is not in \
                 the source's registry or that does not match their data: {count}"
            ));
        }
        Ok(())
    }

    /// Fails for the risks that the options do not accept, and warns of the others.
    fn judge(&self, risks: Vec<Risk>) -> Result<(), Error> {
        let (accepted, rejected): (Vec<_>, Vec<_>) = risks
            .into_iter()
            .partition(|risk| risk.is_accepted(self.options));
        if !rejected.is_empty() {
            return Err(Error::Risks(rejected));
        }

        for risk in accepted {
            (self.notify)(&format!("warning: {risk}"));
        }
        Ok(())
    }

    /// A source with one partition, for example, does not show how its producers place keys.
    fn note_guessed_partitioner(&self) {
        let is_guessed = self.required_partitioner().is_none()
            && !self.sample.placement.proves(self.partitioner());
        if is_guessed && self.sample.has_keys && self.target.partition_count > 1 {
            (self.notify)(
                "the source's partitioner could not be detected, so keys are partitioned as by the Java client; \
                 if librdkafka will write to the copy, create it with --partitioner crc32",
            );
        }
    }

    fn partitioner(&self) -> Partitioner {
        let detected = self.sample.placement.partitioner();
        self.required_partitioner()
            .or(detected)
            .unwrap_or(Partitioner::Murmur2)
    }

    fn keeps_partitions(&self) -> bool {
        self.required_partitioner().is_none()
            && self.target.partition_count == self.target.source_partition_count
    }

    /// Returns the user's choice, or else the one that has placed the keys which the target has already.
    fn required_partitioner(&self) -> Option<Partitioner> {
        let of_target = self.target.placement.as_ref().and_then(|placement| {
            placement
                .partitioner()
                .filter(|found| placement.proves(*found))
        });
        self.options.partitioner.or(of_target)
    }

    /// A target that no partitioner explains is taken for an earlier copy, as long as records keep their partitions.
    fn splits_targets_keys(&self) -> bool {
        let (Some(placement), true) = (&self.target.placement, self.sample.has_keys) else {
            return false;
        };
        match placement.partitioner() {
            Some(found) => placement.proves(found) && found != self.partitioner(),
            None => !self.keeps_partitions(),
        }
    }

    fn admission(&self) -> Admission {
        self.target
            .admission(self.sample.compression != Compression::None)
    }

    /// Whether the tombstones of copied keys are copied too. They have no fields to pass a filter with, so the copy of
    /// a compacted topic would otherwise bring deleted keys back.
    fn follows_keys(&self) -> bool {
        self.filter.is_some() && self.target.may_source_be_compacted()
    }
}
