//! Searches in the segments of an object store. `klamm-layout` defines their names and the store's seam.
//!
//! A segment is a folder with Kafka's six files. A large file is cut into objects of one size, each written
//! with one request. There are no multipart uploads, whose remains a listing would not show.

mod reader;

pub use reader::{BatchSearch, Block, BlockSource, RemoteBatches, SegmentReader, blocks};
