"""Sends the same random requests to kvd and to etcd or Redis, and compares the answers.

usage: compare.py etcd|redis PORT-OF-THE-ORIGINAL PORT-OF-KVD SEED COUNT

Both servers are on 127.0.0.1, and everything in them is deleted. The known differences
are those of cluster/kvd/README.md. Exit code 1: there is another one.
"""

import base64
import http.client
import json
import random
import socket
import sys

KEYS = [b"a", b"aa", b"ab", b"b", b"c", b"\xff", b"\xff\xff"]
EVERYTHING = {"key": "AA==", "range_end": "AA=="}


def text(raw):
    return base64.b64encode(raw).decode()


class Gateway:
    """A server of etcd's JSON. Revisions count from the beginning of the comparison."""

    def __init__(self, port):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        self.reset()

    def reset(self):
        self.first = 0
        self.call("deleterange", EVERYTHING)
        status, answer = self.call("put", {"key": text(b"base")})
        assert status == 200, answer
        self.first = answer["header"]["revision"]

    def call(self, path, body):
        self.connection.request("POST", f"/v3/kv/{path}", json.dumps(self.shift(body)))
        answer = self.connection.getresponse()
        return answer.status, self.plain(json.loads(answer.read()))

    def shift(self, value):
        """Replaces the numbers of revisions in a request by those of this server."""
        if isinstance(value, list):
            return [self.shift(one) for one in value]
        if not isinstance(value, dict):
            return value
        revision = lambda name: name.endswith("_revision") and value[name] > 0
        return {
            name: one + self.first if revision(name) else self.shift(one)
            for name, one in value.items()
        }

    def plain(self, value):
        """Removes the fields of an answer that always differ between servers."""
        if isinstance(value, list):
            return [self.plain(one) for one in value]
        if not isinstance(value, dict):
            return value
        found = {}
        for name, one in value.items():
            if name.endswith("revision"):
                found[name] = int(one) - self.first
            elif name not in ("cluster_id", "member_id", "raft_term"):
                found[name] = self.plain(one)
        return found


