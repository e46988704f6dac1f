"""Uses a cluster with a client of Python and its default settings.

usage: client.py CLIENT use|count HOST:PORT,... [CERTS]

CLIENT: redis-py, redis-py-cluster, etcd3, etcd3gw or urllib. A client for one server uses the first
address. CERTS: a folder of `kvd certs`, for TLS. If the variable TOKEN is set, the client sends it
instead of a certificate.

`count` writes the keys count/$RUN/1, 2, … for count.py, at least 200, until the file $STOP exists.
If RUN ends with "+once", the client has the options with which it repeats no write.
"""

import base64
import itertools
import json
import os
import ssl
import sys
import time
import urllib.request
from collections.abc import Callable
from typing import Any

TOKEN = os.environ.get("TOKEN")
RUN = os.environ.get("RUN", "")


class RedisPy:
    """Simple values are text, so that all clients return the same."""

    def __init__(self, servers, certs):
        import redis

        self.options = dict(zip(("host", "port"), servers[0]))
        if certs:
            self.options |= {"ssl": True, "ssl_ca_certs": f"{certs}/ca.pem"}
            own = {"ssl_certfile": f"{certs}/client.pem", "ssl_keyfile": f"{certs}/client.key"}
            self.options |= {"password": TOKEN} if TOKEN else own
        if RUN.endswith("+once"):
            self.options["retry"] = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
        self.kind = redis.Redis
        if isinstance(self, RedisPyCluster):
            self.kind = redis.RedisCluster
            # Otherwise it cannot connect while the first server is down.
            nodes = [redis.cluster.ClusterNode(*server) for server in servers]
            self.options["startup_nodes"] = nodes
        self.redis = self.kind(**self.options)

    def put(self, key, value):
        self.redis.set(key, value)

    def get(self, key):
        return self.redis.get(key).decode()

    def transfer(self):
        with self.redis.pipeline() as pipe:
            answers = pipe.decrby("{p}a", 60).incrby("{p}b", 60).get("{p}b").execute()
        assert answers == [40, 60, b"60"], answers

        def double(pipe):
            value = int(pipe.get("{p}b"))
            pipe.multi()
            pipe.set("{p}b", 2 * value)

        self.redis.transaction(double, "{p}b")
        assert self.get("{p}b") == "120"
        self.redis.mset({f"{{s}}{number}": "" for number in range(100)})
        self.redis.mset({f"{{s}}{number}": "" for number in range(100, 200)})
        assert self.redis.delete(*self.redis.scan_iter("{s}*", count=30)) == 200


class RedisPyCluster(RedisPy):
    def transfer(self):
        super().transfer()
        # All servers answer reads, and each has the present value.
        replicas = self.kind(read_from_replicas=True, **self.options)
        assert {replicas.get("{p}b") for _ in range(9)} == {b"120"}


def own_certificate(certs: str) -> dict[str, str]:
    return {"cert_cert": f"{certs}/client.pem", "cert_key": f"{certs}/client.key"}


def expect_refusal(watch: Callable[[], object]) -> None:
    try:
        watch()
    except Exception as problem:  # noqa: BLE001 - each library has its own
        assert "kvd does not support" in str(problem), problem
    else:
        raise AssertionError("the watch is not refused")


class Etcd3:
    def __init__(self, servers, certs):
        import etcd3

        (host, port), tls = servers[0], {}
        if certs:
            tls = {"user": "me", "password": TOKEN} if TOKEN else own_certificate(certs)
            tls["ca_cert"] = f"{certs}/ca.pem"
        self.etcd = etcd3.client(host=host, port=port, **tls)

    def put(self, key, value):
        self.etcd.put(key, value)

    def get(self, key):
        return self.etcd.get(key)[0].decode()

    def transfer(self):
        etcd, version = self.etcd, self.etcd.transactions.version
        success = [etcd.transactions.put("{p}a", "40"), etcd.transactions.put("{p}b", "60")]
        failure = [etcd.transactions.get("{p}a")]
        for expected in True, False:
            compare = [version("{p}b") == 0]
            done, _ = etcd.transaction(compare=compare, success=success, failure=failure)
            assert done == expected
        assert [value for value, _ in etcd.get_prefix("{p}")] == [b"40", b"60"]
        assert self.etcd.status().leader is not None
        expect_refusal(lambda: etcd.watch_once("{p}a", timeout=10))


