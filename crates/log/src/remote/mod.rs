//! Segments in an object store: searches in them, and the seam and the names that `klamm-layout` defines.
//!
//! A segment is a folder with Kafka's six files. A large file is cut into objects of one size, each written
//! with one request. There are no multipart uploads, whose remains a listing would not show.

mod reader;

pub use klamm_layout::names::RemoteFile;
pub use klamm_layout::objects::{
    SegmentObjects, marker_key, parse_partition_folder, parse_segment_folder, partition_folder,
    relay_folder, segment_folder,
};
pub use klamm_layout::store::{Bytes, RemoteStore, StoreError, StoreReply};
pub use reader::{BatchSearch, Block, BlockSource, RemoteBatches, SegmentReader, blocks};
