import { Backoff } from "./backoff.js";
import { asBuffer, asText, type Bytes, type Decode, toBuffer } from "./bytes.js";
import { checkInteger, checkOptions, checkTimestamp, MAX_TIMER_MS } from "./check.js";
import { outcome } from "./commit.js";
import { InvalidError, PontoonError } from "./errors.js";
import { Scan, SCAN_OPTIONS, type ScanOptions } from "./scan.js";
import { Snapshot } from "./snapshot.js";
import { ManualTransaction, type Transaction, type TransactionOptions } from "./transaction.js";
import { type ConnectOptions, Transport } from "./transport.js";
import { follow, type WatchEvent, type WatchOptions } from "./watch.js";

export interface ReadOptions {
  /** Reads the past, at this timestamp. */
  at?: bigint | undefined;
}

/**
 * Returns a client of the cluster. Each address is `HOST:PORT` or a URL, and a string may hold
 * several, separated by commas. Connections are opened when they are needed.
 */
export function connect(
  addresses: string | readonly string[] = "127.0.0.1:2379",
  options: ConnectOptions = {},
): Database {
  return new Database(new Transport(addresses, options), asText);
}

/** The transactional keys of one keyspace. Keys and values are returned as `T`. */
export class Database<T = string> {
  readonly #transport: Transport;
  readonly #decode: Decode<T>;

  constructor(transport: Transport, decode: Decode<T>) {
    this.#transport = transport;
    this.#decode = decode;
  }

  /** A view on the same connections that returns keys and values as buffers. */
  binary(): Database<Buffer> {
    return new Database(this.#transport, asBuffer);
  }

  /**
   * Runs `body`, commits, and returns its result. After a conflict or an outage `body` runs again,
   * so it should have no other effects. Its writes are applied at most once, and not if it throws.
   */
  async transact<R>(
    body: (tx: Transaction<T>) => R | Promise<R>,
    options: TransactionOptions = {},
  ): Promise<R> {
    return (await this.#run(body, options)).result;
  }

  /** Begins a transaction that the caller commits, and retries if need be. */
  begin(options: TransactionOptions = {}): ManualTransaction<T> {
    return new ManualTransaction(this.#transport, this.#decode, options);
  }

  /** The key's value, or undefined. */
  async get(key: Bytes, options: ReadOptions = {}): Promise<T | undefined> {
    checkOptions(options, ["at"]);
    const bytes = toBuffer("key", key);
    const value = await this.#snapshot(options.at).get(bytes);
    return value && this.#decode(value, bytes);
  }

  /** The pairs of a range, in byte order and from one snapshot. */
  async *scan(options: ScanOptions & ReadOptions = {}): AsyncGenerator<[key: T, value: T], void> {
    checkOptions(options, [...SCAN_OPTIONS, "at"]);
    for await (const [key, value] of new Scan(options).pairs(this.#snapshot(options.at), [])) {
      yield [this.#decode(key, key), this.#decode(value, key)];
    }
  }

  /** Writes one key, and returns the commit timestamp. */
  async put(key: Bytes, value: Bytes): Promise<bigint> {
    return this.#write((tx) => tx.put(key, value));
  }

  /** Deletes one key, and returns the commit timestamp. */
  async delete(key: Bytes): Promise<bigint> {
    return this.#write((tx) => tx.delete(key));
  }

  /** A current timestamp, to scan `at` and then to watch `from`. */
  async now(): Promise<bigint> {
    return BigInt((await this.#snapshot().identity()).snapshot);
  }

  /** Follows the commits under a prefix. Once the promise is resolved, no later one is missed. */
  async watch(
    prefix: Bytes = "",
    options: WatchOptions = {},
  ): Promise<AsyncGenerator<WatchEvent<T>, void>> {
    checkOptions(options, ["from", "signal", "idleTimeoutMs"]);
    if (this.#transport.closed) throw new InvalidError("the database is closed");
    const { from, signal, idleTimeoutMs = 30_000 } = options;
    const watch = {
      prefix: toBuffer("prefix", prefix),
      signal,
      idleTimeoutMs: checkInteger("idleTimeoutMs", idleTimeoutMs, 1, MAX_TIMER_MS),
      from: checkTimestamp("from", from) ?? (await this.now()),
    };
    return follow(this.#transport, watch, this.#decode);
  }

  /** Settles an UnknownOutcomeError: the commit's timestamp, or undefined if it never applies. */
  async outcome(commit: { commitId: string; key: Bytes }): Promise<bigint | undefined> {
    return outcome(this.#transport, commit.commitId, toBuffer("key", commit.key));
  }

  /** Closes the connections. Watches end, and other calls in progress fail. */
  async close(): Promise<void> {
    await this.#transport.close();
  }

  #snapshot(at?: bigint): Snapshot {
    return new Snapshot(this.#transport, checkTimestamp("at", at));
  }

  async #write(write: (tx: Transaction<T>) => void): Promise<bigint> {
    return (await this.#run(write, {})).commitTs as bigint;
  }

  async #run<R>(body: (tx: Transaction<T>) => R | Promise<R>, options: TransactionOptions) {
    const backoff = new Backoff(this.#transport.timeoutMs);
    for (;;) {
      const tx = this.begin(options);
      try {
        return { result: await body(withoutCommit(tx)), commitTs: await tx.commit() };
      } catch (error) {
        tx.rollback();
        if (!(error instanceof PontoonError && error.retryable)) throw error;
        await backoff.wait(error);
      }
    }
  }
}

/** If a body could commit by itself and then fail, its next run would apply the writes again. */
function withoutCommit<T>(tx: Transaction<T>): Transaction<T> {
  return {
    get: (key) => tx.get(key),
    scan: (options) => tx.scan(options),
    put: (key, value) => tx.put(key, value),
    delete: (key) => tx.delete(key),
  };
}
