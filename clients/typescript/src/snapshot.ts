// Reads at one timestamp.

import { fromJson, type JsonBytes, toJson } from "./bytes.js";
import type { Transport } from "./transport.js";

/** The keys from `start` up to, and without, `end`. An empty bound is open. */
export interface Range {
  start: Buffer;
  end: Buffer;
}

/** The fields that identify a transaction in its commit. */
export interface Identity {
  snapshot: string;
  commit_id: string;
}

interface ReadResponse extends Identity {
  values: [JsonBytes | null];
  ranges: [{ items: { key: JsonBytes; value: JsonBytes }[]; more: boolean }];
}

export function rangeToJson({ start, end }: Range): Record<keyof Range, JsonBytes> {
  return { start: toJson(start), end: toJson(end) };
}

/** Unless it is given, the timestamp comes with the first read, which saves a request. */
export class Snapshot {
  readonly #transport: Transport;
  #at: Promise<string> | undefined;
  #identity: Identity | undefined;

  constructor(transport: Transport, at?: bigint) {
    this.#transport = transport;
    if (at !== undefined) this.#at = Promise.resolve(String(at));
  }

  async identity(): Promise<Identity> {
    const { snapshot, commit_id } = this.#identity ?? (await this.#read({}));
    return { snapshot, commit_id };
  }

  async get(key: Buffer): Promise<Buffer | undefined> {
    const [value] = (await this.#read({ keys: [toJson(key)] })).values;
    return value === null ? undefined : fromJson(value);
  }

  async page(range: Range, limit: number, reverse: boolean) {
    const { ranges } = await this.#read({ ranges: [{ ...rangeToJson(range), limit, reverse }] });
    const [{ items, more }] = ranges;
    return { pairs: items.map((it) => [fromJson(it.key), fromJson(it.value)] as const), more };
  }

  async #read(request: object): Promise<ReadResponse> {
    if (this.#at) return this.#send({ ...request, at: await this.#at });
    // Concurrent reads wait for this one. If it fails they fail too, and a later read starts anew.
    const first = this.#send(request);
    this.#at = first.then((response) => response.snapshot);
    this.#at.catch(() => (this.#at = undefined));
    return first;
  }

  async #send(request: object): Promise<ReadResponse> {
    const response = await this.#transport.call<ReadResponse>("read", request);
    this.#identity = { snapshot: response.snapshot, commit_id: response.commit_id };
    return response;
  }
}
