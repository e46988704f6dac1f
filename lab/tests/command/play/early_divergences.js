// Runs in the page of `lab play`. Adds each kind of fault, and an operation, to a plain run.
// Evaluates to the changes that have had no effect, or an effect before their time.
(async () => {
  const at_ms = 2500;
  const who = { server: 1 };
  const faults = [
    { kind: "crash", who },
    { kind: "crash-at-switch", who, nth: 9 },
    { kind: "crash-in-write", who, nth: 2, written: 500 },
    { kind: "slow-disk", who, write_us: 20000 },
    { kind: "hanging-disk", who },
    { kind: "failing-disk", who, nth: 2, written: 0 },
    { kind: "pause", who },
    { kind: "held-tasks", one_in: 4, longest_ms: 20 },
    { kind: "clock-jump", who, forward_ms: 900 },
    { kind: "clock", who, percent: 300 },
    { kind: "isolate", who },
    { kind: "mute", who },
    { kind: "deaf", who },
    { kind: "partition", one: [0] },
    { kind: "cut", pairs: [[0, 1]] },
    { kind: "star", center: 0 },
    { kind: "chain" },
    { kind: "missing-link", from: 0, to: 1 },
    { kind: "flap", who, period_ms: 100 },
    { kind: "slow-link", from: 0, to: 1, latency_ms: 50 },
    { kind: "slow-server", who, delay_ms: 50 },
    { kind: "links", loss: 50 },
    { kind: "clients", loss: 50 },
    { kind: "unreliable" },
    { kind: "reordering" },
    { kind: "long-delays" },
  ];
  const changes = [
    ...faults.map((fault) => ({ faults: [{ at_ms, lasts_ms: 800, ...fault }] })),
    { placed: [{ at_ms, server: 1, value: 7 }] },
  ];

  // The page runs the schedule `plan`, and sets `split` to the time of the first difference from
  // the run `base`.
  const early = [];
  for (const servers of [3, 5]) {
    plan = { ...START.scenes[0], servers };
    await ask("/run");
    const plainRun = remember();
    const plainSchedule = JSON.stringify(plan);

    for (const change of changes) {
      plan = { ...JSON.parse(plainSchedule), ...structuredClone(change) };
      base = plainRun;
      await ask("/run");
      if (split === null || split < at_ms * MS) early.push([servers, plan.faults, split]);
    }
  }
  return early;
})()
