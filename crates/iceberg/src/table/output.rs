//! Names new files and uploads them, small ones many at a time.

use klamm_connect_api::Error;
use tempfile::{SpooledData, SpooledTempFile};

use super::Table;
use crate::data::deletes::{self, Positions};
use crate::data::write::WrittenFile;
use crate::format::manifest::DataFile;
use crate::format::partition::Partition;
use crate::limits::PART_BYTES;

/// A partition with the id of its spec.
pub(crate) type SpecPartition = (i32, Partition);

pub(crate) struct Output<'t> {
    table: &'t Table,
    waiting: Vec<(String, Vec<u8>)>,
    files: Vec<DataFile>,
}

impl<'t> Output<'t> {
    pub(crate) fn new(table: &'t Table) -> Self {
        Self {
            table,
            waiting: Vec::new(),
            files: Vec::new(),
        }
    }

    /// Returns the file's URL.
    pub(crate) fn add(
        &mut self,
        WrittenFile { file, content }: WrittenFile,
        (spec_id, partition): SpecPartition,
    ) -> Result<String, Error> {
        let path = self.table.new_url("data", "parquet");
        self.upload(&path, content)?;
        self.files.push(DataFile {
            path: path.clone(),
            spec_id,
            partition,
            ..file
        });
        Ok(path)
    }

    /// The file is in the store after [`Output::finish`] at the latest.
    pub(super) fn upload(&mut self, url: &str, content: SpooledTempFile) -> Result<(), Error> {
        if content.is_rolled() {
            self.table.files.write_in_parts(url, content)?;
        } else if let SpooledData::InMemory(bytes) = content.into_inner() {
            self.waiting.push((url.to_owned(), bytes.into_inner()));
        }

        let waiting_bytes: usize = self.waiting.iter().map(|(_, bytes)| bytes.capacity()).sum();
        if waiting_bytes >= PART_BYTES {
            self.table
                .files
                .write_all(std::mem::take(&mut self.waiting))?;
        }
        Ok(())
    }

    /// Adds one delete file for each partition of these data files.
    pub(crate) fn add_deletes(
        &mut self,
        mut all: Vec<(&DataFile, &Positions)>,
    ) -> Result<(), Error> {
        all.retain(|(_, positions)| positions.count() > 0);
        all.sort_by_key(|(file, _)| (file.spec_id, &file.partition));

        let layout = deletes::layout(&self.table.metadata, &self.table.target.scratch)?;
        for same in
            all.chunk_by(|(a, _), (b, _)| (a.spec_id, &a.partition) == (b.spec_id, &b.partition))
        {
            let written = deletes::write(
                &layout,
                same.iter()
                    .map(|(file, positions)| (&*file.path, *positions))
                    .collect(),
            )?;
            let (first, _) = same[0];
            self.add(written, (first.spec_id, first.partition.clone()))?;
        }
        Ok(())
    }

    /// Returns the files in their order, once all are in the store.
    pub(crate) fn finish(self) -> Result<Vec<DataFile>, Error> {
        self.table
            .files
            .write_all(self.waiting)
            .map(|()| self.files)
    }
}
