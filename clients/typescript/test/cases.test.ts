// Runs clients/cases.json, which the Python client passes too.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as pontoon from "pontoon-client";
import { collect, env, login, newPrefix, nextCommit, pem } from "./support.js";

type Data = string | { base64: string } | { repeat: string; times: number };
type Pairs = [Data, Data | null][];

interface Step extends Partial<Record<"key" | "value" | "prefix" | "start" | "end", Data>> {
  op: string;
  tx?: string;
  isolation?: "snapshot";
  limit?: number;
  reverse?: boolean;
  page_size?: number;
  take?: number;
  at?: string;
  from?: string;
  save?: string;
  expect?: Data | Pairs | null;
  error?: keyof typeof ERRORS;
  client?: keyof typeof CLIENTS;
}

const ERRORS = {
  conflict: pontoon.ConflictError,
  denied: pontoon.DeniedError,
  invalid: pontoon.InvalidError,
  too_large: pontoon.TooLargeError,
  too_old: pontoon.TooOldError,
  unauthenticated: pontoon.UnauthenticatedError,
};

const CLIENTS = {
  default: login(env("PROXY")),
  wrong_password: login(env("PROXY"), { password: "wrong" }),
  reader: login(env("PROXY"), { user: "reader" }),
  certificate: pontoon.connect(env("NODES"), { ca: pem("CA"), cert: pem("CERT"), key: pem("KEY") }),
};

function bytes(data: Data = ""): Buffer {
  if (typeof data === "string") return Buffer.from(data);
  return "base64" in data
    ? Buffer.from(data.base64, "base64")
    : Buffer.from(data.repeat.repeat(data.times));
}

class Run {
  readonly prefix = Buffer.from(newPrefix());
  readonly transactions = new Map<string | undefined, pontoon.ManualTransaction<Buffer>>();
  readonly saved = new Map<string, bigint | undefined>();
  watch: AsyncGenerator<pontoon.WatchEvent<Buffer>, void> | undefined;

  key(data?: Data): Buffer {
    return Buffer.concat([this.prefix, bytes(data)]);
  }

  timestamp(name?: string): bigint | undefined {
    return name === undefined ? undefined : (this.saved.get(name) ?? BigInt(name));
  }

  expected(data: Step["expect"]): unknown {
    if (Array.isArray(data))
      return data.map(([key, value]) => [this.key(key), this.expected(value)]);
    return data === null ? undefined : bytes(data);
  }

  scanOptions({ prefix, start, end, limit, reverse, page_size }: Step): pontoon.ScanOptions {
    const range =
      start === undefined
        ? { prefix: this.key(prefix) }
        : { start: this.key(start), end: this.key(end) };
    return { ...range, limit, reverse, pageSize: page_size };
  }

  async check(step: Step): Promise<void> {
    if (step.error) return assert.rejects(this.perform(step), ERRORS[step.error]);
    const { result, ts } = await this.perform(step);
    if ("expect" in step) assert.deepEqual(result, this.expected(step.expect));
    if (step.save) this.saved.set(step.save, ts);
  }

  async perform(step: Step): Promise<{ result?: unknown; ts?: bigint }> {
    const db = CLIENTS[step.client ?? "default"].binary();
    const tx = this.transactions.get(step.tx);
    const key = this.key(step.key);
    const at = this.timestamp(step.at);
    switch (step.op) {
      case "begin":
        this.transactions.set(step.tx, db.begin({ isolation: step.isolation }));
        return {};
      case "get":
        return { result: await (tx?.get(key) ?? db.get(key, { at })) };
      case "put":
        tx?.put(key, bytes(step.value));
        return tx ? {} : { ts: await db.put(key, bytes(step.value)) };
      case "delete":
        tx?.delete(key);
        return tx ? {} : { ts: await db.delete(key) };
      case "scan": {
        const options = this.scanOptions(step);
        return {
          result: await collect(tx?.scan(options) ?? db.scan({ ...options, at }), step.take),
        };
      }
      case "commit":
        assert(tx);
        return { ts: await tx.commit() };
      case "watch":
        await this.watch?.return();
        this.watch = await db.watch(this.key(step.prefix), { from: this.timestamp(step.from) });
        return {};
      case "next": {
        assert(this.watch);
        const { ts, changes } = await nextCommit(this.watch);
        changes.sort((a, b) => a.key.compare(b.key));
        return { ts, result: changes.map((change) => [change.key, change.value]) };
      }
      default:
        assert.fail(`unknown op ${step.op}`);
    }
  }
}

const cases = JSON.parse(readFileSync("cases.json", "utf8")) as {
  name: string;
  given: [Data, Data][];
  steps: Step[];
}[];

for (const { name, given, steps } of cases) {
  test(name, async (t) => {
    const run = new Run();
    t.after(() => run.watch?.return());
    await CLIENTS.default.transact((tx) => {
      for (const [key, value] of given) tx.put(run.key(key), bytes(value));
    });
    for (const step of steps) {
      await run.check(step).catch((cause: unknown) => {
        throw new Error(JSON.stringify(step), { cause });
      });
    }
  });
}
