#!/bin/sh
# `make clean`: deletes all builds, and the files that runs and tools have written to target/. Only
# the runs that you have saved in `make play` stay, because no command can make them again.
set -eu
cd "$(dirname "$0")/.."

metadata=$(cargo metadata --no-deps --offline --format-version 1)
target=$(printf '%s\n' "$metadata" | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')

# Cargo deletes its folder as a whole, so the saved runs wait beside it. The tag marks that folder
# as cargo's, which does not write it again if the folder exists.
if [ -d "$target/lab/saved" ]; then
    kept=$(mktemp -d saved-runs.XXXXXX)
    trap 'mkdir -p "$target" && cp -Rp "$kept/." "$target" && rm -r "$kept"' EXIT
    trap 'exit 130' INT TERM HUP
    mkdir "$kept/lab"
    cp -Rp "$target/lab/saved" "$kept/lab"
    [ ! -f "$target/CACHEDIR.TAG" ] || cp -p "$target/CACHEDIR.TAG" "$kept"
    echo "Your saved runs stay in $target/lab/saved."
fi

cargo clean
# Some tools write there even if cargo builds elsewhere.
rm -rf target
