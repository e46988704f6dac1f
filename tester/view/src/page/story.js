// The first view of a run that has a story, be it a failure, an experiment or a run of `lab play`:
// numbered steps, and a timeline with only what they mention. One button unfolds everything else.
const MARK = 9; // the radius of a step's mark, in pixels
// A scripted run (lesson.js, play.js) is short and slow enough to be drawn whole and to scale.
let isScripted = false;
let isPlain = false; // whether the first view is shown
let steps = [], cause = null; // `cause` is a step, if the story knows where things went wrong
let storyCalls = new Set(); // the calls that steps describe, which are drawn with thick lines
let mentioned = new Set(); // these, and the other calls and operations that belong to a step
let shades = []; // { lane, label, from, to, isCut }: the faults of single nodes
let detail = 0; // the highest `rank` of a call for which the first view has room

// A clerk repeats its request at one server after another.
const isOfClerk = (call) => lanes[call.from]?.kind === 1;
const receiverOf = (call) => (isOfClerk(call) ? "any" : call.to);
const isSameRequest = (a, b) => a.requestText === b.requestText && a.method === b.method &&
  a.from === b.from && receiverOf(a) === receiverOf(b);
const isRoutine = (call) => call.heartbeat || call.retry;

function takeStory() {
  const laneOf = (name) => lanes.find((lane) => lane.name === name)?.id ?? -1;
  // A step is as close to its event as a test can poll, which is far less than a message takes.
  const flights = calls.filter((c) => c.arrived > c.t).map((c) => c.arrived - c.t);
  const slack = Math.max(1e3, flights.reduce((a, b) => Math.min(a, b), 2e7) / 8);
  const isAt = (step, lane, t) => lane === step.lane && t !== null && Math.abs(t - step.t) <= slack;
  steps = (D.story?.steps ?? []).map((told, id) => {
    const step = { kind: "step", id, t: told.t, words: told.text, lane: laneOf(told.nodes[0]) };
    const own = lanes[step.lane]?.ops ?? [];
    step.call = calls.find((call) => call.number === told.call);
    // One operation returns at the moment at which the next one is called.
    const open = own.filter((op) => op.t <= step.t + slack && step.t <= (op.ret ?? step.t) + slack);
    step.op = open.find((op) => step.words.includes(text(op.request))) ??
      (step.call ? open.findLast((op) => op.t <= step.call.t + slack) : open[0]);
    step.majority = majorityOf(step);
    return step;
  });
  cause = steps[D.story?.cause] ?? null;
  storyCalls = new Set(steps.map((step) => step.call).filter(Boolean));
  const isEvent = (c, step) =>
    isAt(step, c.to, c.arrived) || !c.heartbeat && isAt(step, c.from, c.t);
  // Repetitions that have no effect matter only if they never lead to an answer.
  const isRepetition = (c, { call, op }) => isSameRequest(c, call) &&
    (op?.ret ? !isRoutine(c) && c.t >= op.t - slack && c.t < op.ret : isRoutine(c) || isOfClerk(c));
  const belongs = (c) => steps.some((step) => (step.call ? isRepetition : isEvent)(c, step));
  const ofSteps = steps.flatMap((step) => [step.op, ...step.majority]);
  mentioned = new Set([...storyCalls, ...calls.filter(belongs), ...ofSteps]);
  shades = notes.filter(isPartition).flatMap(sidesOf);
}

// The calls whose replies a leader had when it was elected, or when it committed an entry: for each
// other server, the last one since the server became a candidate, or since it appended the entry.
function majorityOf({ words, lane, t }) {
  const entry = /commits entry (\d+) of T\d+ as leader/.exec(words)?.[1];
  if (lane < 0 || !entry && !words.includes("becomes leader")) return [];
  const own = lanes[lane].states.filter((state) => state.t <= t), term = own.at(-1)?.term;
  const since = own.find((it) => it.term === term && (!entry || it.last >= entry))?.t ?? t;
  const counts = (call) => call.from === lane && call.end === 1 && call.t >= since &&
    call.ended <= t && !entry === D.methods[call.method].includes("Vote");
  // A heartbeat counts only if no request with entries was answered.
  const answered = calls.filter(counts).sort((a, b) => b.heartbeat - a.heartbeat);
  return [...new Map(answered.map((call) => [call.to, call])).values()];
}

// ---- what the first view shows ----
const isPartition = (note) => note.fault && rowsOfNotes[note.row].startsWith("Faults");

