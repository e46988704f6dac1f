//! The stack of a task. This is the only file of the workspace with `unsafe` code.
//!
//! A [`Coroutine`] is a task's stack. The scheduler [`resume`](Coroutine::resume)s it, and the code
//! on it [`suspend`]s itself. In between, the thread-local [`RUNNING`] identifies the stack on
//! which this OS thread runs.
//!
//! ```text
//!            resume                     suspend
//!   scheduler ─────▶ task's own stack ─────────▶ scheduler
//!        ▲                                          │
//!        └────────────── Suspended | Finished ◀─────┘
//! ```
//!
//! A coroutine never changes its OS thread: it is created, resumed and dropped by one simulation,
//! which runs on one.
//!
//! Tasks are not killed here. A task that must die is resumed like any other and unwinds itself
//! (`executor/unwinding.rs`). A stack that cannot be unwound is abandoned with [`Coroutine::leak`].
//!
//! The second half of the file reports stack overflows. The guard page below each stack turns an
//! overflow into SIGSEGV, which would otherwise end the process without a message.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::io;
use std::mem::ManuallyDrop;
use std::ptr;
use std::sync::{Once, OnceLock};

use corosensei::stack::{DefaultStack, Stack};
use corosensei::{CoroutineResult, Yielder};

use super::stacks::{release_stack, take_stack};

/// The state of the coroutine that this OS thread is running.
#[derive(Clone, Copy)]
struct Running {
    /// How to get back to the scheduler; null while the scheduler itself runs.
    yielder: *const Yielder<(), ()>,
    stack: StackBounds,
}

/// The addresses of a stack, which grows downwards from `base` to `limit`.
#[derive(Clone, Copy)]
struct StackBounds {
    /// The lowest address of the stack's mapping, where its guard page is.
    limit: usize,
    /// One past the highest address.
    base: usize,
}

impl StackBounds {
    fn size(self) -> usize {
        self.base - self.limit
    }

    /// Whether `address` is so close to the guard page that a fault there counts as an overflow.
    fn is_near_guard_page(self, address: usize) -> bool {
        const MAX_DISTANCE: usize = 64 * 1024;
        address >= self.limit.saturating_sub(MAX_DISTANCE)
            && address < self.limit + MAX_DISTANCE.min(self.size())
    }
}

/// The value of [`RUNNING`] while the OS thread is on its own stack.
const NO_TASK: Running = Running { yielder: ptr::null(), stack: StackBounds { limit: 0, base: 0 } };

thread_local! {
    static RUNNING: Cell<Running> = const { Cell::new(NO_TASK) };
}

/// The result of [`Coroutine::resume`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// The task called [`suspend`] and waits to be resumed.
    Suspended,
    /// The task's function returned; its stack can be used again.
    Finished,
}

/// A task's stack with the function that runs on it.
pub(super) struct Coroutine {
    /// Not dropped automatically, because `recycle` and `leak` take it out to get at its stack.
    inner: ManuallyDrop<corosensei::Coroutine<(), (), (), DefaultStack>>,
    /// Set by the first resume, valid until the function returns.
    yielder: *const Yielder<(), ()>,
    bounds: StackBounds,
    /// The size that was requested, under which the stack returns to the pool.
    size: usize,
}

impl Coroutine {
    /// A coroutine that will run `body` on a pooled stack of at least `stack_size` bytes. `body`
    /// must not unwind. Fails if the system refuses the stack.
    pub(super) fn new(stack_size: usize, body: impl FnOnce() + 'static) -> io::Result<Coroutine> {
        let stack = take_stack(stack_size)?;
        let bounds = StackBounds { limit: stack.limit().get(), base: stack.base().get() };

        let inner =
            corosensei::Coroutine::with_stack(stack, move |yielder: &Yielder<(), ()>, ()| {
                // Publish the yielder, so that code at any depth of this stack can call `suspend`.
                RUNNING.with(|running| running.set(Running { yielder, ..running.get() }));
                body();
            });
        Ok(Coroutine {
            inner: ManuallyDrop::new(inner),
            yielder: ptr::null(),
            bounds,
            size: stack_size,
        })
    }

    /// Runs the task until it suspends itself or ends. Must not be called on a finished coroutine.
    #[inline]
    pub(super) fn resume(&mut self) -> Outcome {
        let this_task = Running { yielder: self.yielder, stack: self.bounds };
        RUNNING.with(|running| running.set(this_task));
        let result = self.inner.resume(());

        // The task has published its yielder by now. Keep it for the next resume.
        self.yielder = RUNNING.with(|running| running.replace(NO_TASK)).yielder;
        match result {
            CoroutineResult::Yield(()) => Outcome::Suspended,
            CoroutineResult::Return(()) => Outcome::Finished,
        }
    }

    /// Returns the stack of a finished coroutine to the pool. An unfinished coroutine unwinds
    /// first.
    pub(super) fn recycle(self) {
        let size = self.size;
        let mut this = ManuallyDrop::new(self);
        // SAFETY: `this` is never used again and its own `Drop` does not run, so `inner` is taken
        // exactly once.
        let inner = unsafe { ManuallyDrop::take(&mut this.inner) };
        release_stack(size, inner.into_stack());
    }

    /// Abandons a suspended stack. Nothing on it is dropped, and its memory is never used again.
    pub(super) fn leak(self) {
        let mut this = ManuallyDrop::new(self);
        // SAFETY: the coroutine is suspended (the scheduler runs), and forgetting its stack below
        // keeps everything on it alive for ever, so no reference into the stack can dangle.
        unsafe { this.inner.force_reset() };
        // SAFETY: as in `recycle`: taken once, `this` is not used again.
        let inner = unsafe { ManuallyDrop::take(&mut this.inner) };
        std::mem::forget(inner.into_stack());
    }
}

