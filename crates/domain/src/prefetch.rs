//! Has the processor fetch what the next commands will read.
//!
//! A fleet is larger than its caches, and a command waits for memory several times, one after the other: for its place among the
//! outcomes, its node, the node's spec. Asked for ahead, level by level, many commands wait at once. No result depends on it.

use crate::ids::NodeId;
use crate::{Command, CommandBody, State};

const CACHE_LINE_BYTES: usize = 64;

impl State {
    /// Makes these commands quicker to apply, if they are next. They should be a few dozen at most.
    pub fn prefetch<'a>(&self, commands: impl Iterator<Item = &'a Command>) {
        let mut nodes = Vec::with_capacity(commands.size_hint().0);
        for command in commands {
            self.outcomes.prefetch(command.id);
            let node = node_of(&command.body).and_then(|id| self.node(id));
            nodes.extend(node.inspect(|node| prefetch(*node)));
        }
        for node in &nodes {
            prefetch(&*node.spec);
        }
        for node in &nodes {
            prefetch(node.spec.driver.as_str());
            prefetch(node.spec.description.as_str());
        }
    }
}

/// The node that a command is about, for the kinds that come by thousands.
const fn node_of(body: &CommandBody) -> Option<NodeId> {
    if let CommandBody::UpdateNode { node, .. }
    | CommandBody::Provision { node, .. }
    | CommandBody::ClaimNode { node, .. }
    | CommandBody::ReportStep { node, .. }
    | CommandBody::SyncPower { node, .. } = body
    {
        Some(*node)
    } else {
        None
    }
}

/// Asks for the memory of a value, and does not wait for it. Does nothing where Rust has no stable way to ask.
pub(crate) fn prefetch<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<i8>();
    let reach_bytes = start.addr() % CACHE_LINE_BYTES + size_of_val(value);
    for offset in (0..reach_bytes).step_by(CACHE_LINE_BYTES) {
        prefetch_line(start.wrapping_add(offset));
    }
}

#[cfg(target_arch = "x86_64")]
#[inline]
#[expect(unsafe_code, reason = "the instruction has no safe form")]
fn prefetch_line(address: *const i8) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 processor has SSE, and the instruction faults at no address.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(address) }
}

#[cfg(not(target_arch = "x86_64"))]
const fn prefetch_line(_: *const i8) {}
