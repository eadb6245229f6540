//! What every operator looks like to the task that runs it.

use std::sync::Arc;

use super::context::Context;
use super::flow::Flow;
use super::watermark::Watermark;
use crate::config::Interceptor;
use crate::error::ProcessResult;

/// A running operator.
pub(crate) trait Node {
    /// Finds its stores and schedules its punctuations.
    fn init(&mut self, _context: &Context<'_>) -> ProcessResult {
        Ok(())
    }

    /// Handles a record and forwards what comes of it.
    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult;

    /// Handles a punctuation that this node has scheduled.
    fn punctuate(&mut self, _context: &Context<'_>, _id: u64, _timestamp: i64) -> ProcessResult {
        Ok(())
    }

    /// Forwards what its time has closed, and goes on after a pause.
    fn emit_due(&mut self, _context: &Context<'_>) -> ProcessResult {
        Ok(())
    }

    /// Returns the watermark for its children, given its own. That is earlier if it may still forward
    /// older records.
    fn passes(&self, _context: &Context<'_>, watermark: Watermark) -> i64 {
        watermark.time
    }

    /// Forwards the results of its async calls that have ended.
    fn collect(&mut self, _context: &Context<'_>) -> ProcessResult {
        Ok(())
    }

    /// Waits for all its async calls, and forwards their results.
    fn finish(&mut self, _context: &Context<'_>) -> ProcessResult {
        Ok(())
    }

    /// Called once when the task ends.
    fn close(&mut self) {}
}

/// Makes a node for each task.
pub(crate) type Supplier = Arc<dyn Fn() -> Box<dyn Node> + Send + Sync>;

/// An operator without state of its own, made of a closure.
pub(crate) struct Stateless<F>(pub F);

impl<F: Fn(&Context<'_>, Flow<'_>) -> ProcessResult> Node for Stateless<F> {
    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        (self.0)(context, flow)
    }
}

/// The supplier of a stateless operator: all tasks share the closure.
pub(crate) fn stateless<F>(operator: F) -> Supplier
where
    F: Fn(&Context<'_>, Flow<'_>) -> ProcessResult + Send + Sync + 'static,
{
    let operator = Arc::new(operator);
    Arc::new(move || {
        let operator = operator.clone();
        Box::new(Stateless(move |context: &Context<'_>, flow: Flow<'_>| {
            operator(context, flow)
        }))
    })
}

/// An operator whose records pass through the application's interceptor.
pub(crate) struct InterceptedNode {
    pub node: Box<dyn Node>,
    pub interceptor: Interceptor,
}

impl Node for InterceptedNode {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        self.node.init(context)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        (self.interceptor)(context.node_name(), &mut || {
            self.node.process(context, flow)
        })
    }

    fn punctuate(&mut self, context: &Context<'_>, id: u64, timestamp: i64) -> ProcessResult {
        self.node.punctuate(context, id, timestamp)
    }

    fn emit_due(&mut self, context: &Context<'_>) -> ProcessResult {
        self.node.emit_due(context)
    }

    fn passes(&self, context: &Context<'_>, watermark: Watermark) -> i64 {
        self.node.passes(context, watermark)
    }

    fn collect(&mut self, context: &Context<'_>) -> ProcessResult {
        self.node.collect(context)
    }

    fn finish(&mut self, context: &Context<'_>) -> ProcessResult {
        self.node.finish(context)
    }

    fn close(&mut self) {
        self.node.close();
    }
}
