// The Raft logs at the cursor, as in Figures 6 to 8 of the paper. The columns, the folding and the
// conflicts follow tester/view/src/logs/layout.rs, which explains them.
const TERM_COLOURS = 8, UNFOLDED = [40, 12, 3, 1];
const SHORT = 8; // the first view shows commands of up to this many characters in their boxes
let logsShownFor = null;

function element(tag, className, content = "") {
  return Object.assign(document.createElement(tag), { className, textContent: content });
}

// The known entries of a server at a time. The cursor mostly moves by small steps, so the last
// result is continued if possible.
function entriesAt(lane, t) {
  if (!lane.log || lane.log.t > t) lane.log = { t, next: 0, first: 0, entries: [] };
  const log = lane.log;
  for (log.t = t; lane.changes[log.next]?.t <= t; log.next++) {
    const { first, entries } = lane.changes[log.next], kept = first - log.first;
    if (kept >= 0 && kept <= log.entries.length) log.entries.length = kept;
    else Object.assign(log, { first, entries: [] });
    for (const entry of entries) log.entries.push(entry);
  }
  return log;
}

function logRow(lane, t) {
  const state = sampleAt(lane.states, t), down = sampleAt(lane.spans, t)?.down;
  const log = entriesAt(lane, t), known = !!state && state.last !== null;
  const has = (index) => known && index > state.base && index <= state.last;
  const entry = (index) => (has(index) ? log.entries[index - log.first] : undefined);
  const applied = down ? null : appliedAt(lane, state, t);
  return { lane, state, down, log, known, entry, applied };
}

// Returns a function that tells whether the entry of a row at an index is in conflict.
function conflictsAmong(rows) {
  const leaders = rows.filter((row) => !row.down && row.state?.role === 2);
  const leader = leaders.sort((a, b) => b.state.term - a.state.term)[0];
  const commonest = (index) => {
    const all = rows.map((row) => row.entry(index)).filter((it) => it !== undefined);
    const copies = (entry) => all.filter((it) => it === entry).length;
    return [...all].sort((a, b) => copies(b) - copies(a) || b - a)[0];
  };
  const committed = (index) => {
    const sure = rows.filter((row) => row.known && index <= row.state.commit);
    const distinct = new Set(sure.map((row) => row.entry(index)).filter((it) => it !== undefined));
    return distinct.size === 1 ? [...distinct][0] : undefined;
  };
  return (row, index) => {
    const entry = row.entry(index);
    if (entry === undefined) return false;
    return entry !== (committed(index) ?? leader?.entry(index) ?? commonest(index));
  };
}

// The ranges [first, last] of at most `limit` columns, and whether others come before and after.
function logColumns(rows, conflicts, focus, limit) {
  const ends = new Set(focus === null ? [] : [focus - 1, focus]);
  let highest = 0;
  for (const row of rows.filter((it) => it.known)) {
    const { base, commit, last } = row.state;
    for (const end of [base, commit, last, row.applied ?? 0]) ends.add(end);
    highest = Math.max(highest, last);
    const looks = (i) => (row.entry(i) === undefined ? -1
      : 2 * D.logs.entries[row.entry(i)][0] + conflicts(row, i));
    const from = Math.max(base, row.log.first - 1), to = row.log.first + row.log.entries.length;
    for (let i = from, before = looks(i); i < to; i++) {
      const next = looks(i + 1);
      if (next !== before) ends.add(i);
      before = next;
    }
  }
  const sorted = [...ends].filter((end) => end >= 1 && end <= highest).sort((a, b) => a - b);
  const runs = sorted.map((end, i) => [(sorted[i - 1] ?? 0) + 1, end]);
  const unfolded = (longest) => runs.flatMap(([a, b]) => {
    if (b - a >= longest || rows.every((row) => row.entry(b) === undefined)) return [[a, b]];
    return Array.from({ length: b - a + 1 }, (_, i) => [a + i, a + i]);
  });
  const all = UNFOLDED.map(unfolded).find((columns) => columns.length <= limit) ?? runs;
  let middle = focus === null ? -1 : all.findIndex(([, b]) => b >= focus);
  if (middle < 0) middle = all.findIndex(([, b]) => rows.some((row) => conflicts(row, b)));
  if (middle < 0) middle = all.length;
  const start = Math.max(0, Math.min(middle - (limit >> 1), all.length - limit));
  const columns = all.slice(start, start + limit);
  return { columns, before: start > 0, after: start + limit < all.length };
}

