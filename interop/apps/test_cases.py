"""clients/cases.json, on the blocking client and on the one for asyncio."""

import asyncio
import base64
import inspect
import json
from collections.abc import Iterator
from itertools import islice
from typing import Any

import pontoon
import pytest
from servers import ROOT, USER, Servers

CASES = json.loads((ROOT / "clients/cases.json").read_text())


def data(written: Any) -> Any:
    match written:
        case {"base64": text}:
            return base64.b64decode(text)
        case {"repeat": text, "times": times}:
            return text.encode() * times
    return None if written is None else written.encode()


async def done(result: Any) -> Any:
    return await result if inspect.isawaitable(result) else result


async def take(items: Any, count: int | None) -> list[Any]:
    if isinstance(items, Iterator):
        return list(islice(items, count))
    if count is None:
        return [item async for item in items]
    return [await anext(items) for _ in range(count)]


class Runner:
    def __init__(self, clients: dict[str, Any], prefix: str) -> None:
        self.transactions: dict[str, Any] = {}
        self.prefix = prefix.encode()
        self.saved: dict[str, int] = {}
        self.watches: list[Any] = []
        self.clients = clients

    async def run(self, case: Any) -> None:
        for key, value in self.pairs(case["given"]):
            await done(self.clients["default"].put(key, value))
        for step in case["steps"]:
            print(step)
            if code := step.get("error"):
                with pytest.raises(getattr(pontoon, code.title().replace("_", ""))):
                    await self.step(step)
            else:
                self.saved[step.get("save")] = await self.step(step)
        for opened in (*self.watches, *self.clients.values()):
            await done(opened.close())

    async def step(self, step: Any) -> Any:
        client = self.clients[step.get("client", "default")]
        target = self.transactions.get(step.get("tx"), client)
        arguments = self.arguments(step)
        match step["op"]:
            case "begin":
                self.transactions[step["tx"]] = client.begin(**arguments)
            case "get":
                assert await done(target.get(**arguments)) == data(step["expect"])
            case "scan":
                pairs = await take(target.scan(**arguments), step.get("take"))
                assert pairs == self.pairs(step["expect"])
            case "watch":
                for watch in self.watches:
                    await done(watch.close())
                self.watches = [await done(client.watch(**arguments))]
            case "next":
                [commit] = await take(self.watches[0], 1)
                assert sorted(commit.changes) == self.pairs(step["expect"])
                return commit.commit_ts
            case call:
                return await done(getattr(target, call)(**arguments))

    def arguments(self, step: Any) -> dict[str, Any]:
        arguments = {}
        if step["op"] in ("scan", "watch") and "start" not in step:
            step = {"prefix": "", **step}
        for name, value in step.items():
            if name in ("key", "prefix", "start", "end"):
                arguments[name] = self.prefix + data(value)
            elif name == "value":
                arguments[name] = data(value)
            elif name in ("at", "from"):
                ts = self.saved.get(value) or int(value)
                arguments["after" if name == "from" else name] = ts
            elif name not in ("op", "tx", "client", "expect", "error", "save", "take"):
                arguments[name] = value
        return arguments

    def pairs(self, pairs: Any) -> list[tuple[bytes, Any]]:
        return [(self.prefix + data(key), data(value)) for key, value in pairs]


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
@pytest.mark.parametrize("connect", [pontoon.connect, pontoon.connect_async])
def test_case(
    connect: Any, case: Any, servers: Servers, options: dict[str, Any], prefix: str
) -> None:
    cert, key = (servers.directory / f"{USER}.{kind}" for kind in ("pem", "key"))
    clients = {
        "default": connect(servers.proxy, **options),
        "reader": connect(servers.proxy, **options | {"user": "reader"}),
        "wrong_password": connect(servers.proxy, **options | {"password": "wrong"}),
        "certificate": connect(servers.nodes, ca=servers.ca, cert=cert, key=key),
    }
    asyncio.run(Runner(clients, prefix).run(case))