impl Drop for Coroutine {
    fn drop(&mut self) {
        // SAFETY: `recycle` and `leak` forget `self`, so whoever gets here still owns `inner`.
        unsafe { ManuallyDrop::drop(&mut self.inner) }
    }
}

/// Switches from the running task's stack to the scheduler's. Returns when the task is resumed.
///
/// # Panics
/// If no coroutine runs on this OS thread.
#[inline]
pub(super) fn suspend() {
    let running = RUNNING.with(Cell::get);
    assert!(!running.yielder.is_null(), "suspend outside a task");
    // SAFETY: the yielder lies at the bottom of the stack we are running on, which lives until its
    // function returns; `resume` set it for this very coroutine and nobody else runs in between.
    unsafe { (*running.yielder).suspend(()) };
}

// ---- stack overflow ----------------------------------------------------------------------------

/// The signals for an access to a guard page: Linux sends the first, macOS the second.
const FAULT_SIGNALS: [libc::c_int; 2] = [libc::SIGSEGV, libc::SIGBUS];

/// For each of [`FAULT_SIGNALS`], the handler that was there before ours. It has no lock, because
/// a signal handler must not take one.
static mut PREVIOUS: [Option<libc::sigaction>; 2] = [None; 2];

/// Describes the task whose stack overflowed; the number is the size of the stack in bytes. Called
/// in a signal handler, so it must not allocate.
type Describe = fn(&mut dyn std::fmt::Write, usize);

static DESCRIBE: OnceLock<Describe> = OnceLock::new();

/// Installs the handler that names the task whose stack overflowed. Only the first call in a
/// process has an effect.
pub(super) fn report_stack_overflows(describe: Describe) {
    static INSTALL: Once = Once::new();
    DESCRIBE.get_or_init(|| describe);

    // SAFETY: `sigaction` is called with a zeroed, then fully filled structure, and PREVIOUS is
    // written here only, before the handler that reads it can run for a coroutine (none exists yet:
    // the first simulation calls this first).
    INSTALL.call_once(|| unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_fault as *const () as usize;
        // The alternate stack is the one that std gives to every thread it starts.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigemptyset(&mut action.sa_mask);
        PREVIOUS = FAULT_SIGNALS.map(|signal| {
            let mut previous: libc::sigaction = std::mem::zeroed();
            (libc::sigaction(signal, &action, &mut previous) == 0).then_some(previous)
        });
    });
}

/// The signal handler. If a task has overflowed its stack, names the task and aborts the process.
extern "C" fn on_fault(
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    context: *mut libc::c_void,
) {
    let running = RUNNING.try_with(Cell::get).unwrap_or(NO_TASK);
    // SAFETY: the kernel passes a valid siginfo to an SA_SIGINFO handler.
    let address = unsafe { (*info).si_addr() } as usize;
    let is_in_task = !running.yielder.is_null();
    if is_in_task && running.stack.is_near_guard_page(address) {
        abort_with_report(running.stack);
    }

    // SAFETY: these are the arguments that the kernel has passed to this handler.
    unsafe { forward_fault(signal, info, context) };
}

/// Prints which task has overflowed `stack`, and aborts the process.
fn abort_with_report(stack: StackBounds) -> ! {
    let mut text = FixedText { bytes: [0; FixedText::CAPACITY], len: 0 };
    if let Some(describe) = DESCRIBE.get() {
        describe(&mut text, stack.size());
    }

    // SAFETY: write(2) and abort(3) may be called in a signal handler; the buffer is ours and
    // initialised.
    unsafe {
        libc::write(libc::STDERR_FILENO, text.bytes.as_ptr().cast(), text.len);
        libc::abort();
    }
}

/// Passes a fault to the handler that was installed before ours. If there was none, this restores
/// the default action, which ends the process when the faulting instruction runs again.
///
/// # Safety
/// The arguments must be those with which the kernel has called [`on_fault`].
unsafe fn forward_fault(
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    context: *mut libc::c_void,
) {
    type PlainHandler = extern "C" fn(libc::c_int);
    type InfoHandler = extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);

    let Some(previous) = previous_handler(signal) else {
        // SAFETY: signal(2) may be called in a signal handler.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
        return;
    };

    // SAFETY: `sa_sigaction` is the address of a function, whose type the flags determine.
    unsafe {
        if previous.sa_flags & libc::SA_SIGINFO != 0 {
            let handler: InfoHandler = std::mem::transmute(previous.sa_sigaction);
            handler(signal, info, context);
        } else {
            let handler: PlainHandler = std::mem::transmute(previous.sa_sigaction);
            handler(signal);
        }
    }
}

/// The action that `signal` had before ours, provided that it was to call a function.
fn previous_handler(signal: libc::c_int) -> Option<libc::sigaction> {
    // SAFETY: PREVIOUS was written when our handler was installed, and never since.
    let [on_sigsegv, on_sigbus] = unsafe { PREVIOUS };
    let action = if signal == libc::SIGBUS { on_sigbus } else { on_sigsegv };
    action.filter(|action| ![libc::SIG_DFL, libc::SIG_IGN].contains(&action.sa_sigaction))
}

/// A text buffer that does not allocate, for use in a signal handler. Excess text is cut off.
struct FixedText {
    bytes: [u8; FixedText::CAPACITY],
    len: usize,
}

impl FixedText {
    const CAPACITY: usize = 512;
}

impl std::fmt::Write for FixedText {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        let free_space = self.bytes.len() - self.len;
        let taken = text.len().min(free_space);
        self.bytes[self.len..self.len + taken].copy_from_slice(&text.as_bytes()[..taken]);
        self.len += taken;
        Ok(())
    }
}
