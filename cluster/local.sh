#!/usr/bin/env bash
# Builds kvd, and runs three servers on this machine until Ctrl-C. Their data stays under
# target/cluster.
set -euo pipefail
cd "$(dirname "$0")/.."

data=${CARGO_TARGET_DIR:-target}/cluster
# With `lab`, which draws the timeline, the build shares its crates with that of the tests.
bin=$(scripts/built --profile "${PROFILE:-test}" --package kvd --package lab)

echo "The client kv is $bin/kv. To see the servers' timeline: cargo lab page $data/events"
exec "$bin/kvd" local --record "$data/events" "$data"
