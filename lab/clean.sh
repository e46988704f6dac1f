#!/bin/sh
# `make clean`: deletes all builds, and all of target/, which also has the files of runs and the
# data of trial servers. Only the runs that you have saved in `make play` stay, because no command
# can make them again.
set -eu
cd -P "$(dirname "$0")/.."

# The workspace of the model solutions has a build folder of its own, whatever the user has set.
# shellcheck source=/dev/null
[ ! -f .cargo/environment ] || . .cargo/environment
metadata=$(cargo metadata --no-deps --offline --format-version 1)
target=$(printf '%s\n' "$metadata" | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')

# Cargo would delete only the link, and the folder behind it may hold other files too.
for folder in "$target" target; do
    if [ -L "$folder" ]; then
        echo "$folder is a link, so nothing is deleted. Empty $(readlink "$folder") yourself" >&2
        exit 2
    fi
done

# Collect what stays in the arguments. The tag marks a folder as cargo's, which does not write it
# again if the folder exists.
set --
for folder in "$target" "$PWD/target" "$PWD/target/solutions/target"; do
    [ -d "$folder/lab/saved" ] || continue
    [ "$folder/lab/saved" != "${1-}" ] || continue # the first two are usually the same
    set -- "$@" "$folder/lab/saved"
    [ ! -f "$folder/CACHEDIR.TAG" ] || set -- "$@" "$folder/CACHEDIR.TAG"
    echo "Your saved runs stay in $folder/lab/saved."
done

# Cargo deletes its folder as a whole, so these files wait beside it.
if [ $# -gt 0 ]; then
    kept=$(mktemp saved-runs.XXXXXX)
    tar -cPf "$kept" "$@"
    trap 'tar -xpPf "$kept" && rm "$kept"' EXIT
    trap 'exit 130' INT TERM HUP
fi

cargo clean
# Some tools write there even if cargo builds elsewhere.
rm -rf target
