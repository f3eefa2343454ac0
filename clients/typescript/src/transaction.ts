import { type Bytes, type Decode, toBuffer, toJson } from "./bytes.js";
import { checkOptions } from "./check.js";
import { commit } from "./commit.js";
import { InvalidError } from "./errors.js";
import { Scan, SCAN_OPTIONS, type ScanOptions, type Write } from "./scan.js";
import { rangeToJson, Snapshot } from "./snapshot.js";
import type { Transport } from "./transport.js";

export interface TransactionOptions {
  /** Serializable by default. Snapshot isolation checks only the written keys for conflicts. */
  isolation?: "serializable" | "snapshot" | undefined;
}

/** What `Database.transact` passes to its function. */
export type Transaction<T = string> = Omit<ManualTransaction<T>, "commit" | "rollback">;

/** Reads from one snapshot, and buffers writes until the commit. Nodes keep no state for it. */
export class ManualTransaction<T = string> {
  readonly #transport: Transport;
  readonly #decode: Decode<T>;
  readonly #snapshot: Snapshot;
  readonly #serializable: boolean;
  // Both by the key in Latin-1, since a Map compares buffers by identity.
  readonly #writes = new Map<string, Write>();
  readonly #readKeys = new Map<string, Buffer>();
  readonly #scans: Scan[] = [];
  #ended = false;

  constructor(transport: Transport, decode: Decode<T>, options: TransactionOptions) {
    checkOptions(options, ["isolation"]);
    const { isolation = "serializable" } = options;
    if (!["serializable", "snapshot"].includes(isolation)) {
      throw new InvalidError(`isolation must be "serializable" or "snapshot", not "${isolation}"`);
    }
    this.#transport = transport;
    this.#decode = decode;
    this.#snapshot = new Snapshot(transport);
    this.#serializable = isolation === "serializable";
  }

  /** The key's value, or undefined. It sees the transaction's own writes. */
  async get(key: Bytes): Promise<T | undefined> {
    this.#checkOpen();
    const bytes = toBuffer("key", key);
    const id = bytes.toString("latin1");
    const own = this.#writes.get(id);
    const value = own ? own[1] : await this.#snapshot.get(bytes);
    if (!own) this.#readKeys.set(id, bytes);
    return value && this.#decode(value, bytes);
  }

  /** The pairs of a range, with the transaction's own writes from before the loop began. */
  async *scan(options: ScanOptions = {}): AsyncGenerator<[key: T, value: T], void> {
    this.#checkOpen();
    checkOptions(options, SCAN_OPTIONS);
    const scan = new Scan(options);
    this.#scans.push(scan);
    for await (const [key, value] of scan.pairs(this.#snapshot, this.#writes.values())) {
      yield [this.#decode(key, key), this.#decode(value, key)];
      this.#checkOpen();
    }
  }

  put(key: Bytes, value: Bytes): void {
    this.#write(toBuffer("key", key), toBuffer("value", value));
  }

  delete(key: Bytes): void {
    this.#write(toBuffer("key", key), undefined);
  }

  /** Applies all writes or none. Returns the commit timestamp, or undefined without writes. */
  async commit(): Promise<bigint | undefined> {
    this.#checkOpen();
    this.#ended = true;
    const writes = [...this.#writes.values()];
    if (!writes[0]) return undefined;
    const request = {
      ...(await this.#snapshot.identity()),
      reads: this.#serializable ? this.#reads() : undefined,
      writes: writes.map(([key, value]) => ({
        key: toJson(key),
        value: value ? toJson(value) : null,
      })),
    };
    return commit(this.#transport, request, writes[0][0]);
  }

  /** Ends the transaction without a commit. After `commit` it has no effect. */
  rollback(): void {
    this.#ended = true;
  }

  #reads(): object {
    return {
      keys: [...this.#readKeys.values()].map(toJson),
      ranges: this.#scans.flatMap((scan) => scan.seen ?? []).map(rangeToJson),
    };
  }

  #write(key: Buffer, value: Buffer | undefined): void {
    this.#checkOpen();
    this.#writes.set(key.toString("latin1"), [key, value]);
  }

  #checkOpen(): void {
    if (this.#ended) throw new InvalidError("the transaction has ended: is an await missing?");
  }
}
