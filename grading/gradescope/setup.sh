#!/usr/bin/env bash
# Prepares the image of a Gradescope autograder: Gradescope runs this once, with a network, after it
# has unpacked autograder.zip to /autograder/source. The script `pack` beside this one makes that
# file (docs/teaching/gradescope.md).
set -euo pipefail
source=${AUTOGRADER:-/autograder}/source

has_tools() { command -v cc && command -v curl && command -v git; }
if command -v apt-get >/dev/null && ! has_tools >/dev/null; then
    apt-get update
    apt-get install -y --no-install-recommends build-essential ca-certificates curl git
fi
if ! command -v cargo >/dev/null && [ ! -x "$HOME/.cargo/bin/cargo" ]; then
    curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal
fi
export PATH="$HOME/.cargo/bin:$PATH"

cd "$source/labs"
cargo build --package staff

# Downloads and builds what all submissions share, so that grading needs no network.
target/debug/staff grade --points ../grade.toml --prepare --out "$source/first"
