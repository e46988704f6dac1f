"""Compares what a client has reported with what kvd has executed.

usage: count.py PORT CALLS RUN once|repeats

Call number N of the run has written the key count/RUN/N, so the version of this key is the number
of its executions. CALLS has a line "call N ok" or "call N error TEXT" for each call. With
`repeats`, the library is known to repeat writes.
"""

import base64
import http.client
import json
import sys
from pathlib import Path

MIN_CALLS = 200


def executions(port: int, run: str) -> dict[int, int]:
    """The version of each key of the run, by the number of its call."""
    key, end = (base64.b64encode(f"count/{run}{sign}".encode()).decode() for sign in "/0")
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request("POST", "/v3/kv/range", json.dumps({"key": key, "range_end": end}))
    answer = json.load(connection.getresponse())
    assert "header" in answer, answer
    return {
        int(base64.b64decode(entry["key"]).rsplit(b"/")[-1]): int(entry["version"])
        for entry in answer.get("kvs", [])
    }


def main() -> None:
    port, path, run, promise = sys.argv[1:]
    lines = Path(path).read_text(errors="replace").splitlines()
    words = (line.split(" ", 2) for line in lines if line.startswith("call "))
    calls = {int(number): report for _, number, report in words}
    versions = executions(int(port), run)
    twice = [number for number in calls if versions.get(number, 0) > 1]
    problems = [f"call {n} was executed {versions[n]} times" for n in twice if promise == "once"]
    for number, report in calls.items():
        if report == "ok" and number not in versions:
            problems.append(f"call {number} was acknowledged, and not executed")
        if "nothing happened" in report and number in versions and promise == "once":
            problems.append(f"call {number} was executed: {report}")
    if len(calls) < MIN_CALLS or "ok" not in list(calls.values())[-5:]:
        problems += [*lines[-5:], "the client has ended early, or writes no more"]
    errors = sum(report != "ok" for report in calls.values())
    summary = f"{len(calls)} calls, {errors} errors, {len(twice)} executed twice"
    print(*problems, summary, sep="\n")
    sys.exit(bool(problems))


main()
