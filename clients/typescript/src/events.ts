// Parses server-sent events.

import { errorIn, PontoonError } from "./errors.js";

export interface ServerEvent {
  type: string;
  data: unknown;
}

/** The events up to and including one with an id. */
export interface Batch {
  id: bigint;
  events: ServerEvent[];
}

/** Holds events back until an id arrives, since a resumed stream repeats all after the last id. */
export class EventParser {
  readonly #decoder = new TextDecoder();
  readonly #fields = new Map<string, string>();
  readonly #held: ServerEvent[] = [];
  #line = "";

  *push(chunk: Uint8Array): Generator<Batch> {
    const pieces = this.#decoder.decode(chunk, { stream: true }).split("\n");
    const unfinished = pieces.pop() ?? "";
    for (const piece of pieces) {
      const line = (this.#line + piece).trimEnd();
      this.#line = "";
      const colon = line.indexOf(":");
      if (colon > 0) this.#fields.set(line.slice(0, colon), line.slice(colon + 1).trimStart());
      if (line === "") yield* this.#dispatch();
    }
    this.#line += unfinished;
  }

  *#dispatch(): Generator<Batch> {
    const { event: type, data: json, id } = Object.fromEntries(this.#fields);
    this.#fields.clear();
    if (type === undefined || json === undefined) return;
    const data: unknown = JSON.parse(json);
    if (type === "failure") throw errorIn(data) ?? new PontoonError(`the watch failed: ${json}`);
    this.#held.push({ type, data });
    if (id !== undefined) yield { id: BigInt(id), events: this.#held.splice(0) };
  }
}
