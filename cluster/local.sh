#!/usr/bin/env bash
# Three servers on this machine until Ctrl-C. Their data stays under target/cluster.
set -euo pipefail
cd "$(dirname "$0")/.."

data=${CARGO_TARGET_DIR:-target}/cluster
members=1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003
# With `lab`, which draws the timeline, the build shares its crates with that of the tests.
bin=$(scripts/built --profile "${PROFILE:-test}" --package kvd --package lab)
mkdir -p "$data"

pids=()
stop() {
    trap - EXIT INT TERM
    kill "${pids[@]}" 2>/dev/null || true # Ctrl-C has reached them already
    wait
    echo "stopped; the data is in $data"
}
trap stop EXIT
trap 'exit 0' INT TERM
for id in 1 2 3; do
    "$bin/kvd" --id "$id" --cluster "$members" --data "$data/$id" \
        --record "$data/events" \
        >/dev/null 2>>"$data/$id.log" &
    pids+=($!)
done

until leader=$("$bin/kv" leader 2>/dev/null); do
    for id in 1 2 3; do
        if ! kill -0 "${pids[id - 1]}" 2>/dev/null; then
            echo "server $id has stopped:" >&2
            tail -n 3 "$data/$id.log" >&2
            exit 1
        fi
    done
    sleep 0.1
done

cat <<END
Three servers run at 127.0.0.1:7001, 7002 and 7003; $leader leads. In another terminal:
  redis-cli -c -p 7001 set greeting hello
  etcdctl --endpoints 127.0.0.1:7003 get greeting
  curl -s 127.0.0.1:7002/v3/kv/range -d '{"key": "Z3JlZXRpbmc="}'
  $bin/kv get greeting
Ctrl-C stops them. Logs and data are in $data. To see what they do as a timeline:
  cargo lab page $data/events
END
wait