// The servers that a note such as `partition = [2] [0 1] / crash = [3]` separates from most others.
function sidesOf(note) {
  const group = /G(\d+)/.exec(rowsOfNotes[note.row])?.[1] ?? 0;
  const laneOf = (server) => lanes.find((lane) => lane.name === `server-${group}-${server}`);
  const lists = [...note.label.replace(/crash.*/, "").matchAll(/\[([\d ]+)\]/g)];
  const sides = lists.map(([, list]) => list.split(" ").map(laneOf).filter(Boolean));
  const isSmall = (side) => sides.some((other) => other !== side && other.length >= side.length);
  return sides.filter(isSmall).flatMap((side) => side.map((lane) => {
    const others = side.filter((it) => it !== lane).map((it) => it.short).join(", ");
    const label = others ? `cut off, with ${others}` : "cut off";
    return { lane: lane.id, label, from: note.t, to: note.end, isCut: true };
  }));
}

function rank(call) {
  if (mentioned.has(call)) return 0;
  if (isRoutine(call)) return 3;
  return /Vote|Snapshot|TimeoutNow/.test(D.methods[call.method]) ? 1 : 2;
}

// Adds elections and snapshots, and then all but the routine calls, while they are few.
function chooseDetail(t0, t1) {
  const counts = [0, 0, 0, 0], crowd = isScripted ? 100 : 14;
  for (let i = firstAt(calls, t0); i < calls.length && calls[i].t <= t1; i++) {
    if (laneShown(calls[i].from) && laneShown(calls[i].to)) counts[rank(calls[i])]++;
  }
  detail = counts[1] + counts[2] <= crowd ? 2 : counts[1] <= crowd ? 1 : 0;
}

function isInFirstView(it) {
  switch (it.kind) {
    // In the playground, the bars of the clients say the same as their steady stream of calls.
    case "call": return rank(it) <= (play.isOn && isOfClerk(it) ? 0 : detail);
    case "op": return isScripted || mentioned.has(it);
    case "stall": return isStep(it);
    case "note": return !isScripted && it.fault && !isPartition(it) &&
      it.t <= steps.at(-1).t && endOfNote(it) >= steps[0].t;
    case "mark": return kindsOf(it)[0] === "life" ||
      kindsOf(it)[0] === "snap" && (isScripted || /snapshot/i.test(storyText()));
    default: return true;
  }
}

const storyText = () => steps.map((step) => step.words).join(" ");
const mentionsShard = (shard) => new RegExp(`shard:? ${shard}\\b`).test(storyText());
// Red marks where things went wrong, or else where that was noticed.
const harmStep = () => (D.story?.endsWell ? null : steps.at(-1));
function isWrong(op) {
  if (!isPlain) return op.marked;
  return op === (play.isOn ? wrongAnswer() : cause?.op ?? harmStep()?.op);
}

// ---- plain values ----
// Tests write values that are hard to compare by eye. The story calls those in JSON A, B, C, in the
// order in which they appear, and shows of a random number only the digits that set it apart.
const IN_JSON = /"\{(?:\\"\w+\\":-?\d+,?)+\}"|\{(?:"\w+":-?\d+,?)+\}/g;
const letters = new Map(), endings = new Map();
function letterOf(json) {
  const value = json.replace(/^"|\\|"$/g, ""), count = letters.size;
  const next = String.fromCharCode(65 + count % 26) + (Math.floor(count / 26) || "");
  if (!letters.has(value)) letters.set(value, next);
  return letters.get(value);
}
function endingOf(number) {
  let digits = 3;
  const isTaken = (ending) => (endings.get(ending) ?? number) !== number;
  while (digits < number.length && isTaken(number.slice(-digits))) digits++;
  endings.set(number.slice(-digits), number);
  return `…${number.slice(-digits)}`;
}
const plain = (words) => words.replace(IN_JSON, letterOf)
  .replace(/\bInt\((-?\d+)\)/g, "$1").replace(/(?<![\w.])\d{12,}\b/g, endingOf)
  .replace(/\{outcome: (Ok\(\(\)\)|Err\(\w+\))\}/g, "$1")
  .replaceAll("Ok(())", "OK").replace(/\bErr\((\w+)\)/g, "Err$1");

// ---- the list of steps ----
function labelled(id, label, sentence) {
  const paragraph = Object.assign(element("p", ""), { id });
  paragraph.append(element("b", "", `${label}: `), sentence);
  return paragraph;
}