class Etcd3gw(Etcd3):
    def __init__(self, servers, certs):
        import etcd3gw

        (host, port), tls = servers[0], {}
        if certs:
            # The package requests prefers these settings to the certificate that a program names.
            os.environ.pop("REQUESTS_CA_BUNDLE", None)
            os.environ.pop("CURL_CA_BUNDLE", None)
            tls = {} if TOKEN else own_certificate(certs)
            tls |= {"protocol": "https", "ca_cert": f"{certs}/ca.pem"}
        self.etcd = etcd3gw.client(host=host, port=port, **tls)
        if TOKEN:
            self.etcd.session.headers["Authorization"] = TOKEN

    def put(self, key, value):
        self.etcd.put(key, value.encode())  # it sends text in Latin-1

    def get(self, key):
        return self.etcd.get(key)[0].decode()

    def transfer(self):
        assert self.etcd.create("{p}b", "60") and not self.etcd.create("{p}b", "61")
        assert self.etcd.replace("{p}b", "60", "120")
        found = self.etcd.get_prefix("{p}", sort_order="descend", sort_target="key")
        assert [value for value, _ in found] == [b"120", b"100"], found
        expect_refusal(lambda: self.etcd.watch_once("{p}a", timeout=10))


class Urllib:
    """The standard library, with etcd's JSON."""

    def __init__(self, servers, certs):
        host, port = servers[0]
        self.url = f"{'https' if certs else 'http'}://{host}:{port}/v3/kv/"
        self.context = None
        if certs:
            self.context = ssl.create_default_context(cafile=f"{certs}/ca.pem")
        if certs and not TOKEN:
            self.context.load_cert_chain(f"{certs}/client.pem", f"{certs}/client.key")

    def call(self, path, body):
        headers = {"Authorization": TOKEN} if TOKEN else {}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=10, context=self.context) as answer:
            return json.load(answer)

    def put(self, key, value):
        text = lambda text: base64.b64encode(text.encode()).decode()
        self.call("put", {"key": text(key), "value": text(value)})

    def get(self, key):
        found = self.call("range", {"key": base64.b64encode(key.encode()).decode()})
        return base64.b64decode(found["kvs"][0]["value"]).decode()

    def transfer(self):
        key = base64.b64encode(b"{p}b").decode()
        put = [{"requestPut": {"key": key, "value": "NjA="}}]
        compare = [{"target": "CREATE", "key": key, "createRevision": "0"}]
        for expected in True, None:
            answer = self.call("txn", {"compare": compare, "success": put})
            assert answer.get("succeeded") == expected, answer


CLIENTS = {
    "redis-py": RedisPy,
    "redis-py-cluster": RedisPyCluster,
    "etcd3": Etcd3,
    "etcd3gw": Etcd3gw,
    "urllib": Urllib,
}


def use(connect):
    client = connect()
    client.put("greeting", "grüezi")
    assert client.get("greeting") == "grüezi"
    client.put("{p}a", "100")
    client.transfer()


def count(connect: Callable[[], Any]) -> None:
    client = None
    for number in itertools.count(1):
        try:
            client = client or connect()
            client.put(f"count/{RUN}/{number}", "x")
            print(f"call {number} ok", flush=True)
        except Exception as problem:  # noqa: BLE001 - each library has its own
            print(f"call {number} error", *repr(problem).split(), flush=True)
        if number >= 200 and os.path.exists(os.environ["STOP"]):
            return
        time.sleep(0.04)


def main():
    name, phase, servers, *certs = sys.argv[1:]
    servers = [(server.rsplit(":")[0], int(server.rsplit(":")[1])) for server in servers.split(",")]
    connect = lambda: CLIENTS[name](servers, certs[0] if certs else None)
    if phase == "use":
        use(connect)
    else:
        count(connect)


main()
