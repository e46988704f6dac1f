// Runs in the page of `lab play`. Moves a crash step by step, and returns the median time in
// milliseconds from a change of the schedule to the new picture.
async (servers, seconds) => {
  const runs = 21;
  const latencies = [];
  for (let run = 0; run < runs; run++) {
    plan = {
      ...START.scenes[0],
      servers,
      duration_ms: seconds * 1000,
      operations: seconds * 8,
      faults: [{ at_ms: 1500 + 100 * run, lasts_ms: 1000, kind: "crash", who: { server: 0 } }],
    };
    await ask("/run");
    latencies.push(Number(document.body.dataset.took));
  }
  return latencies.sort((a, b) => a - b)[(runs - 1) / 2];
}
