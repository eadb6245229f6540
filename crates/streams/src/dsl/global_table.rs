//! Tables of which every instance holds a full copy.

use std::sync::Arc;

use crate::operators::{SourceView, TableView};

/// A table of which every instance holds a full copy. Streams are joined with it by any key,
/// without repartitioning.
pub struct GlobalKTable<K, V> {
    pub(crate) view: Arc<dyn TableView<K, V>>,
}

impl<K: 'static, V: 'static> GlobalKTable<K, V> {
    pub(crate) fn new(view: Arc<SourceView>) -> Self {
        Self { view }
    }
}
