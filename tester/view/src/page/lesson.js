// What the page of an experiment adds to its story: the change to the code, the harm, and the way
// back to the chapter. LESSON comes from lab/experiments/src/page.rs.
isScripted = true;
take({ ...D, end: LESSON.end }); // the story may go on after the last event
D.story.endsWell = !LESSON.harm;
document.head.append(element("style", "", `
  #change { margin: 6px 0 0; font: 12px/1.45 ui-monospace, monospace; color: var(--dim); }
  #change div { white-space: pre-wrap; overflow-wrap: anywhere;
                padding: 0 6px 0 calc(6px + 4ch); text-indent: -4ch; }
  #change .removed { background: rgb(128 128 128 / 20%); color: var(--ink); }
  #change .added { background: var(--bad-fill); color: var(--ink); }
  #change summary { cursor: pointer; padding: 0 6px; }
  #verdict, #change:empty, #more { display: none; }
  #story #harm { border-color: var(--bad); background: var(--bad-fill); }
  #heading :is(a, button) { white-space: nowrap; }
  @media (min-width: 851px) { #heading { flex-wrap: nowrap; } }
  @media (max-width: 850px) {
    /* The timeline of a long story keeps a width at which its steps fit, and scrolls sideways. */
    #left { overflow-x: auto; }
    #stage { min-width: ${steps.length * 46}px; }
    #more { display: block; padding: 2px 10px; text-align: right; font-weight: 600; }
    #logs, #arrows, #more { position: sticky; left: 0; }
  }`));

function diffLines(diff = "") {
  const kind = (line) => ({ "-": "removed", "+": "added" })[line[0]] ?? "";
  return diff.split("\n").filter(Boolean).map((line) => element("div", kind(line), line));
}

{
  const change = Object.assign(element("div", ""), { id: "change" });
  change.append(...diffLines(LESSON.change));
  if (LESSON.support) {
    const support = element("details", "");
    support.append(element("summary", "", "supporting edits"), ...diffLines(LESSON.support));
    change.append(support);
  }
  $("heading").after(change);
  const back = element("a", "", `← ${LESSON.chapter}`);
  $("filters").before(Object.assign(back, { id: "chapter", href: LESSON.link }));
  const more = element("div", "", "Scroll sideways for the rest of the story →");
  $("stage").before(Object.assign(more, { id: "more" }));
}

for (const lane of lanes) lane.folded = lane.kind === 1 && !lane.ops.length;
order = [...lanes];
for (const op of ops) {
  op.write = !text(op.request).startsWith("get");
  mentioned.add(op);
}
shades = LESSON.cuts.map((cut) =>
  ({ ...cut, lane: lanes.find((it) => it.name === cut.node).id, isCut: true }));
// A request that the script has delayed is the point of its story.
const flights = calls.filter((it) => it.arrived !== null).map((it) => [it, it.arrived - it.t]);
for (const [call, flight] of flights) {
  if (!call.heartbeat && flights.some(([, other]) => flight > 2 * other)) storyCalls.add(call);
}
restingTime = () => LESSON.logsAt;
needsLogs = () => LESSON.logsAt !== null;

function offerScrolling() {
  $("more").hidden = $("stage").offsetWidth <= $("left").clientWidth;
}
addEventListener("resize", offerScrolling);
offerScrolling();
begin();
if (LESSON.harm) {
  $("story").append(labelled("harm", "The harm", `${LESSON.harm}.`),
    labelled("otherwise", "With the correct code", `${LESSON.otherwise}.`));
}
