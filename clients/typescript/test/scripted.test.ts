// Responses that a real cluster does not give on demand, from a scripted server.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import {
  connect,
  InvalidError,
  TooLargeError,
  TooOldError,
  UnavailableError,
  UnknownOutcomeError,
} from "pontoon-client";
import { collect, nextCommit } from "./support.js";

type Reply = (response: ServerResponse) => unknown;

/** Gives the replies in order, and repeats the last. */
async function serve(t: TestContext, ...replies: Reply[]) {
  const urls: string[] = [];
  const bodies: unknown[] = [];
  const server = createServer((request, response) => {
    void text(request).then(
      (body) => {
        urls.push(String(request.url).replace("/api/v1/", ""));
        if (body) bodies.push(JSON.parse(body));
        (replies[urls.length - 1] ?? replies.at(-1))?.(response);
      },
      () => response.destroy(),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { address, db: connect(address), urls, bodies };
}

function json(body: unknown, status = 200): Reply {
  return (response) => response.writeHead(status).end(JSON.stringify(body));
}

function event(type: string, data: object, id?: number): string {
  return `event: ${type}\n${id ? `id: ${id}\n` : ""}data: ${JSON.stringify(data)}\n\n`;
}

function commit(ts: number, key: string, id?: number): string {
  return event("commit", { commit_ts: String(ts), changes: [{ key, value: null }] }, id);
}

const error = (code: string) => ({ error: { code, message: code, retryable: false } });
const read = json({ snapshot: "5", commit_id: "c5", values: ["1"] });
const committed = json({ committed: true, commit_ts: "7" });
const hangUp: Reply = (response) => response.destroy();
const silence: Reply = () => undefined;

test("concurrent first reads share one snapshot, also after a failed read", async (t) => {
  const { db, bodies } = await serve(t, json(error("denied"), 403), read);
  await db.transact(async (tx) => {
    await assert.rejects(tx.get("x"), { code: "denied" });
    await Promise.all([tx.get("a"), tx.get("b")]);
  });
  assert.deepEqual(bodies, [{ keys: ["x"] }, { keys: ["a"] }, { keys: ["b"], at: "5" }]);
});

test("a read moves on from a hung node and from one without a majority", async (t) => {
  const replies = [silence, json(error("unavailable"), 503), read];
  const addresses = await Promise.all(replies.map(async (it) => (await serve(t, it)).address));
  assert.equal(await connect(addresses, { requestTimeoutMs: 300 }).get("a"), "1");
});

test("a hung node leaves time for the next, whose answer leads the last error", async (t) => {
  const hung = (await serve(t, silence)).address;
  const node = (await serve(t, json(error("unavailable"), 503))).address;
  await assert.rejects(connect([hung, node], { timeoutMs: 1000 }).get("a"), {
    message: `http://${node}: unavailable; http://${hung}: no response within 500 ms`,
  });
});

test("retries end at the deadline, with the address in the error", async (t) => {
  const { address } = await serve(t, hangUp);
  await assert.rejects(connect(address, { timeoutMs: 50 }).put("a", "1"), {
    name: "UnavailableError",
    message: new RegExp(address),
  });
});

for (const [name, reply] of Object.entries({
  unknown_outcome: json(error("unknown_outcome"), 504),
  "a gateway's own JSON error": json({ error: { code: "timeout", message: "late" } }, 504),
  "a gateway's 404": json("gone", 404),
  "a 200 without a timestamp": json({}),
})) {
  test(`a commit is settled after ${name}`, async (t) => {
    const { db, urls } = await serve(t, read, reply, hangUp, committed);
    assert.equal(await db.put("a", "1"), 7n);
    assert.deepEqual(urls, ["read", "commit", "outcome", "outcome"]);
  });
}

test("a transaction with an unknown outcome is not run again, and can be settled", async (t) => {
  const { db, urls, bodies } = await serve(t, read, hangUp, json(error("too_old"), 410), committed);
  const unknown = await db.put("a", "1").catch((thrown: unknown) => thrown);
  assert(unknown instanceof UnknownOutcomeError);
  assert.equal(await db.outcome(unknown), 7n);
  assert.deepEqual(urls, ["read", "commit", "outcome", "outcome"]);
  assert.deepEqual(bodies.at(-1), { commit_id: "c5", key: "a" });
});

test("a body above the proxy's or the node's limit is not retried", async (t) => {
  const { db, urls } = await serve(t, read, json("", 413), json({ committed: false }), read);
  await assert.rejects(db.put("a", "1"), TooLargeError);
  await assert.rejects(db.put("a", "v".repeat(16 << 20)), TooLargeError);
  assert.deepEqual(urls, ["read", "commit", "outcome", "read"]);
});

test("a watch that breaks within a timestamp repeats nothing", async (t) => {
  const [a, b] = [commit(7, "é"), commit(7, "b", 7)];
  const { db, urls } = await serve(
    t,
    (response) => response.end(event("checkpoint", { ts: "6" }, 6) + a + b.slice(0, -1)),
    (response) => Buffer.from(a + b).forEach((byte) => response.write(Buffer.of(byte))),
  );
  const events = await collect(await db.watch("", { from: 5n }), 2);
  assert.deepEqual(events, [
    { type: "commit", ts: 7n, resumeFrom: 6n, changes: [{ key: "é", value: undefined }] },
    { type: "commit", ts: 7n, resumeFrom: 7n, changes: [{ key: "b", value: undefined }] },
  ]);
  assert.deepEqual(urls, ["watch?prefix=&from=5", "watch?prefix=&from=6"]);
});

test("a watch leaves a silent connection, reports a reset, and ends at too_old", async (t) => {
  const reset = event("reset", { ts: "7", start: "a", end: { base64: "/w==" } }, 7);
  const { db } = await serve(
    t,
    (response) => response.flushHeaders(),
    (response) => response.end(event("failure", error("unavailable"))),
    (response) => response.end(reset + event("failure", error("too_old"))),
  );
  const watch = await db.watch("", { from: 5n, idleTimeoutMs: 50 });
  const range = { start: Buffer.from("a"), end: Buffer.of(0xff) };
  assert.deepEqual((await watch.next()).value, { type: "reset", ts: 7n, resumeFrom: 7n, ...range });
  await assert.rejects(watch.next(), TooOldError);
});

test("a watch without progress fails at the deadline", async (t) => {
  const { address } = await serve(t, (it) => it.end(event("checkpoint", { ts: "5" }, 5)));
  const watch = await connect(address, { timeoutMs: 50 }).watch("", { from: 5n });
  await assert.rejects(watch.next(), UnavailableError);
});

for (const way of ["break", "abort", "close"]) {
  test(`${way} ends a watch and its connection`, async (t) => {
    let closed: Promise<unknown> | undefined;
    const { db } = await serve(t, (response) => {
      closed = once(response, "close");
      response.write(commit(7, "a", 7));
    });
    const stop = new AbortController();
    const watch = await db.watch("", { from: 5n, signal: stop.signal });
    await nextCommit(watch);
    const pending = way === "break" ? watch.return() : watch.next();
    if (way === "abort") stop.abort();
    if (way === "close") await db.close();
    assert.equal((await pending).done, true);
    await closed;
  });
}

test("bad arguments are named, and nothing is sent", async (t) => {
  const { db, address, urls } = await serve(t, read);
  const ended = await db.transact((tx) => tx);
  const calls: [string, () => unknown][] = [
    ["at least one address", () => connect([])],
    ["neither HOST:PORT", () => connect(`${address}?keyspace=a`)],
    ["cannot hold credentials", () => connect(`http://a:b@${address}`)],
    ["has no TLS", () => connect(`http://${address}`, { ca: "-----BEGIN" })],
    ["contents of a PEM file", () => connect(address, { ca: "ca.pem" })],
    ["cert and key", () => connect(address, { cert: "-----BEGIN" })],
    ["user and password", () => connect(address, { user: "a" })],
    ["timeoutMs", () => connect(address, { timeoutMs: NaN })],
    ["value must be a string", () => db.put("a", undefined as never)],
    ["lone surrogate", () => db.get("\ud800")],
    ["at must be a bigint", () => db.get("a", { at: 5 as never })],
    ["must be an object", () => db.scan("a" as never).next()],
    ['unknown option "perfix"', () => db.scan({ perfix: "a" } as never).next()],
    ["prefix excludes", () => db.scan({ prefix: "a", end: "b" }).next()],
    ["start is above end", () => db.scan({ start: "b", end: "a" }).next()],
    ["limit", () => db.scan({ limit: -1 }).next()],
    ["isolation", () => db.begin({ isolation: "none" as never })],
    ["has ended", () => ended.put("a", "1")],
    ["is closed", () => db.close().then(() => db.get("a"))],
  ];
  for (const [words, call] of calls) {
    const named = (it: unknown) => it instanceof InvalidError && it.message.includes(words);
    await assert.rejects(Promise.resolve().then(call), named, words);
  }
  assert.deepEqual(urls, []);
});