function listStory() {
  $("story").hidden = !steps.length;
  if (!steps.length) return;
  const list = element("ol", "");
  for (const step of steps) {
    const kind = step === (cause ?? harmStep()) ? "wrong" : step === harmStep() ? "noticed" : "";
    const item = element("li", kind), button = element("button", "");
    button.append(element("i", "", step.id + 1));
    if (!isScripted) button.append(element("time", "", inTenths(step.t)), " ");
    if (step === cause) button.append(element("b", "", "Here it goes wrong: "));
    button.append(plain(step.words));
    button.onclick = () => goToStep(step);
    item.append(button);
    list.append(item);
  }
  $("story").replaceChildren(element("h2", "", D.story.title), list);
  const faults = D.story.faults.join("; ");
  if (faults) $("story").append(labelled("faults", "Faults in force", faults));
  if (letters.size) {
    const key = element("details", "");
    key.append(element("summary", "", "Capital letters stand for long values"));
    key.ontoggle = () => key.replaceChildren(key.firstChild,
      ...[...letters].map(([value, letter]) => element("div", "", `${letter} = ${value}`)));
    $("story").append(key);
  }
}

// Moves the cursor to a step, and with it the logs. The full view also zooms in.
function goToStep(step) {
  if (!isPlain) around(step.t);
  select(step);
  reveal(step);
  // On a phone, the step's mark may be below the screen, and to the right of it.
  $("left").scrollLeft = x(step.t) - $("left").clientWidth / 2;
  $("left").scrollIntoView({ block: "nearest" });
}

// Shows the time span of all steps, with the messages and operations that they describe.
function openStory() {
  // A call ends at a timeout unless its reply has arrived, and the timeout is not drawn.
  const timesOf = (call) => [call?.t, call?.arrived, call?.handled, call?.end === 1 && call.ended];
  const times = steps.flatMap(({ t, call, op, majority }) =>
    [t, op?.t, op?.ret, ...[call, ...majority].flatMap(timesOf)]);
  const known = times.filter(Number.isFinite).map((t) => Math.max(first, t)).sort((a, b) => a - b);
  const end = known.at(-1), begin = Math.min(end - 1e6, known[0]);
  select(null);
  cursor = restingTime();
  showLogs(moment()); layout();
  reveal(steps.at(-1)); // there may be more lanes than fit
  const span = end - begin;
  view(begin - span / 14, end + span / 9, isPlain && !isScripted ? spread(known) : []);
}

// The moment of the logs while the mouse is elsewhere. lesson.js and play.js choose another.
let restingTime = () => steps.at(-1).t;
// The logs explain nothing in a test of elections, or in a story about clients.
let needsLogs = () =>
  D.story.group !== null || !shards && !ops.length && states.some((s) => s.last > 0);

// Switches between the first view and the full one.
function unfold(yes) {
  isPlain = !yes;
  document.body.classList.toggle("plain", isPlain);
  $("filters").textContent = isPlain ? "show everything" : "show only the story";
  const names = lanes.filter((lane) => !lane.folded).map((lane) => lane.short.length);
  GUTTER = isPlain && !play.isOn ? Math.min(92, 10 + 7 * Math.max(7, ...names)) : 92;
  hide("logs", isPlain && !needsLogs());
  logsShownFor = null; packedFor = -1;
  size(); layout(); limit(); show();
}

// ---- on the lanes ----
function drawShades() {
  for (const { lane, label, from, to, isCut } of shades.filter((it) => laneShown(it.lane))) {
    const [a, b] = [Math.max(x(from), GUTTER), Math.min(x(to ?? endOfRun), width)];
    const top = y(lane) + BAND + 4, bottom = y(lane) + laneHeight(lanes[lane]) - 2;
    if (b <= a) continue;
    pen.save(); pen.beginPath(); pen.rect(a, top, b - a, bottom - top); pen.clip();
    pen.strokeStyle = isCut ? css.line : css.dim; pen.lineWidth = 1.5; pen.beginPath();
    for (let px = a - a % 8; isCut && px < b + bottom - top; px += 8) {
      pen.moveTo(px, top); pen.lineTo(px - bottom + top, bottom);
    }
    if (!isCut) { pen.moveTo(a, bottom - 1); pen.lineTo(b, bottom - 1); }
    pen.stroke(); pen.restore();
    writeOnPaper(wholeWords(label, b - a - 6), a + 4, bottom - 8, css.dim);
  }
}

function writeOnPaper(label, px, py, color) {
  pen.fillStyle = css.back; pen.fillRect(px, py - 6, pen.measureText(label).width, 12);
  pen.fillStyle = color; pen.fillText(label, px, py);
}

// The label of an operation goes below its bar, or above it if the previous label is in the way.
function drawLabels() {
  for (const lane of lanes.filter((it) => !it.folded)) {
    const free = [0, 0];
    for (const op of lane.ops.filter((it) => mentioned.has(it))) {
      if (x(op.t) > width || x(op.ret ?? endOfRun) < GUTTER) continue;
      const label = plain(bothOf(op)), long = pen.measureText(label).width;
      const left = Math.max(GUTTER + 2, Math.min(x(op.t), width - long - 3));
      const row = free.findIndex((end) => end < left);
      if (row < 0) continue;
      free[row] = left + long + 6;
      writeOnPaper(label, left, wire(lane.id) + (row ? -17 : 17), isWrong(op) ? css.bad : css.ink);
    }
  }
}

