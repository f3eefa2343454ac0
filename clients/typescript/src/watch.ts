// Watches: each commit once and in order, across connections and nodes.

import { Backoff } from "./backoff.js";
import { type Decode, fromJson, type JsonBytes, percentEncode } from "./bytes.js";
import { UnavailableError } from "./errors.js";
import { type Batch, EventParser, type ServerEvent } from "./events.js";
import type { Transport } from "./transport.js";

export interface WatchOptions {
  /** The commits above this timestamp are reported; now by default. */
  from?: bigint | undefined;
  /** Ends the loop, without an error. */
  signal?: AbortSignal | undefined;
  /** A connection that is silent for so long is replaced; 30,000 by default. */
  idleTimeoutMs?: number | undefined;
}

export interface Change<T = string> {
  key: T;
  /** Undefined if the key was deleted. */
  value: T | undefined;
}

interface Position {
  ts: bigint;
  /** A `from` that misses no later event. It is below `ts` if the next event shares that. */
  resumeFrom: bigint;
}

/** One transaction's changes under the prefix. */
export interface Commit<T = string> extends Position {
  type: "commit";
  changes: Change<T>[];
}

/** Keys were removed or added in bulk: read the range again. Its bounds need not be UTF-8. */
export interface Reset extends Position {
  type: "reset";
  start: Buffer;
  end: Buffer;
}

export type WatchEvent<T = string> = Commit<T> | Reset;

interface Watch {
  prefix: Buffer;
  from: bigint;
  idleTimeoutMs: number;
  signal: AbortSignal | undefined;
}

interface CommitData {
  commit_ts: string;
  changes: { key: JsonBytes; value: JsonBytes | null }[];
}

export async function* follow<T>(
  transport: Transport,
  watch: Watch,
  decode: Decode<T>,
): AsyncGenerator<WatchEvent<T>, void> {
  let previous = watch.from;
  for await (const { id, events } of batches(transport, watch)) {
    const reported = events.filter(({ type }) => type === "commit" || type === "reset");
    for (const event of reported) {
      if (isStopped(transport, watch)) return;
      yield toEvent(event, event === reported.at(-1) ? id : previous, decode);
    }
    previous = id;
  }
}

async function* batches(transport: Transport, watch: Watch): AsyncGenerator<Batch> {
  let from = watch.from;
  let backoff: Backoff | undefined;
  while (!isStopped(transport, watch)) {
    const query = [`prefix=${percentEncode(watch.prefix)}`, `from=${from}`];
    const parser = new EventParser();
    const parse = (chunk: Uint8Array) => parser.push(chunk);
    try {
      for await (const batch of transport.watch(query, watch.idleTimeoutMs, watch.signal, parse)) {
        // Only progress ends an outage: a node without a majority may still send a checkpoint.
        if (batch.id > from) backoff = undefined;
        from = batch.id;
        yield batch;
      }
    } catch (error) {
      if (isStopped(transport, watch)) return;
      if (!(error instanceof UnavailableError)) throw error;
      backoff ??= new Backoff(transport.timeoutMs);
      await backoff.wait(error);
    }
  }
}

function isStopped(transport: Transport, { signal }: Watch): boolean {
  return transport.closed || signal?.aborted === true;
}

function toEvent<T>(
  { type, data }: ServerEvent,
  resumeFrom: bigint,
  decode: Decode<T>,
): WatchEvent<T> {
  if (type === "reset") {
    const { ts, start, end } = data as { ts: string; start: JsonBytes; end: JsonBytes };
    return { type, ts: BigInt(ts), resumeFrom, start: fromJson(start), end: fromJson(end) };
  }
  const commit = data as CommitData;
  const changes = commit.changes.map((change) => {
    const key = fromJson(change.key);
    const value = change.value === null ? undefined : decode(fromJson(change.value), key);
    return { key: decode(key, key), value };
  });
  return { type: "commit", ts: BigInt(commit.commit_ts), resumeFrom, changes };
}
