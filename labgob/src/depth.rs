//! The limit on the nesting depth of a value, and the stack that a deep value needs.
//!
//! serde recurses once for each level of a value, and the stack frames of a level grow with the
//! size of the type in memory. The limit must not depend on that size, or adding a field to a
//! recursive type would make stored values unreadable. So it is [`MAX_DEPTH`] for all types, and a
//! type whose deepest values might overflow the caller's stack is processed on a separate one.
//! On targets that cannot switch stacks, such as wasm32, it stays on the caller's.

use std::cell::Cell;
use std::mem::DropGuard;

use crate::MAX_DEPTH;

/// How much of the caller's stack a recursive type may use, in bytes. A simulated task has 1 MiB.
const CALLER_STACK_MAX: usize = 192 << 10;

/// One level of nesting takes about this many bytes of stack, plus room for [`COPIES_PER_LEVEL`]
/// copies of the type's largest struct or enum.
const BASE_BYTES_PER_LEVEL: usize = 900;

/// How many copies of a value are on the stack for each level, because the value is returned
/// through several frames. This was measured without optimisation; optimised code needs a sixth of
/// it.
const COPIES_PER_LEVEL: usize = 12;

/// A separate stack has twice the estimated size for each level, plus this many bytes. The margin
/// is for types that the fingerprint does not fully cover: their values are deserialized a second
/// time to hash their structure. Pages that are never touched take no memory.
const MARGIN_PER_LEVEL: usize = 8 << 10;

thread_local! {
    /// The current depth limit. It is [`MAX_DEPTH`], except inside [`with_max_depth`].
    static DEPTH_LIMIT: Cell<usize> = const { Cell::new(MAX_DEPTH) };
}

/// The maximum number of levels of a value.
#[inline]
pub(crate) fn limit() -> usize {
    DEPTH_LIMIT.get()
}

/// Runs `body` with a depth limit of `levels`. Use it only to encode bytes that you will also
/// decode inside `with_max_depth`, because no other decoder accepts more than [`MAX_DEPTH`] levels.
/// rsm needs it to upgrade a state that has become too deep for a snapshot.
#[doc(hidden)]
pub fn with_max_depth<R>(levels: usize, body: impl FnOnce() -> R) -> R {
    let _restore = DropGuard::new(DEPTH_LIMIT.replace(levels), |limit| DEPTH_LIMIT.set(limit));
    body()
}

/// How much stack the values of a type need.
#[derive(Clone, Copy)]
pub(crate) struct StackUse {
    /// The estimated stack use of one level of nesting, in bytes.
    bytes_per_level: usize,
    /// How many levels of nesting we allow on the caller's own stack. A value's depth is not known
    /// in advance, so if the depth limit permits more levels than this, every value of the type is
    /// processed on a separate stack.
    levels_on_caller_stack: usize,
}

impl StackUse {
    /// Estimates the stack use of a type whose largest struct or enum takes `largest_size` bytes in
    /// memory.
    pub(crate) fn new(largest_size: usize, is_recursive: bool) -> StackUse {
        let bytes_per_level = BASE_BYTES_PER_LEVEL + COPIES_PER_LEVEL * largest_size;
        // A type that does not seem recursive stays on the caller's stack under the usual limit. It
        // still gets a separate stack if the limit is raised, because it may recurse in a part that
        // the analysis of the type could not reach.
        let levels_on_caller_stack =
            if is_recursive { CALLER_STACK_MAX / bytes_per_level } else { MAX_DEPTH };
        StackUse { bytes_per_level, levels_on_caller_stack }
    }

    /// Runs `body`, which encodes or decodes one value, on a stack that is large enough.
    #[inline]
    pub(crate) fn run<R>(self, body: impl FnOnce() -> R) -> R {
        if limit() <= self.levels_on_caller_stack {
            return body();
        }

        // Turn the `FnOnce` into an `FnMut` without a result, which can be passed as `dyn`.
        let mut body = Some(body);
        let mut result = None;
        self.run_on_separate_stack(&mut || result = body.take().map(|body| body()));
        result.expect("the body has run")
    }

    /// Runs `body` on a separate stack. This is not generic, so that it is compiled only once.
    #[cold]
    fn run_on_separate_stack(self, body: &mut dyn FnMut()) {
        let needed_bytes = limit().saturating_mul(2 * self.bytes_per_level + MARGIN_PER_LEVEL);
        run_on_stack(needed_bytes, body);
    }
}

// These are the targets that corosensei, the crate that switches stacks, supports. `Cargo.toml`
// has the same condition.
cfg_select! {
    any(
        all(any(unix, windows), any(target_arch = "x86_64", target_arch = "x86")),
        all(
            unix,
            any(
                target_arch = "aarch64",
                target_arch = "riscv64",
                target_arch = "riscv32",
                target_arch = "loongarch64",
                all(target_arch = "arm", not(target_vendor = "apple")),
                all(target_arch = "powerpc64", target_abi = "elfv2")
            )
        )
    ) => {
        use corosensei::stack::DefaultStack;

        struct SeparateStack {
            memory: DefaultStack,
            bytes: usize,
        }

        thread_local! {
            /// This thread's last separate stack. Mapping a new one for each value would take
            /// longer than decoding most values.
            static SPARE_STACK: Cell<Option<SeparateStack>> = const { Cell::new(None) };
        }

        /// Runs `body` on a separate stack of at least `needed_bytes` bytes.
        fn run_on_stack(needed_bytes: usize, body: &mut dyn FnMut()) {
            // The spare stack is already gone if the thread is exiting.
            let spare = SPARE_STACK.try_with(Cell::take).ok().flatten();
            let large_enough = spare.filter(|stack| stack.bytes >= needed_bytes);
            let mut stack = large_enough.unwrap_or_else(|| SeparateStack {
                memory: DefaultStack::new(needed_bytes).expect("out of memory"),
                bytes: needed_bytes,
            });

            corosensei::on_stack(&mut stack.memory, body);

            // The stack for a raised limit is large and rarely needed, so it is not kept.
            if limit() <= MAX_DEPTH {
                let _ = SPARE_STACK.try_with(|spare| spare.set(Some(stack)));
            }
        }
    }
    _ => {
        /// Runs `body` on the caller's stack. A lower depth limit would be safer, but this target
        /// could then not read values that others have written.
        fn run_on_stack(_needed_bytes: usize, body: &mut dyn FnMut()) {
            body();
        }
    }
}
