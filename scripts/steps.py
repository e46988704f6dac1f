"""Draws the book's step-through figures from recorded runs. maintenance/figures.md has the format.

A frame has up to two panels of the same width: the network, with the servers, the clients and the
messages in flight, and a table with a row for each server's log or timer. The site puts them side
by side, or one above the other on a phone. So that a phone does not shrink their text, the pictures
for GitHub and for handouts always have them one above the other.
"""

from __future__ import annotations

import html
import math
import re
import textwrap
from dataclasses import dataclass, field

# The fill for each term, modulo 8. The timeline pages use the same ones.
TERM_COLOURS = ["#d9d9d9", "#b5e2b0", "#ffe28a", "#a9cdf5"]
TERM_COLOURS += ["#f7c39b", "#d5bff0", "#9fe0dc", "#f5b9d6"]
INK, FAINT, PAPER, RED, TIMER = "#1b1d20", "#5f646c", "#fcfcfb", "#e03e3e", "#d9620f"
WIDTH = 360  # of a panel, in pixels; it fits a phone
LONGEST_TIMEOUT = 600  # ms; a full circle or bar
ROW_GAP = 120  # pixels between the two rows of three servers
PARTS = {"network", "timers", "votes", "logs"}

SERVER = re.compile(
    r"(?P<name>S\d) (?P<role>\w+) +T(?P<term>\d+) (?:vote for (?P<vote>S\d)|no vote)? *"
    r"log \[(?:snapshot to (?P<base>\d+)@T\d+,? ?)?(?P<log>[\d ]*)\] "
    r"commit (?P<commit>\d+) applied (?P<applied>\d+)(?P<notes>(?:; [^;]+)*)"
)
MESSAGE = re.compile(r"(\w+) -([>x]) (\w+): (.*)")
CLIENT = re.compile(r"([A-Z][a-z]+) (.*)")
# A recorded message, the label on its arrow, and its description.
WORDING = [
    (r"RequestVote T(\d+), its log ends at 0@T0", "vote?", r"RequestVote for term \1"),
    (r"RequestVote T(\d+), its log ends at (\S+)", "vote?", r"RequestVote T\1, last entry \2"),
    (r"T\d+, vote granted", "yes", "vote granted"),
    (r"T\d+, no vote", "no", "vote refused"),
    (r"AppendEntries .*: no entries; commit 0", "heartbeat", "heartbeat"),
    (r"AppendEntries .*: no entries; commit (\d+)", "heartbeat", r"heartbeat, commit index \1"),
    (r"AppendEntries .*: (entr\w+ \d+(?: to \d+)?)\b.*", r"\1", r"AppendEntries with \1"),
    (r"InstallSnapshot T\d+, up to (\d+)@T\d+", "snapshot", r"InstallSnapshot up to entry \1"),
    (r"T\d+, the logs agree up to 0", "ok", "ok"),
    (r"T\d+, the logs agree up to (\d+)", "ok", r"ok, up to entry \1"),
    (r"T\d+, done", "ok", "ok, installed"),
    (r"T\d+, rejected: the log ends at (\d+)", "no", r"no, my log ends at entry \1"),
    (r"T\d+, rejected: .* T(\d+), which begins at (\d+)", "no", r"no, I have term \1 from \2 on"),
    (r"Put (\w+=\w+)", "Put", r"Put \1"),
    (r"the result of (\w+=\w+)", "OK", r"OK, the result of Put \1"),
    (r'Put \{key: "(\w+)", value: (\S+), version: (\d+)\}', "Put", r"Put(\1, \2, version \3)"),
    (r"\{outcome: Ok\(\(\)\)\}", "OK", "OK"),
    (r"\{outcome: Err\((\w+)\)\}", r"Err\1", r"Err\1"),
]


@dataclass
class Server:
    name: str
    role: str  # or "down"
    term: int
    vote: str | None
    base: int  # the last index in the snapshot
    log: dict[int, int]  # the term at each index
    commit: int
    applied: int
    # The rest of each note by its first word: `timer`, `cut`, `commands`, `store`, `snapshot` (the
    # store in it), and `next` and `match` (what the leader has noted about this server).
    notes: dict[str, str]


