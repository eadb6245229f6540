//! The first operator of a table, which turns the records of a topic or stream into changes.

use super::view::{Getter, StoreGetter, TableOutput, TableView};
use crate::error::ProcessResult;
use crate::operators::Switch;
use crate::task::{Context, Flow, Node};

/// A table that keeps a store only if the store is named or another operator needs it.
#[derive(Clone)]
pub(crate) struct SourceView {
    pub store: String,
    pub is_stored: Switch,
    pub sends_old: Switch,
}

impl<K: 'static, V: 'static> TableView<K, V> for SourceView {
    fn send_old_values(&self, force: bool) -> bool {
        if !force && !self.is_stored.is_on() {
            return false;
        }
        self.is_stored.set();
        self.sends_old.set();
        true
    }

    fn store_names(&self) -> Vec<String> {
        self.is_stored.set();
        vec![self.store.clone()]
    }

    fn getter(&self) -> Box<dyn Getter<K, V>> {
        Box::new(StoreGetter::new(self.store.clone()))
    }
}

pub(crate) struct TableSourceNode<K, V> {
    view: SourceView,
    output: Option<TableOutput<K, V>>,
}

impl<K, V> TableSourceNode<K, V> {
    pub(crate) fn new(view: SourceView) -> Self {
        Self { view, output: None }
    }
}

impl<K: 'static, V: 'static> Node for TableSourceNode<K, V> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        if self.view.is_stored.is_on() {
            self.output = Some(TableOutput::open(
                context,
                &self.view.store,
                self.view.sends_old.is_on(),
            )?);
        }
        Ok(())
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let Some(key) = flow.key::<K>() else {
            context.drop_record("a table's record needs a key");
            return Ok(());
        };
        let new = flow.value::<V>();
        match &self.output {
            Some(output) => {
                let old = output.get(key)?.map(|(old, _)| old);
                output.put(context, flow, key, (new, old.as_ref()))
            }
            None => context.forward(flow.with_change(new, None)),
        }
    }
}
