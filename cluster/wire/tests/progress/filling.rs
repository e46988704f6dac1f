//! Fills a service's state before the load rises, so that snapshots and shards have a real size.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, sleep_until};

use crate::environment::{Environment, SECOND};
use crate::load::Load;
use crate::services::Service;
use crate::workload::Request;

/// The writes that bring the state to the size that the environment asks for.
pub(crate) struct Filling {
    value_bytes: usize,
    writes_per_second: f64,
    pub(crate) duration: Duration,
}

impl Filling {
    pub(crate) fn plan(environment: &Environment) -> Filling {
        const MIN_VALUES: usize = 8;
        const MAX_VALUE_BYTES: usize = 32_000;
        const MAX_WRITES_PER_SECOND: f64 = 50.0;

        let value_bytes = (environment.state_bytes / MIN_VALUES).min(MAX_VALUE_BYTES);
        let values = environment.state_bytes / value_bytes;
        let half_a_link = environment.bandwidth as f64 / 2.0;
        let writes_per_second = (half_a_link / value_bytes as f64).min(MAX_WRITES_PER_SECOND);
        let duration = SECOND.mul_f64(values as f64 / writes_per_second);
        Filling { value_bytes, writes_per_second, duration }
    }
}

/// Writes to random keys until `end`, with enough clients for each call to take a whole timeout.
pub(crate) fn fill_state<S: Service>(load: &Arc<Load<S>>, end: Instant) {
    let environment = &load.group.environment;
    let rate = Filling::plan(environment).writes_per_second;
    let count = (rate * environment.timeout.as_secs_f64()) as usize;
    let clients = load.start_clients(count, rate, |environment| {
        let key = Some(labrt::random_u64() as u32);
        Request { key, ..Request::write(Filling::plan(environment).value_bytes) }
    });
    clients.stop_at(end);
    sleep_until(end);
}
