//! The unit of time in traces and histories.

/// A time since the start of a run, or a duration, in nanoseconds.
pub(crate) type Nanos = u64;

pub(crate) const MICROSECOND: Nanos = 1000;
pub(crate) const MILLISECOND: Nanos = 1000 * MICROSECOND;
pub(crate) const SECOND: Nanos = 1000 * MILLISECOND;

/// The time at which every run starts. As the lower bound of a search, it excludes nothing.
pub(crate) const RUN_START: Nanos = 0;

/// Converts a time to seconds, for display.
pub(crate) fn as_seconds(time: Nanos) -> f64 {
    time as f64 / SECOND as f64
}

/// A time as the steps of a story write it, such as `1.4852 s`.
pub(crate) fn format_time(time: Nanos) -> String {
    format!("{:.4} s", as_seconds(time))
}

/// A duration as the steps of a story write it, such as `2.5 s`.
pub(crate) fn format_duration(duration: Nanos) -> String {
    format!("{:.1} s", as_seconds(duration))
}
