import { setTimeout as sleep } from "node:timers/promises";
import { ConflictError } from "./errors.js";

const FIRST_MS = 5;
const LONGEST_MS = 1000;
/** Many writers of one key must spread out further, or their retries slow each other down. */
const LONGEST_AFTER_CONFLICT_MS = 5000;

/** Exponential backoff with full jitter, up to a deadline. */
export class Backoff {
  readonly #deadline: number;
  #ceilingMs = FIRST_MS;
  #attemptStart = performance.now();

  constructor(timeoutMs: number) {
    this.#deadline = performance.now() + timeoutMs;
  }

  /** Waits for the next attempt, or throws the last attempt's `error` after the deadline. */
  async wait(error: Error): Promise<void> {
    const now = performance.now();
    if (now >= this.#deadline) throw error;
    // A pause that is shorter than an attempt would not separate competing transactions.
    const ceilingMs =
      error instanceof ConflictError
        ? Math.min(Math.max(this.#ceilingMs, now - this.#attemptStart), LONGEST_AFTER_CONFLICT_MS)
        : Math.min(this.#ceilingMs, LONGEST_MS);
    await sleep(Math.min(Math.random() * ceilingMs, this.#deadline - now));
    this.#ceilingMs = 2 * ceilingMs;
    this.#attemptStart = performance.now();
  }
}
