#!/usr/bin/env bash
# Measures kvd, etcd and Redis in turn, with the same machine, disk and load generators. Each
# acknowledges a write after it is on disk. Run it on a quiet machine. It ends with a table of medians.
# Usage: cluster/compare.sh "1 16 64" SECONDS
#
# KVD_BIN, GRPC_BIN: directories with kvd and kv, and with kvd-clients; default: build them
# KVD_PORT: the first of ten ports; default: 7111
# KVD_RUNS: how often each system is measured, each time with empty data directories; default: 5
set -euo pipefail
cd "$(dirname "$0")/.."
read -ra clients <<<"${1:-1 16 64}"
seconds=${2:-5}
runs=${KVD_RUNS:-5}
if ! [[ $runs =~ ^[1-9][0-9]*$ ]]; then
    echo "KVD_RUNS=$runs: give a number of runs, such as 5" >&2
    exit 2
fi

target=${CARGO_TARGET_DIR:-target}
data=$target/compare
bin=${KVD_BIN:-$(scripts/built --quiet --profile "${PROFILE:-release}" --package kvd)}
port=${KVD_PORT:-7111}
rm -rf "$data"
mkdir -p "$data"
processors=$(getconf _NPROCESSORS_ONLN)
echo "processors: $processors, load before the run: $(uptime | sed 's/.*: //')"

# Use the crate etcd-client, because etcd's own clients use gRPC, and etcd is much slower with JSON.
rust=$target/compare-client
mkdir -p "$rust" && cp -R cluster/kvd/tests/clients/rust/. "$rust"
if ! grpc=${GRPC_BIN:-$(scripts/built --quiet --release --manifest-path "$rust/Cargo.toml" \
    --target-dir "$rust/target")}; then
    echo "SKIPPED: gRPC, because the crate etcd-client cannot be built. It needs protoc"
fi