function entryCell(row, [first, last], conflicts, isRoomy) {
  const td = element("td", last === row.state.commit ? "commit" : ""), entry = row.entry(last);
  if (last > row.state.last) return td;
  if (last === row.applied) td.classList.add("applied");
  if (entry === undefined) {
    td.append(Object.assign(element("b", "unknown", "?"), { title: "not in the trace" }));
    return td;
  }
  const term = D.logs.entries[entry][0];
  const box = element("b", `term${term % TERM_COLOURS}`, first < last ? `${term}…${term}` : term);
  const command = isRoomy && first === last ? plain(D.logs.entries[entry][1]) : "";
  if (command && command.length <= SHORT) box.append(` ${command}`);
  const describe = (i) => `entry ${i} of T${term}: ${D.logs.entries[row.entry(i)][1]}`;
  const shown = last - first < 8 ? Array.from({ length: last - first + 1 }, (_, i) => first + i)
    : [first, first + 1, first + 2, null, last - 2, last - 1, last];
  box.title = shown.map((i) => (i === null ? "…" : describe(i))).join("\n");
  box.onpointerenter = box.onclick = () => {
    const entries = first < last ? `entries ${first} to ${last}; the last is ` : "";
    $("command").textContent = `${row.lane.short}, ${entries}${describe(last)}`;
  };
  box.classList.toggle("open", last > row.state.commit);
  box.classList.toggle("conflict", conflicts(row, last));
  td.append(box);
  return td;
}

function logTable(servers, t, limit) {
  const rows = servers.map((lane) => logRow(lane, t)), conflicts = conflictsAmong(rows);
  const focus = t === steps.at(-1)?.t ? D.story.index ?? null : null;
  const { columns, before, after } = logColumns(rows, conflicts, focus, limit);
  const isRoomy = isPlain && (isScripted ? columns.length <= 8 : 2 * columns.length <= limit);
  const table = element("table", ""), head = table.insertRow();
  const heading = ([a, b]) => element("th", a === focus ? "focus" : "", a < b ? `${a}–${b}` : a);
  head.append(element("th", "", "index"), element("th", "", before ? "…" : ""),
    ...columns.map(heading), element("th", "", after ? "…" : ""));
  for (const row of rows) {
    const tr = table.insertRow(), { state } = row;
    const status = row.down || (state ? `${ROLES[state.role]} T${state.term}` : "");
    tr.className = row.down ? "down" : "";
    tr.append(element("td", "name", `${row.lane.short} ${status}`), element("td", ""));
    if (!row.known) {
      const needs = "a Raft::inside and a Raft::state that only lock and read";
      const note = state ? `log unknown: showing it needs ${needs}` : "";
      tr.append(Object.assign(element("td", "note", note), { colSpan: columns.length + 1 }));
      continue;
    }
    const covered = columns.filter(([, b]) => b <= state.base).length;
    if (covered) {
      const td = Object.assign(element("td", ""), { colSpan: covered });
      td.classList.toggle("commit", state.commit === state.base);
      td.classList.toggle("applied", row.applied === state.base);
      td.append(element("b", "snapshot", `snapshot ≤ ${state.base}`));
      tr.append(td);
    }
    tr.append(...columns.slice(covered).map((it) => entryCell(row, it, conflicts, isRoomy)));
  }
  return table;
}

// Where a time lies among the steps. The logs keep changing after a step, so the caption must tell
// the moment of a step from the time that follows it.
function placeInStory(t) {
  const passed = steps.filter((step) => step.t <= t);
  const step = passed.includes(selected) ? selected : passed.at(-1);
  if (!step) return "";
  const number = step.id + 1;
  if (step.t === t) return `, at step ${number}`;
  if (number === steps.length) return ", after the last step";
  return `, between steps ${number} and ${number + 1}`;
}

// One table for each group that has an open lane.
function showLogs(t) {
  const groups = new Map();
  for (const lane of lanes.filter((it) => it.kind === 0 && it.states.length)) {
    const group = lane.short.replace(/S\d+$/, "");
    groups.set(group, [...(groups.get(group) ?? []), lane]);
  }
  const open = [...groups.values()].filter((servers) => servers.some((lane) => !lane.folded));
  $("logs").hidden = off.has("logs") || !open.length;
  const room = $("logs").clientWidth / Math.min(2, open.length);
  const key = [t, open.map((servers) => servers[0].id), room, selected?.kind, selected?.id].join();
  if ($("logs").hidden || (logsShownFor?.data === D && logsShownFor.key === key)) return;
  logsShownFor = { data: D, key };
  const limit = Math.max(5, Math.floor((room - 200) / 44));
  $("groups").replaceChildren(...open.map((servers) => logTable(servers, t, limit)));
  $("command").textContent = "";
  const pinning = selected ? element("strong", "", " (pinned; Esc lets go)") : "";
  $("legend").lastChild.replaceChildren(`Logs at the dashed line${placeInStory(t)}`, pinning,
    ". Box: term (point for the command); ┃ commit index; ▴ last applied; " +
    "dashed: not committed; red: conflict");
}
