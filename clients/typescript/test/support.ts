// The cluster that clients/README.md describes, and helpers.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import {
  type Commit,
  connect,
  type ConnectOptions,
  type Database,
  type Transaction,
  type WatchEvent,
} from "pontoon-client";

export function env(name: string): string {
  return process.env[`APPS_${name}`] ?? assert.fail(`APPS_${name} is not set`);
}

export function pem(name: string): Buffer {
  return readFileSync(env(name));
}

export function login(addresses: string, options: ConnectOptions = {}): Database {
  return connect(addresses, {
    ca: pem("CA"),
    user: env("USER"),
    password: env("PASSWORD"),
    timeoutMs: 60_000,
    ...options,
  });
}

export async function control(path: string): Promise<string> {
  const response = await fetch(env("CONTROL") + path, { method: "POST" });
  const text = await response.text();
  assert.equal(response.status, 200, text);
  return text;
}

let prefixes = 0;

export function newPrefix(): string {
  return `typescript/${process.pid}/${prefixes++}/`;
}

export async function collect<T>(items: AsyncIterable<T>, most = Infinity): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) if (all.push(item) === most) break;
  return all;
}

export async function nextCommit<T>(watch: AsyncIterator<WatchEvent<T>, void>): Promise<Commit<T>> {
  const { value } = await watch.next();
  assert(value?.type === "commit");
  return value;
}

export async function add(tx: Transaction, key: string, amount: number): Promise<void> {
  tx.put(key, String(Number((await tx.get(key)) ?? 0) + amount));
}