pids=()
stop() {
    if ((${#pids[@]})); then
        kill "${pids[@]}" 2>/dev/null || true # some may have ended
        wait "${pids[@]}" 2>/dev/null || true
    fi
    pids=()
}
trap stop EXIT

# The peak memory of each server since its start. Linux only.
memory() { # name
    local pid
    for pid in "${pids[@]}"; do
        awk -v name="$1" '/VmHWM/ { printf "%s, memory of a server: %d MiB\n", name, $2 / 1024 }' \
            "/proc/$pid/status" 2>/dev/null || true
    done
}

# Prints a measurement, and keeps its first number, the calls a second, for the table.
record() { # system, load, measurement
    printf '%-6s %-40s %s\n' "$1" "$2" "$3"
    printf '%s|%s|%s\n' "$1" "$2" "${3%%[!0-9]*}" >>"$data/results"
}

# The median and the 99th percentile in a result of `kv bench`.
record_latency() { # system, load, measurement
    local p50 p99
    read -r _ _ p50 _ _ p99 _ <<<"$3"
    printf '%s|ms for a %s, median|%s\n' "$1" "$2" "$p50" >>"$data/results"
    printf '%s|ms for a %s, 99th percentile|%s\n' "$1" "$2" "$p99" >>"$data/results"
}

milliseconds() { perl -MTime::HiRes=time -e 'printf "%d", time * 1000'; }

# Kills the leader five times, and measures the time until another server acknowledges a Put. The
# function start_NAME starts the server with a given id.
failover() { # name, first port
    local servers=127.0.0.1:$2,127.0.0.1:$(($2 + 1)),127.0.0.1:$(($2 + 2)) leader victim began
    for _ in 1 2 3 4 5; do
        leader=$("$bin/kv" --servers "$servers" leader)
        victim=$((${leader##*:} - $2))
        kill -9 "${pids[victim]}"
        began=$(milliseconds)
        wait "${pids[victim]}" 2>/dev/null || true
        until curl --silent --fail --max-time 0.05 --data '{"key":"YQ==","value":"Yg=="}' \
            "http://127.0.0.1:$(($2 + (victim + 1) % 3))/v3/kv/put" >/dev/null; do :; done
        record "$1" "ms without writes after the leader's crash" $(($(milliseconds) - began))
        "start_$1" $((victim + 1))
        sleep 3
    done
}

# The CPU time that all servers have used, in clock ticks. Linux only.
cpu_ticks() {
    local pid
    for pid in "${pids[@]}"; do cat "/proc/$pid/stat"; done |
        awk '{ ticks += $14 + $15 } END { print ticks }'
}

# Runs a benchmark of large Gets. Its clients compete with the servers for the processors, and
# spend much time on each answer, so this records the servers' CPU time as well as the rate.
large_gets() { # name, protocol, command...
    local ticks=0 result milliseconds
    [ ! -e /proc/self/stat ] || ticks=$(cpu_ticks)
    result=$("${@:3}")
    result=${result#*clients  }
    record "$1" "$2, Get of 1 MiB, clients: 3" "$result"
    [ -e /proc/self/stat ] || return 0

    milliseconds=$(awk -v ticks=$(($(cpu_ticks) - ticks)) -v hertz="$(getconf CLK_TCK)" \
        -v calls=$((${result%%[!0-9]*} * seconds)) \
        'BEGIN { if (calls) printf "%.2f", 1000 * ticks / hertz / calls }')
    echo "$1|ms of the servers' CPU for a Get of 1 MiB, $2|$milliseconds" >>"$data/results"
}

# Waits for the servers, then measures.
measure() { # name, first port
    local servers=127.0.0.1:$2,127.0.0.1:$(($2 + 1)),127.0.0.1:$(($2 + 2)) count call result
    local bench=("$bin/kv" --servers "$servers" bench --seconds "$seconds")
    until "$bin/kv" --servers "$servers" put ready yes 2>/dev/null; do sleep 0.2; done
    for count in "${clients[@]}"; do
        result=$("${bench[@]}" --clients "$count")
        record "$1" "JSON, Put, clients: $count" "$result"
        [ "$count" != "${clients[0]}" ] || record_latency "$1" "Put, clients: $count" "$result"
    done
    record "$1" "JSON, Get, clients: $count" "$("${bench[@]}" --clients "$count" --reads)"
    if [ -n "$grpc" ]; then
        for count in "${clients[@]}"; do
            "$grpc/kvd-clients" bench "$count" "$seconds" "$servers" |
                while read -r call _ _ result; do
                    record "$1" "gRPC, $call, clients: $count" "$result"
                done
        done
        # One client for each server.
        large_gets "$1" gRPC "$grpc/kvd-clients" gets 3 "$seconds" "$servers" $((1 << 20))
    fi
    large_gets "$1" JSON "${bench[@]}" --clients 3 --reads --size $((1 << 20))
}

resp() { # name, port
    local run count at_once requests call result
    for run in "64 1 50000" "256 1 50000" "256 16 500000"; do
        read -r count at_once requests <<<"$run"
        redis-benchmark -p "$2" -t set,get -c "$count" -P "$at_once" -q \
            -n $((requests * seconds / 5)) 2>/dev/null | tr '\r' '\n' | grep requests |
            while read -r call result; do
                record "$1" "RESP, ${call%:}, clients: $count, pipeline: $at_once" "$result"
            done
    done
}

# Prints the median of each row's results. Of two middle values, it takes the lower.
summary() {
    awk -F '|' -v method="Medians of $runs runs on $processors processors, with $versions." '
        !($2 in seen) { seen[$2]; loads[++count] = $2 }
        {
            # An insertion sort, because POSIX awk has no other.
            for (at = ++size[$1, $2]; at > 1 && sorted[$1, $2, at - 1] + 0 > $3 + 0; at--)
                sorted[$1, $2, at] = sorted[$1, $2, at - 1]
            sorted[$1, $2, at] = $3
        }
        function cell(name, load,    text) {
            text = sorted[name, load, int((size[name, load] + 1) / 2)]
            while (match(text, /[0-9][0-9][0-9][0-9](,|$)/))
                text = substr(text, 1, RSTART) "," substr(text, RSTART + 1)
            return text
        }
        END {
            print "\n| calls a second, or ms | kvd | etcd | Redis |\n|---|---|---|---|"
            # Two passes: first the rates, then the times.
            for (row = 0; row < 2 * count; row++) {
                load = loads[row % count + 1]
                if ((load ~ /^ms /) != (row >= count)) continue
                printf "| %s | %s | %s | %s |\n", load, cell("kvd", load), cell("etcd", load),
                    cell("Redis", load)
            }
            print "\n" method
        }' "$data/results"
}

start_etcd() { # id
    local at=http://127.0.0.1
    local peers=1=$at:$((port + 3)),2=$at:$((port + 4)),3=$at:$((port + 5))
    local client=$at:$((port + $1 - 1)) peer=$at:$((port + $1 + 2))
    etcd --name "$1" --data-dir "$data/servers/etcd-$1" \
        --initial-cluster "$peers" --initial-advertise-peer-urls "$peer" \
        --listen-peer-urls "$peer" --advertise-client-urls "$client" \
        --listen-client-urls "$client" >>"$data/etcd-$1.log" 2>&1 &
    pids[$1 - 1]=$!
}

run_etcd() {
    for id in 1 2 3; do start_etcd "$id"; done
    measure etcd "$port"
    memory etcd
    failover etcd "$port"
}

members=1=127.0.0.1:$((port + 6)),2=127.0.0.1:$((port + 7)),3=127.0.0.1:$((port + 8))
start_kvd() { # id
    "$bin/kvd" --id "$1" --cluster "$members" --data "$data/servers/kvd-$1" \
        >/dev/null 2>>"$data/kvd-$1.log" &
    pids[$1 - 1]=$!
}

run_kvd() {
    local leader
    for id in 1 2 3; do
        "$bin/kvd" init --id "$id" --cluster "$members" --data "$data/servers/kvd-$id" >/dev/null
    done
    for id in 1 2 3; do start_kvd "$id"; done
    measure kvd $((port + 6))
    if command -v redis-benchmark >/dev/null; then
        leader=$("$bin/kv" --servers "${members//[1-3]=/}" leader)
        resp kvd "${leader#*:}"
    fi
    memory kvd
    failover kvd $((port + 6))
}

run_redis() {
    redis-server --port $((port + 9)) --bind 127.0.0.1 --dir "$data/servers" --save '' \
        --appendonly yes --appendfsync always >>"$data/redis.log" 2>&1 &
    pids+=($!)
    until redis-cli -p $((port + 9)) ping >/dev/null 2>&1; do sleep 0.1; done
    resp Redis $((port + 9))
    memory Redis
}

systems=(kvd)
versions="kvd $("$bin/kvd" --version | sed 's/.* //')"
if command -v etcd >/dev/null; then
    ETCD_UNSUPPORTED_ARCH=$(uname -m)
    export ETCD_UNSUPPORTED_ARCH
    systems+=(etcd)
    versions+=", etcd $(etcd --version | sed -n 's/^etcd Version: //p')"
else
    echo "SKIPPED: etcd is not installed"
fi
if command -v redis-server >/dev/null && command -v redis-benchmark >/dev/null; then
    systems+=(redis)
    versions+=", Redis $(redis-server --version | sed 's/.* v=\([^ ]*\).*/\1/')"
else
    echo "SKIPPED: redis-server or redis-benchmark is not installed"
fi

# The systems take turns, so that a slow phase of the machine does not fall on one of them alone.
for ((round = 1; round <= runs; round++)); do
    echo "run $round of $runs"
    for system in "${systems[@]}"; do
        mkdir "$data/servers"
        "run_$system"
        stop
        rm -r "$data/servers"
    done
done
summary