// Steps may be microseconds apart, so a mark gives way if a later one is in its place: upwards,
// which keeps its time, and to the left once its lane has no more room. It also moves off the
// symbol of a crash or a start. A step without a lane is marked on the time axis.
function drawSteps() {
  const placed = [];
  for (const step of [...steps].reverse()) {
    const isOnLane = step.lane >= 0 && !lanes[step.lane].folded;
    step.home = [x(step.t), isOnLane ? wire(step.lane) : AXIS / 2];
    const ceiling = isOnLane ? y(step.lane) + BAND + MARK : AXIS;
    let [px, py] = step.home;
    const isSymbol = (mark) => kindsOf(mark)[0] === "life" && Math.abs(x(mark.t) - px) < 2 * MARK;
    const hidesSymbol = isOnLane && lanes[step.lane].marks.some(isSymbol);
    const below = py + 2 * MARK - 2; // in a low lane, there is no room above the symbol
    if (hidesSymbol && py - 2 * MARK - 2 >= ceiling) py -= 2 * MARK + 2;
    else if (hidesSymbol && below + MARK <= height) py = below;
    const covers = ({ at }) => Math.abs(at[1] - py) < 2 * MARK && Math.abs(at[0] - px) < 2 * MARK;
    while (placed.some(covers)) {
      if (py !== below && py - 2 * MARK - 2 >= ceiling) py -= 2 * MARK + 2;
      else [px, py] = [px - 2 * MARK - 4, step.home[1]];
    }
    const isInView = px >= GUTTER && px <= width && py < height && (!isOnLane || py > top0());
    step.at = isInView ? [px, py] : null;
    if (isInView) placed.push(step);
  }
  pen.strokeStyle = css.ink;
  pen.lineWidth = 1.5;
  for (const { at, home } of placed) {
    pen.beginPath(); pen.moveTo(...at); pen.lineTo(...home); pen.stroke();
  }
  pen.font = "bold 11px system-ui, sans-serif";
  pen.textAlign = "center";
  for (const step of placed) {
    const isRed = step === cause || step === harmStep();
    const isHollow = isRed && cause && step !== cause;
    const color = step === selected ? css.pick : isRed ? css.bad : css.ink;
    pen.fillStyle = isHollow ? css.back : color; pen.strokeStyle = color;
    pen.beginPath(); pen.arc(...step.at, MARK - 0.75, 0, 7); pen.fill(); pen.stroke();
    pen.fillStyle = isHollow ? color : css.back;
    pen.fillText(step.id + 1, step.at[0], step.at[1] + 0.5, 1.4 * MARK);
  }
  pen.font = "11px ui-monospace, monospace";
  pen.textAlign = "start";
  document.body.dataset.steps = placed.length;
  document.body.dataset.raised = placed.filter(({ at, home }) => at[1] !== home[1]).length;
  document.body.dataset.displaced = placed.filter(({ at, home }) => at[0] !== home[0]).length;
}

// The legend, which takes the place of the filters. It lists only what is on the screen.
function explainArrows(visible) {
  const methods = [...new Set(visible.map((call) => call.method))].sort((a, b) => a - b);
  const isLost = (call) => call.lost || call.unreachable || call.end === 3;
  const isSnapshot = (mark) => kindsOf(mark)[0] === "snap" && shown(mark);
  const symbols = [
    visible.length && "dashed: reply", visible.some(isLost) && "✕ lost",
    marks.some(isSnapshot) && "◆ snapshot", states.length && "T1: term 1",
    knots.length && "time is not to scale",
    calls.some((it) => rank(it) > detail) && "other messages are hidden",
  ].filter(Boolean);
  const key = [...methods.map((method) => D.methods[method]), ...symbols].join();
  if ($("arrows").dataset.key === key) return;
  $("arrows").dataset.key = key;
  $("arrows").replaceChildren(...methods.map((method) => {
    const arrow = element("span", "", `→ ${D.methods[method]}`);
    arrow.style.color = `var(--${methodColor[method]})`;
    return arrow;
  }), ...symbols.map((it) => element("span", "", it)));
}

// The first position from `px` on at which a label on this lane is not covered by a mark.
function behindMarks(lane, px) {
  const marks = steps.filter((step) => step.lane === lane).map((step) => x(step.t));
  return marks.reduce((free, at) => (Math.abs(at - free) < 3 * MARK ? at + MARK + 3 : free), px);
}

const stepAt = (px, py) => steps.find(({ at }) => at && Math.hypot(at[0] - px, at[1] - py) <= MARK);
