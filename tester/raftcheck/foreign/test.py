#!/usr/bin/env python3
"""Runs the tests of lab 3 on other people's Raft libraries. README.md explains it.

Writes a handout to target/foreign, puts the driver in the place of the learner's Raft, builds it
once with all adapters, and sorts the failures of each adapter by their kind.
Exit status: 0 if all adapters are as expected, 1 if one is not, 2 if the tests could not be run.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]

KINDS = SAFETY, PANIC, FIGURE_2, BUDGET = "safety", "panic", "Figure 2", "budget"

# Checks of the course's limits for RPCs, bytes and time.
OVER_BUDGET = re.compile(r"too many|too large|at most \d|are allowed|requests can be answered")

Record = dict[str, Any]


def give_up(message: str) -> NoReturn:
    print(f"test-foreign: {message}", file=sys.stderr)
    sys.exit(2)


@dataclass(frozen=True)
class Adapter:
    """A source file with a function `start`, and the lines of its opening comment."""

    path: Path
    dependencies: list[str]
    expected: list[str]

    @staticmethod
    def read(path: Path) -> Adapter:
        if not re.fullmatch(r"[a-z][a-z0-9_]*\.rs", path.name):
            give_up(f"{path}: the name of an adapter is that of a Rust module, such as my_raft.rs")
        try:
            text = path.read_text(encoding="utf-8-sig")
        except (OSError, UnicodeDecodeError) as error:
            give_up(f"{path}: {error}")

        def lines(word: str) -> list[str]:
            return [it.strip() for it in re.findall(rf"^//! {word}: (.*)$", text, re.MULTILINE)]

        def from_adapter(match: re.Match[str]) -> str:
            return f"path = {quoted((path.parent / match[1]).resolve())}"

        found = [re.sub(r'\bpath *= *"([^"]*)"', from_adapter, it) for it in lines("dependency")]
        return Adapter(path.resolve(), found, lines("expected"))

    @property
    def name(self) -> str:
        return self.path.stem


def quoted(path: Path) -> str:
    """The path as a string of Rust or TOML."""
    return json.dumps(str(path), ensure_ascii=False)


def files_of(folder: Path) -> dict[Path, bytes]:
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder): path.read_bytes() for path in files}


def write_tree(tree: Path, adapters: list[Adapter]) -> None:
    """Writes the handout with the driver. Unchanged files stay, so cargo builds little again."""
    with tempfile.TemporaryDirectory() as scratch:
        out = Path(scratch) / "labs"
        command = ["cargo", "run", "--quiet", "--package", "handout", "--", "--track", "course"]
        command += ["--labs", "3", "--solved", "1-2,4-5c", "--out", str(out)]
        if subprocess.run(command, cwd=ROOT, stdout=subprocess.DEVNULL, check=False).returncode:
            give_up("the handout could not be written")
        files = {path: data for path, data in files_of(out).items() if path.parts[0] != ".git"}
    files.update({"raft/src" / path: data for path, data in files_of(HERE / "driver").items()})
    modules = "".join(f"#[path = {quoted(it.path)}]\nmod {it.name};\n" for it in adapters)
    starts = ", ".join(f'("{it.name}", {it.name}::start)' for it in adapters)
    files[Path("raft/src/raft/adapters.rs")] = (
        f"use super::library::{{Library, Start}};\n{modules}"
        "type Starter = fn(Start) -> Box<dyn Library>;\n"
        f"pub(super) const ALL: &[(&str, Starter)] = &[{starts}];\n"
    ).encode()
    needed = ["parking_lot.workspace = true", "raftcheck.workspace = true"]
    needed += [line for adapter in adapters for line in adapter.dependencies]
    heading, manifest = "[dependencies]\n", Path("raft/Cargo.toml")
    added = heading + "".join(f"{line}\n" for line in dict.fromkeys(needed))
    files[manifest] = files[manifest].replace(heading.encode(), added.encode(), 1)
    if (tree / "Cargo.lock").is_file():
        del files[Path("Cargo.lock")]  # cargo has added the libraries, which takes the registry
    for name, data in files.items():
        path = tree / name
        if not path.is_file() or path.read_bytes() != data:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)


def build(tree: Path, target: Path) -> Path:
    """Builds the tests of lab 3, and returns their program."""
    command = ["cargo", "test", "--no-run", "--test", "lab", "--target-dir", str(target)]
    command += ["--message-format", "json-render-diagnostics"]
    built = subprocess.run(command, cwd=tree / "raft", stdout=subprocess.PIPE, check=False)
    programs = [json.loads(line).get("executable") for line in built.stdout.splitlines()]
    if built.returncode or not any(programs):
        give_up("the tests could not be built")
    return Path(next(filter(None, programs)))


def kind_of(record: Record) -> str:
    """The kind of a failure."""
    what, at = record["what"], record.get("at") or ""
    if record.get("broke_safety"):
        return SAFETY
    if record["kind"] == "invariant broken":
        return FIGURE_2
    if record["kind"] == "task panic" and not at.startswith(("raft/tests/", "tester/src/")):
        return PANIC
    return BUDGET if OVER_BUDGET.search(what) else FIGURE_2


def run(program: Path, adapter: Adapter, test: str, seeds: int, folder: Path) -> list[Record]:
    """Runs the tests whose names contain `test`. Their output goes to a file in `folder`."""
    summary, output = folder / f"{adapter.name}.jsonl", folder / f"{adapter.name}.txt"
    summary.write_text("")
    variables = {"LAB_FOREIGN": adapter.name, "LAB_SUMMARY": str(summary), "LAB_SHRINK": "0"}
    if seeds > 1:
        variables["LAB_SEEDS"] = str(seeds)
    with output.open("wb") as out:
        environment = {**os.environ, **variables}
        subprocess.run([program, test], env=environment, stdout=out, stderr=out, check=False)
    records = [json.loads(line) for line in summary.read_text(encoding="utf-8").splitlines()]
    text = output.read_text(encoding="utf-8", errors="replace")
    if "test result: " not in text or "not run, because" in text:
        give_up(f"{adapter.name}: the tests have not all run: see {output}")
    if not records:
        give_up(f"no test has {test!r} in its name")
    return sorted(records, key=lambda record: (record["test"], record["seed"]))


def judge(adapter: Adapter, records: list[Record], program: Path) -> bool:
    """Prints the first failure of each test and kind. Returns whether all is as expected."""
    failed = [record for record in records if record["verdict"] != "pass"]
    of = {kind: [it for it in failed if kind_of(it) == kind] for kind in KINDS}
    counts = ", ".join(f"{kind} {len(runs)}" for kind, runs in of.items())
    print(f"\n{adapter.name}: {len(records) - len(failed)} of {len(records)} runs pass; {counts}")
    for kind, runs in of.items():
        for test in dict.fromkeys(record["test"] for record in runs):
            first, *more = [record for record in runs if record["test"] == test]
            seeds = f"seed {first['seed']}" + (f" and {len(more)} more" if more else "")
            what = re.sub(r"^.*?\(seed \d+\).*?: ", "", first["what"])
            print(f"  {kind}: {test} ({seeds}): {what}")
    if failed:
        first = next(record for runs in of.values() for record in runs)
        variables = f"LAB_FOREIGN={adapter.name} LAB_SEED={first['seed']}"
        print(f"  report and page: {variables} {shlex.quote(str(program))} {first['test']}")
    broken = {record.get("at") for record in of[SAFETY]}
    if adapter.expected:
        is_as_expected = broken.issuperset(adapter.expected)
        found = "is found" if is_as_expected else "IS NOT FOUND"
        print(f"  the known bug {found}: {', '.join(adapter.expected)}")
        return is_as_expected
    is_sound = not of[SAFETY] and not of[PANIC]
    print("  no rule of safety is broken" if is_sound else "  FAILED")
    return is_sound


def main() -> int:
    parser = argparse.ArgumentParser(description="Runs the tests of lab 3 on Raft libraries.")
    parser.add_argument("adapters", nargs="*", type=Path, help="default: those in adapters/")
    parser.add_argument("--test", default="", help="only tests whose names contain this")
    parser.add_argument("--seeds", type=int, default=1, help="runs of each test (default: 1)")
    parser.add_argument("--target-dir", type=Path, help="default: target/foreign/build")
    asked = parser.parse_args()
    if asked.seeds < 1:
        give_up("--seeds must be at least 1")
    paths = asked.adapters or sorted(HERE.glob("adapters/*.rs"))
    adapters = [Adapter.read(path.expanduser()) for path in paths]  # zsh keeps `ADAPTER=~/…`
    if len({adapter.name for adapter in adapters}) < len(adapters):
        give_up("two adapters have the same name")
    folder = ROOT / "target" / "foreign"
    write_tree(folder / "labs", adapters)
    program = build(folder / "labs", (asked.target_dir or folder / "build").resolve())
    results = [
        judge(adapter, run(program, adapter, asked.test, asked.seeds, folder), program)
        for adapter in adapters
    ]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