@dataclass
class Message:
    sender: str
    receiver: str
    is_lost: bool
    label: str
    description: str
    after: tuple[int, int] | None  # the index and term that an AppendEntries names


@dataclass
class Frame:
    sentence: str
    is_key: bool
    servers: list[Server] = field(default_factory=list)
    clients: dict[str, str] = field(default_factory=dict)
    messages: list[Message] = field(default_factory=list)


def parse_line(line: str, frame: Frame) -> None:
    if server := SERVER.fullmatch(line):
        notes = dict(note.partition(" ")[::2] for note in server["notes"].split("; ")[1:])
        base = int(server["base"] or 0)
        log = dict(enumerate(map(int, server["log"].split()), base + 1))
        role = "down" if "down" in notes else server["role"]
        term, commit, applied = (int(server[name]) for name in ("term", "commit", "applied"))
        frame.servers.append(
            Server(server["name"], role, term, server["vote"], base, log, commit, applied, notes)
        )
    elif message := MESSAGE.fullmatch(line):
        sender, arrow, receiver, recorded = message.groups()
        named = re.search(r"after (\d+)@T(\d+)", recorded)
        after = (int(named[1]), int(named[2])) if named else None
        for pattern, label, description in WORDING:
            if found := re.fullmatch(pattern, recorded):
                words = found.expand(label), found.expand(description)
                frame.messages.append(Message(sender, receiver, arrow == "x", *words, after))
                return
        raise ValueError(f"scripts/steps.py has no wording for the message {recorded!r}")
    elif client := CLIENT.fullmatch(line):
        frame.clients[client[1]] = client[2]
    else:
        raise ValueError(f"{line!r} is neither a server, a message nor a client")


def parse(recording: str) -> list[Frame]:
    frames: list[Frame] = []
    paragraphs = recording.strip().split("\n\n")
    for comment, block in zip(paragraphs[::2], [*paragraphs[1::2], ""]):
        commands, _, output = block.partition("\n---\n")
        last = commands.rpartition("\n")[2]
        if not comment.startswith("# ") or last not in ("frame", "frame key"):
            raise ValueError(f"step {len(frames) + 1} needs a comment, and must end with `frame`")
        frame = Frame(comment[2:].replace("\n# ", " "), last == "frame key")
        for line in output.splitlines():
            parse_line(line, frame)
        frames.append(frame)
    if not any(frame.is_key for frame in frames):
        raise ValueError("no step ends with `frame key`")
    return frames


# Shapes. `currentColor` and the class `faint` follow the site's theme. Text on a coloured shape is
# always dark.


def tag(name: str, content: str = "", **attributes: str | float) -> str:
    values = {
        key.rstrip("_").replace("_", "-"): it if isinstance(it, str) else f"{round(it, 1):g}"
        for key, it in attributes.items()
    }
    written = "".join(f' {key}="{html.escape(it)}"' for key, it in values.items() if it)
    return f"<{name}{written}>{content}</{name}>" if content else f"<{name}{written}/>"


def text(x: float, y: float, words: str, **attributes: str | float) -> str:
    return tag("text", html.escape(words, quote=False), x=x, y=y, **attributes) if words else ""


def centred(x: float, y: float, words: str, **attributes: str | float) -> str:
    return text(x, y, words, text_anchor="middle", **attributes)


def faint(x: float, y: float, words: str, anchor: str = "") -> str:
    return text(x, y, words, class_="faint", fill=FAINT, font_size=12, text_anchor=anchor)


def changing(now: str, before: str, x: float, y: float, anchor: str = "") -> str:
    """Draws a value, in bold if this step has changed it."""
    style = {"font_weight": "bold", "class_": "new"} if now != before else {}
    return text(x, y, now, font_size=13, text_anchor=anchor, **style)


def colour(term: int) -> str:
    return TERM_COLOURS[term % len(TERM_COLOURS)]


def role_of(server: Server) -> str:
    return server.role + (", cut off" if "cut" in server.notes else "")


@dataclass
class Label:
    """The box of a message's label, which is 20 pixels high."""

    middle: complex
    width: float

    def covers(self, other: Label) -> bool:
        apart = self.middle - other.middle
        return abs(apart.real) < (self.width + other.width) / 2 and abs(apart.imag) < 20