class Etcd:
    kind = Gateway

    def __init__(self, rng):
        self.rng, self.revision = rng, 0

    def range_of_keys(self):
        found = {"key": text(self.rng.choice([*KEYS, *KEYS, b""]))}
        kind = self.rng.random()
        if kind < 0.3:
            found["range_end"] = text(self.rng.choice(KEYS))
        elif kind < 0.45:
            found["range_end"] = text(b"\0")
        elif kind < 0.5:
            found = dict(EVERYTHING)
        return found

    def operation(self):
        rng, kind = self.rng, self.rng.random()
        some = lambda chance, **fields: fields if rng.random() < chance else {}
        if kind < 0.45:
            value = rng.choice([b"", b"1", b"2", b"xy"])
            put = {"key": text(rng.choice(KEYS)), "value": text(value)}
            return "put", put | some(0.3, prev_kv=True)
        if kind < 0.65:
            return "deleterange", self.range_of_keys() | some(0.3, prev_kv=True)
        return "range", (
            self.range_of_keys()
            | some(0.3, limit=rng.choice(["1", "2", "0", "-1"]))
            | some(0.15, keys_only=True)
            | some(0.15, count_only=True)
            | some(0.1, serializable=True)
            | some(0.2, sort_order=rng.choice(["ASCEND", "DESCEND", "NONE"]))
            # Other targets have equal elements, whose order is not defined.
            | some(0.1, sort_order="DESCEND", sort_target="KEY")
            | some(0.1, min_mod_revision=rng.randrange(1, 2 + self.revision))
            | some(0.1, max_create_revision=rng.randrange(1, 2 + self.revision))
        )

    def compare(self):
        rng = self.rng
        target = rng.choice(["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])
        found = {"key": text(rng.choice(KEYS)), "target": target}
        found["result"] = rng.choice(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        if target == "VALUE":
            found["value"] = text(rng.choice([b"", b"1", b"2"]))
        elif target in ("CREATE", "MOD"):
            revision = max(0, self.revision - rng.randrange(6))
            found["create_revision" if target == "CREATE" else "mod_revision"] = revision
        elif target == "VERSION":
            found["version"] = rng.choice([0, 1, 2])
        return found

    def request(self):
        if self.rng.random() > 0.35:
            return self.operation()
        names = {"put": "request_put", "range": "request_range"}
        names["deleterange"] = "request_delete_range"

        def branch():
            operations = [self.operation() for _ in range(self.rng.randrange(4))]
            return [{names[name]: body} for name, body in operations]

        compares = [self.compare() for _ in range(self.rng.randrange(3))]
        return "txn", {"compare": compares, "success": branch(), "failure": branch()}

    def ask(self, server, request):
        return server.call(*request)

    def note(self, answer):
        if answer[0] == 200:
            self.revision = answer[1]["header"]["revision"]

    def same(self, request, one, other):
        # The texts of errors may differ.
        return one == other or one[0] == other[0] != 200


class Resp:
    """A server of Redis' protocol, version 3. Errors are None and their text."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=10)
        self.input = self.socket.makefile("rb")
        assert self.call(b"HELLO", b"3")
        self.reset()

    def reset(self):
        self.call(b"FLUSHALL")

    def read(self):
        line = self.input.readline()
        kind, rest = line[:1], line[1:-2]
        if kind in b"+,#":
            return kind + rest
        if kind == b":":
            return int(rest)
        if kind == b"-":
            return "error"
        if kind == b"_":
            return None
        if kind in b"$=":
            return self.input.read(int(rest) + 2)[:-2]
        if kind in b"*~%":
            return [self.read() for _ in range(int(rest) * (2 if kind == b"%" else 1))]
        raise ValueError(line)

    def call(self, *words):
        parts = b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
        self.socket.sendall(b"*%d\r\n%s" % (len(words), parts))
        return self.read()


class Redis:
    kind = Resp
    keys = [b"a", b"b", b"c", b"d{x}", b"\x00\xff"]
    values = [b"", b"1", b"-1", b"0", b"007", b"+5", b" 5", b"x", b"\r\n", b"1.5"]
    values += [b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808"]

    def __init__(self, rng):
        self.rng, self.is_queueing = rng, False

    def command(self):
        rng = self.rng
        key, value = lambda: rng.choice(self.keys), lambda: rng.choice(self.values)
        some = lambda: [key() for _ in range(rng.randrange(1, 4))]
        pairs = lambda: [word for name in some() for word in (name, value())]
        name = rng.choice(
            b"GET get SET SET SET SETNX GETSET MGET MSET MSETNX DEL UNLINK GETDEL EXISTS STRLEN TYPE "
            b"INCR DECR INCRBY DECRBY APPEND KEYS SCAN DBSIZE FLUSHALL PING ECHO WRONG".split()
        )
        if name == b"SET":
            options = [b"NX", b"XX", b"GET", b"get", b"KEEPTTL"]
            options = rng.sample(options, rng.choice([0, 0, 1, 2]))
            return [name, key(), value(), *options]
        if name in (b"SETNX", b"GETSET", b"APPEND", b"INCRBY", b"DECRBY"):
            return [name, key(), value()]
        if name in (b"MGET", b"DEL", b"UNLINK", b"EXISTS"):
            return [name, *some()]
        if name in (b"MSET", b"MSETNX"):
            return [name, *pairs(), *([b"odd"] if rng.random() < 0.1 else [])]
        if name == b"KEYS":
            return [name, rng.choice([b"*", b"?", b"[ab]", b"d*", b"[^a]", b"d{x}", b"\\a"])]
        if name == b"SCAN":
            return [name, b"0", b"MATCH", rng.choice([b"*", b"[a-b]"]), b"COUNT", b"1000"]
        if name == b"ECHO":
            return [name, value()]
        if name == b"WRONG":
            wrong = b"GET|SET a|DEL|INCR a 1|PING 1 2|ECHO|GET a b|MGET|SCAN x|WRONG a|SET a 1 NX XX"
            return rng.choice(wrong.split(b"|")).split()
        if name in (b"DBSIZE", b"FLUSHALL", b"PING"):
            return [name]
        return [name, key()]

    def request(self):
        """A command, or a transaction."""
        if self.rng.random() > 0.1:
            return [self.command()]
        # Unlike Redis, kvd executes nothing if a command fails at EXEC, and refuses conditions.
        safe = b"SET GET MGET MSET DEL GETDEL EXISTS APPEND STRLEN".split()
        commands = [self.command() for _ in range(self.rng.randrange(9))]
        commands = [
            words
            for words in commands
            if words[0] in safe and not {b"NX", b"XX", b"odd"} & set(words)
        ]
        watch = [[b"WATCH", b"a"]] if self.rng.random() < 0.3 else []
        change = [[b"APPEND", b"a", b"1"]] if self.rng.random() < 0.3 else []
        end = [b"EXEC"] if self.rng.random() < 0.9 else [b"DISCARD"]
        return [*watch, *change, [b"MULTI"], *commands, end]

    def ask(self, server, request):
        answers = [server.call(*words) for words in request]
        return self.sorted(request, answers), server.call(b"MGET", *self.keys)

    def sorted(self, request, answers):
        """Redis returns keys in no order."""
        for words, answer in zip(request, answers):
            if words[0] == b"KEYS" and isinstance(answer, list):
                answer.sort()
            elif words[0] == b"SCAN" and isinstance(answer, list):
                answer[1].sort()
        return answers

    def note(self, answer):
        pass

    def same(self, request, one, other):
        return one == other


def main():
    name, original, kvd, seed, count = sys.argv[1:]
    rng = random.Random(int(seed))
    kind = {"etcd": Etcd, "redis": Redis}[name](rng)
    servers = [kind.kind(int(port)) for port in (original, kvd)]
    differences = 0
    for _ in range(int(count)):
        request = kind.request()
        one, other = (kind.ask(server, request) for server in servers)
        kind.note(one)
        if kind.same(request, one, other):
            continue
        differences += 1
        if differences <= 10:
            print(f"{request}\n    {name}: {one}\n    kvd:  {other}"[:1500])
        for server in servers:
            server.reset()
        kind.note((200, {"header": {"revision": 0}}))
    print(f"{count} requests with seed {seed}, {differences} different answers")
    sys.exit(differences > 0)


main()
