// Scans: a snapshot's pages, merged with a transaction's own writes.

import { type Bytes, toBuffer } from "./bytes.js";
import { checkInteger } from "./check.js";
import { InvalidError } from "./errors.js";
import type { Range, Snapshot } from "./snapshot.js";

export interface ScanOptions {
  /** The keys that begin with this. It excludes `start` and `end`. */
  prefix?: Bytes | undefined;
  /** The lowest key. */
  start?: Bytes | undefined;
  /** The range stops before this key. */
  end?: Bytes | undefined;
  /** The most pairs in all. */
  limit?: number | undefined;
  /** The highest key first. */
  reverse?: boolean | undefined;
  /** The most pairs in one request; 500 by default. */
  pageSize?: number | undefined;
}

export const SCAN_OPTIONS = ["prefix", "start", "end", "limit", "reverse", "pageSize"] as const;

/** A key, with no value if it is deleted. */
export type Write = readonly [key: Buffer, value: Buffer | undefined];

export class Scan {
  /** What the caller has seen of the range. Pairs that were only fetched cause no conflict. */
  seen: Range | undefined;
  readonly #range: Range;
  readonly #reverse: boolean;
  readonly #limit: number;
  readonly #pageSize: number;

  constructor(options: ScanOptions) {
    this.#range = rangeOf(options);
    this.#reverse = options.reverse ?? false;
    this.#limit = checkInteger("limit", options.limit ?? Infinity, 0);
    this.#pageSize = checkInteger("pageSize", options.pageSize ?? 500, 1, 10_000);
  }

  async *pairs(snapshot: Snapshot, writes: Iterable<Write>): AsyncGenerator<[Buffer, Buffer]> {
    let left = this.#limit;
    if (left === 0 || isEmpty(this.#range)) return;
    for await (const [key, value] of this.#merged(snapshot, writes)) {
      if (!value) continue;
      this.seen = this.#splitAt(key).done;
      yield [key, value];
      if (--left === 0) return;
    }
    this.seen = this.#range;
  }

  /** Takes `writes` as they are now, so a loop that inserts keys ahead of itself still ends. */
  async *#merged(snapshot: Snapshot, writes: Iterable<Write>): AsyncGenerator<Write> {
    const order = ([a]: Write, [b]: Write) => (this.#reverse ? b.compare(a) : a.compare(b));
    const own = [...writes].filter(([key]) => contains(this.#range, key)).sort(order);
    const pageSize = Math.min(this.#pageSize, this.#limit + own.length);
    let next = 0;
    for await (const stored of this.#stored(snapshot, pageSize)) {
      let replaced = false;
      for (let write = own[next]; write && order(write, stored) <= 0; write = own[++next]) {
        replaced = order(write, stored) === 0;
        yield write;
      }
      if (!replaced) yield stored;
    }
    yield* own.slice(next);
  }

  async *#stored(snapshot: Snapshot, pageSize: number): AsyncGenerator<Write> {
    let rest = this.#range;
    while (!isEmpty(rest)) {
      const { pairs, more } = await snapshot.page(rest, pageSize, this.#reverse);
      yield* pairs;
      const last = pairs.at(-1);
      if (!more || !last) return;
      rest = this.#splitAt(last[0]).rest;
    }
  }

  /** The range up to and including `key`, in the scan's direction, and what follows. */
  #splitAt(key: Buffer): { done: Range; rest: Range } {
    const { start, end } = this.#range;
    if (this.#reverse) return { done: { start: key, end }, rest: { start, end: key } };
    const next = Buffer.concat([key, Buffer.of(0)]);
    return { done: { start, end: next }, rest: { start: next, end } };
  }
}

function rangeOf({ prefix, start, end }: ScanOptions): Range {
  if (prefix !== undefined) {
    if ((start ?? end) !== undefined) throw new InvalidError("prefix excludes start and end");
    return prefixRange(toBuffer("prefix", prefix));
  }
  const range = { start: toBuffer("start", start ?? ""), end: toBuffer("end", end ?? "") };
  if (isEmpty(range) && !range.start.equals(range.end)) {
    throw new InvalidError("start is above end: it is the lower bound, also in a reverse scan");
  }
  return range;
}

function prefixRange(prefix: Buffer): Range {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  const end = prefix.subarray(0, last + 1).map((byte, i) => (i === last ? byte + 1 : byte));
  return { start: prefix, end: Buffer.from(end) };
}

function contains({ start, end }: Range, key: Buffer): boolean {
  return key.compare(start) >= 0 && (end.length === 0 || key.compare(end) < 0);
}

function isEmpty(range: Range): boolean {
  return !contains(range, range.start);
}
