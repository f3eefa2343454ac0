// What the shared cases cannot say: retries, faults, and this client's own API.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { connect, InvalidError, TlsError } from "pontoon-client";
import { add, collect, control, env, login, newPrefix, nextCommit } from "./support.js";

const db = login(env("PROXY"));

test("transact runs again after a conflict, and returns the last result", async () => {
  const key = newPrefix();
  let runs = 0;
  const result = await db.transact(async (tx) => {
    await add(tx, key, 1);
    if (++runs === 1) await db.put(key, "10");
    return tx.get(key);
  });
  assert.deepEqual([runs, result, await db.get(key)], [2, "11", "11"]);
});

test("a function that throws writes nothing", async () => {
  const key = newPrefix();
  const failing = db.transact((tx) => {
    tx.put(key, "1");
    throw new RangeError("overdrawn");
  });
  await assert.rejects(failing, RangeError);
  assert.equal(await db.get(key), undefined);
});

test("a scan does not see the writes of its own loop", async () => {
  const prefix = newPrefix();
  await db.put(`${prefix}a`, "1");
  await db.transact(async (tx) => {
    for await (const [key, value] of tx.scan({ prefix, limit: 9 })) tx.put(`${key}+`, value);
  });
  assert.equal((await collect(db.scan({ prefix }))).length, 2);
});

test("a scan continues after a key of the greatest documented length", async () => {
  const limit = /a key; a value \| ([\d,]+) bytes/.exec(readFileSync("http-api.md", "utf8"))?.[1];
  const length = Number(limit?.replace(",", "") ?? assert.fail("the manual names no limit"));
  const prefix = newPrefix();
  for (const letter of "abc") await db.put(prefix.padEnd(length, letter), letter);
  await db.transact(async (tx) => {
    const pairs = await collect(tx.scan({ prefix, pageSize: 1, limit: 2 }));
    tx.put(prefix, pairs.map(([, value]) => value).join());
  });
  assert.equal(await db.get(prefix), "a,b");
});

test("buffers are copied, and never turned into wrong text", async () => {
  const key = newPrefix();
  await db.binary().transact(async (tx) => {
    const value = Uint8Array.of(0xff);
    tx.put(key, value);
    value.fill(0);
    (await tx.get(key))?.fill(0);
  });
  assert.deepEqual(await db.binary().get(key), Buffer.of(0xff));
  await assert.rejects(db.get(key), /is not UTF-8: read it with db.binary/);
});

test("reads and watches name their keyspace", async () => {
  const key = newPrefix();
  const from = await login(env("PROXY"), { keyspace: "DEFAULT" }).put(key, "1");
  const other = login(env("PROXY"), { keyspace: "missing" });
  await assert.rejects(other.get(key), InvalidError);
  await assert.rejects(collect(await other.watch(key, { from })), InvalidError);
});

test("an unknown CA is reported without waiting for the timeout", async () => {
  await assert.rejects(connect(env("NODES"), { timeoutMs: Infinity }).get("a"), TlsError);
});

const RUNS = {
  "lose-response": 1,
  "bad-gateway": 1,
  unavailable: 1,
  duplicate: 1,
  "lose-request": 2,
  delay: 2,
};

for (const [fault, expected] of Object.entries(RUNS)) {
  test(`a commit is applied once: ${fault}`, async () => {
    const key = newPrefix();
    let runs = 0;
    await control(`/fault/${fault}`);
    await login(env("FAULTY")).transact((tx) => {
      runs++;
      return add(tx, key, 1);
    });
    assert.equal(Number(await control("/faults")), 0);
    assert.deepEqual([runs, await db.get(key)], [expected, "1"]);
  });
}

test("bank transfers and watches survive kill -9, directly and behind nginx", async (t) => {
  const [WORKERS, TRANSFERS] = [4, 15];
  const prefix = newPrefix();
  const [direct, proxied] = [login(env("NODES")), login(env("PROXY"))];
  t.after(() => Promise.all([direct.close(), proxied.close()]));
  const watches = [await direct.watch(prefix), await proxied.watch(prefix)];
  await db.put(`${prefix}start`, "");
  // Now both watches are connected, the direct one to node 0.
  await Promise.all(watches.map(nextCommit));

  const work = async (worker: number) => {
    for (let i = 0; i < TRANSFERS; i++) {
      if (worker === 0 && i === 3) {
        await control("/kill/0");
        t.after(() => control("/start/0"));
      }
      await (worker % 2 ? proxied : direct).transact((tx) =>
        Promise.all([
          add(tx, `${prefix}account/${(worker + i) % 7}`, -i),
          add(tx, `${prefix}account/${(worker + i + 3) % 7}`, i),
          add(tx, `${prefix}count/${worker}`, 1),
        ]),
      );
    }
  };
  await Promise.all(Array.from({ length: WORKERS }, (_, worker) => work(worker)));
  const stored = new Map(await collect(direct.scan({ start: prefix, end: `${prefix}start` })));
  const end = await direct.delete(`${prefix}start`);

  for (const watch of watches) {
    const copy = new Map<string, string | undefined>();
    const sum = (kind: string) =>
      [...copy].reduce((n, [key, value]) => n + (key.includes(kind) ? Number(value) : 0), 0);
    for (let commits = 1; commits <= WORKERS * TRANSFERS; commits++) {
      for (const { key, value } of (await nextCommit(watch)).changes) copy.set(key, value);
      assert.deepEqual([sum("/account/"), sum("/count/")], [0, commits]);
    }
    assert.deepEqual(copy, stored);
    assert.equal((await nextCommit(watch)).ts, end);
  }
});