def place_label(words: str, tail: complex, tip: complex, share: float, taken: list[Label]) -> Label:
    """Finds the free place on an arrow that is nearest to this share of its length."""
    for percent in sorted(range(10, 81), key=lambda it: abs(it / 100 - share)):
        label = Label(tail + (tip - tail) * (percent / 100), 12 + 6.4 * len(words))
        if not any(label.covers(other) for other in taken):
            return label
    raise ValueError(f"the label {words!r} has no room; send fewer messages in that step")


def arrow(message: Message, tail: complex, tip: complex, two_way: bool, taken: list[Label]) -> str:
    """Draws a message, and adds its label to those `taken`. Points are complex numbers."""
    along = (tip - tail) / abs(tip - tail)
    aside = along * 12j if two_way else 0
    tail, tip = tail + aside, tip + aside
    # The labels of two messages that cross each other stay near their senders.
    place = place_label(message.label, tail, tip, 0.22 if two_way else 0.42, taken)
    taken.append(place)
    middle, width = place.middle, place.width
    stroke = RED if message.is_lost else "currentColor"

    def path(*lines: tuple[complex, complex]) -> str:
        return "".join(f"M{a.real:.0f} {a.imag:.0f}L{b.real:.0f} {b.imag:.0f}" for a, b in lines)

    if message.is_lost:
        cross = tip - along * 5
        head = path((cross - 6 - 6j, cross + 6 + 6j), (cross - 6 + 6j, cross + 6 - 6j))
    else:
        head = path((tip, tip - along * (9 + 5j)), (tip, tip - along * (9 - 5j)))
    lines = tag("path", d=path((tail, tip)) + head, stroke=stroke, stroke_width=2, fill="none")
    x, y = middle.real, middle.imag
    box = tag("rect", x=x - width / 2, y=y - 10, width=width, height=20, rx=10, fill="#fff")
    label = tag("g", box, stroke=RED if message.is_lost else FAINT)
    label += centred(x, y + 4, message.label, fill=INK, font_size=12)
    way = tail - middle
    from_sender = f"--x:{way.real:.0f}px;--y:{way.imag:.0f}px"
    return lines + tag("g", label, class_="message", style=from_sender)


class Figure:
    """All frames of a figure. They have the same size, so that only what changes moves."""

    def __init__(self, recording: str, show: str) -> None:
        self.frames = parse(recording)
        self.show = set(show.split(","))
        if not self.show <= PARTS or len(self.show & {"timers", "logs"}) != 1:
            raise ValueError("`show` needs `timers` or `logs`, and may add `network` and `votes`")
        servers = [server for frame in self.frames for server in frame.servers]
        self.count = len(self.frames[0].servers)
        if "network" in self.show and self.count not in (3, 5):
            raise ValueError("`network` can show three or five servers")
        self.indexes = max(max(it.log, default=it.base) for it in servers)
        notes = {name for server in servers for name in server.notes}
        self.has_commands, self.has_stores = "commands" in notes, "store" in notes
        self.has_progress = "next" in notes
        self.clients = list(dict.fromkeys(name for it in self.frames for name in it.clients))
        if len(self.clients) > 2 or (self.clients and self.count != 3):
            raise ValueError("a figure can show one or two clients, of three servers")
        self.box_height = 36 if self.has_commands else 24
        # Without the network, each row has a line for the messages of its server.
        self.row_height = self.box_height + (7 if "network" in self.show else 24)
        # Five servers leave no space on a phone for a list of the messages.
        has_list = "network" in self.show and self.count == 3
        self.list_length = has_list * max(len(self.message_lines(it)) for it in self.frames)

    def panels(self, number: int) -> list[tuple[int, str]]:
        """Returns the height and the shapes of each panel of a frame."""
        frame, before = self.frames[number], self.frames[max(number - 1, 0)]
        table = self.table(frame, before)
        return [self.network(frame), table] if "network" in self.show else [table]

    def network(self, frame: Frame) -> tuple[int, str]:
        low = ROW_GAP * 1j
        if self.count == 5:
            radius, places = 24, [180 + 0j, 312 + 55j, 250 + 145j, 110 + 145j, 48 + 55j]
        elif len(self.clients) == 2:
            radius, places = 26, [250 + 0j, 180 + low, 320 + low]
        else:
            radius, places = 26, [(220 if self.clients else 180) + 0j, 62 + low, 298 + low]
        top = radius + (41 if "votes" in self.show else 26)
        centres = {it.name: at + top * 1j for it, at in zip(frame.servers, places)}
        centres |= {name: 44 + top * 1j + row * low for row, name in enumerate(self.clients)}
        shapes = []
        cut_off = [it.name for it in frame.servers if "cut" in it.notes]
        border = top + 0.7 * ROW_GAP
        if cut_off:
            if cut_off != ["S0"] or self.count != 3:
                raise ValueError("a figure can show only S0 cut off from two other servers")
            line = f"M4 {border:g}H{WIDTH - 4}"
            shapes.append(tag("path", d=line, stroke=RED, stroke_width=2, stroke_dasharray="7 5"))
            shapes.append(text(4, border - 7, "partition", fill=RED, font_size=12))
        for name, state in frame.clients.items():
            x, y = centres[name].real, centres[name].imag
            box = tag("rect", x=x - 26, y=y - 16, width=52, height=32, rx=6, fill="#fff")
            shapes.append(
                tag("g", box, stroke=FAINT)
                + centred(x, y + 5, name, fill=INK, font_weight="bold")
                + centred(x, y - 24 if y == top else y + 33, state, font_size=12)
            )
        for server in frame.servers:
            centre = centres[server.name]
            shapes.append(self.node(server, centre, radius, is_above=centre.imag < top + 100))
        ways = {(it.sender, it.receiver) for it in frame.messages}
        labels: list[Label] = []
        for it in frame.messages:
            start, end = centres[it.sender], centres[it.receiver]
            gap = (end - start) / abs(end - start) * (radius + 7)
            tail, tip = start + gap, end - gap
            if cut_off and (start.imag < border) != (end.imag < border):
                tip = start + (end - start) * (border - start.imag) / (end - start).imag + gap / 7
            shapes.append(arrow(it, tail, tip, (it.receiver, it.sender) in ways, labels))
        return int(max(at.imag for at in places)) + 2 * top, "\n".join(shapes)

    def node(self, server: Server, centre: complex, radius: int, *, is_above: bool) -> str:
        x, y, is_down = centre.real, centre.imag, server.role == "down"
        shapes = tag(
            "circle",
            cx=x,
            cy=y,
            r=radius,
            fill="none" if is_down else colour(server.term),
            stroke="currentColor",
            stroke_width=5 if server.role == "leader" else 1,
            stroke_dasharray="4 4" if is_down else "",
        )
        ink = "" if is_down else INK
        shapes += centred(x, y - 2, server.name, fill=ink, font_weight="bold", font_size=15)
        shapes += centred(x, y + 12, f"term {server.term}", fill=ink, font_size=11)
        if "timers" in self.show and "timer" in server.notes:
            whole = 2 * math.pi * (radius + 4)
            left = whole * int(server.notes["timer"]) / LONGEST_TIMEOUT
            ring = tag("circle", cx=x, cy=y, r=radius + 4, fill="none", stroke=TIMER)
            turned, dashes = f"rotate(-90 {x:g} {y:g})", f"{left:.0f} {whole:.0f}"
            shapes += tag("g", ring, stroke_width=4, stroke_dasharray=dashes, transform=turned)
        has_vote = "votes" in self.show and server.vote and not is_down
        line = y - radius - (26 if has_vote else 11) if is_above else y + radius + 20
        weight = "" if server.role == "follower" else "bold"
        shapes += centred(x, line, server.role, font_weight=weight, fill=RED if is_down else "")
        vote = f"voted for {server.vote}" if has_vote else ""
        return shapes + faint(x, line + 15, vote, "middle")

    def table(self, frame: Frame, before: Frame) -> tuple[int, str]:
        left, top = 36, 36 if self.has_progress else 22
        beside = 84 if self.has_progress or self.has_stores else 6
        cell = min(50 if self.has_commands else 34, (WIDTH - left - beside) // max(self.indexes, 1))
        right = max(left + self.indexes * cell + 12, 190 * self.has_stores)
        if "timers" in self.show:
            shapes = [faint(left, top - 6, "election timer")]
        else:
            shapes = [faint(0, top - 8, "index")]
            for index in range(1, self.indexes + 1):
                shapes.append(faint(left + (index - 0.5) * cell, top - 8, str(index), "middle"))
            shapes.append(faint(right, top - 8, "store" if self.has_stores else ""))
        columns = {"next": WIDTH - 58, "match": WIDTH - 19} if self.has_progress else {}
        for name, x in columns.items():
            shapes += [faint(x, top - 21, name, "middle"), faint(x, top - 8, "Index", "middle")]
        for row, (server, earlier) in enumerate(zip(frame.servers, before.servers)):
            y = top + row * self.row_height
            line = y + self.box_height / 2 + 5
            if "network" not in self.show:
                band = tag("rect", y=y - 4, width=WIDTH, height=self.row_height - 3, rx=4)
                shapes.append(tag("g", band, opacity="0.07"))
            shapes.append(text(4, line, server.name, font_weight="bold"))
            if "timers" in self.show:
                shapes.append(self.timer(server, earlier, left, y))
                continue
            shapes.append(self.log(server, earlier, left, y, cell))
            if server.role == "down":
                shapes.append(faint(right, line, "down"))
            elif self.has_stores:
                store = server.notes.get("store", "empty")
                shapes.append(changing(store, earlier.notes.get("store", "empty"), right, line))
            for name, x in columns.items() if "next" in server.notes else []:
                shapes.append(changing(server.notes[name], earlier.notes[name], x, line, "middle"))
            if "network" not in self.show:
                shapes += self.exchange(frame, server, left, y, cell)
        y = top + self.count * self.row_height
        if "logs" in self.show:
            legend = [] if self.has_commands else ["Box: an entry's term."]
            if any(it.commit for it in frame.servers):
                legend.append("Bar: the commit index.")
            shapes.append(faint(4, y + 11, " ".join(legend)))
            y += 16
        for row, words in enumerate(self.message_lines(frame) if self.list_length else []):
            shapes.append(text(4, y + 15 + 18 * row, words, font_size=13))
        return y + 18 * self.list_length + 2, "\n".join(shapes)

    @staticmethod
    def timer(server: Server, earlier: Server, left: int, y: int) -> str:
        if "timer" not in server.notes:
            return faint(left, y + 17, "down" if server.role == "down" else "a leader needs none")
        now = int(server.notes["timer"])
        width, was = 220 * now / LONGEST_TIMEOUT, int(earlier.notes.get("timer", now))
        bar = tag("rect", x=left, y=y + 5, width=width, height=14, rx=3, fill=TIMER)
        bar = tag("g", bar, class_="timer", style=f"--was:{was / now:.2f}")
        return bar + text(WIDTH - 8, y + 17, f"{now} ms left", font_size=13, text_anchor="end")

    def log(self, server: Server, earlier: Server, left: int, y: int, cell: int) -> str:
        height = self.box_height

        def box(first: int, last: int, fill: str, content: str, kind: str, is_new: bool) -> str:
            x, width = left + (first - 1) * cell + 1, (last - first + 1) * cell - 2
            shape = tag("rect", x=x, y=y, width=width, height=height, fill=fill, stroke=INK)
            middle = x + width / 2
            if self.has_commands:
                shape += centred(middle, y + 16, content, fill=INK, font_weight="bold")
                shape += centred(middle, y + 30, kind, fill=INK, font_size=12)
            else:
                shape += centred(middle, y + 17, kind.removeprefix("term "), fill=INK)
            return tag("g", shape, class_="new" if is_new else "")

        shapes = []
        commands = dict(zip(server.log, server.notes.get("commands", "").split()))
        for index, term in server.log.items():
            command, is_new = commands.get(index, ""), earlier.log.get(index) != term
            shapes.append(box(index, index, colour(term), command, f"term {term}", is_new))
        if server.base:
            store, is_new = server.notes.get("snapshot", ""), earlier.base != server.base
            shapes.append(box(1, server.base, "#eef1f5", store, "snapshot", is_new))
        if server.commit:
            bar = f"M{left + server.commit * cell} {y - 2}v{height + 4}"
            shapes.append(tag("path", d=bar, stroke="currentColor", stroke_width=4))
        return tag("g", "".join(shapes), opacity="0.6" if server.role == "down" else "")

    def exchange(self, frame: Frame, server: Server, left: int, y: int, cell: int) -> list[str]:
        """Without the network, a follower's row has its messages from and to the leader."""
        line = y + self.box_height + 13
        if server.role == "leader":
            return [faint(left, line, "is the leader, and keeps the numbers on the right")]
        shapes = []
        for it in frame.messages:
            if it.sender == server.name:
                shapes.append(text(left, line, f"replies: {it.description}", font_size=12))
            elif it.receiver == server.name and it.after:
                index, term = it.after
                numbers = it.label.partition(" ")[2]
                entries = f" Then add {numbers}." if numbers else ""
                question = f"{it.sender} asks: is entry {index} of term {term}?{entries}"
                shapes.append(text(left, line, question, font_size=12))
                x, height = left + (index - 1) * cell, self.box_height
                mark = tag("rect", x=x, y=y, width=cell, height=height, fill="none", stroke=TIMER)
                shapes.append(tag("g", mark, stroke_width=3))
        return shapes

    @staticmethod
    def message_lines(frame: Frame) -> list[str]:
        """One line for all messages that say the same from one sender, or to one receiver."""
        groups: list[tuple[list[str], list[str], str]] = []
        for it in frame.messages:
            words = it.description + (" (lost)" if it.is_lost else "")
            for senders, receivers, said in groups:
                if said == words and senders == [it.sender]:
                    receivers.append(it.receiver)
                    break
                if said == words and receivers == [it.receiver]:
                    senders.append(it.sender)
                    break
            else:
                groups.append(([it.sender], [it.receiver], words))
        return [f"{', '.join(a)} → {', '.join(b)}: {words}" for a, b, words in groups]

    def picture(self, number: int) -> str:
        """Returns a frame as an SVG file, which has its own background."""
        panels = self.panels(number)
        width, height = WIDTH + 20, sum(own for own, _ in panels) + 16
        shapes, y = [tag("rect", width=width, height=height, rx=8, fill=PAPER)], 8
        for own, content in panels:
            shapes.append(tag("g", f"\n{content}\n", transform=f"translate(10 {y})"))
            y += own
        extra = {"xmlns": "http://www.w3.org/2000/svg", "width": str(width), "color": INK}
        return svg(width, height, "\n".join(shapes), extra | {"height": str(height)}) + "\n"

    def markdown(self, title: str, pictures: dict[int, str]) -> str:
        """Returns all sentences as a list, with the `pictures` of the key frames between them."""
        lines = [f"**{title}**", ""]
        for number, frame in enumerate(self.frames):
            bullet = f"{number + 1}. " if len(self.frames) > 1 else ""
            indent = " " * len(bullet)
            lines += textwrap.wrap(
                bullet + frame.sentence, 100, subsequent_indent=indent, break_on_hyphens=False
            )
            if frame.is_key:
                lines += ["", f"{indent}![The servers at this point]({pictures[number]})"]
            lines.append("")
        return "\n".join(lines) + "\n"

    def html(self, title: str) -> str:
        """Returns the same list with every frame in it, for docs/site/player.js to play."""
        items = []
        for number, frame in enumerate(self.frames):
            states = "; ".join(f"{it.name}: {role_of(it)}, term {it.term}" for it in frame.servers)
            panels = "".join(svg(WIDTH, height, it, {}) for height, it in self.panels(number))
            content = tag("p", html.escape(frame.sentence))
            content += tag("div", panels, class_="panels", role="img", aria_label=states)
            items.append(tag("li", content, class_="key" if frame.is_key else ""))
        content = tag("figcaption", html.escape(title)) + tag("ol", "".join(items))
        # An empty line would end the block of HTML.
        return "\n" + tag("figure", content, class_="steps").replace("\n", "") + "\n\n"


def svg(width: int, height: int, shapes: str, extra: dict[str, str]) -> str:
    style = {"font-family": "sans-serif", "font-size": "14", "fill": "currentColor"}
    return tag("svg", f"\n{shapes}\n", viewBox=f"0 0 {width} {height}", **style, **extra)
