import { setTimeout as sleep } from "node:timers/promises";

const FIRST_MS = 5;
const LONGEST_MS = 1000;

/** Exponential backoff with full jitter, up to a deadline. */
export class Backoff {
  readonly #deadline: number;
  #ceilingMs = FIRST_MS;

  constructor(timeoutMs: number) {
    this.#deadline = performance.now() + timeoutMs;
  }

  /** Waits for the next attempt, or throws the last attempt's `error` after the deadline. */
  async wait(error: Error): Promise<void> {
    const leftMs = this.#deadline - performance.now();
    if (leftMs <= 0) throw error;
    await sleep(Math.min(Math.random() * this.#ceilingMs, leftMs));
    this.#ceilingMs = Math.min(2 * this.#ceilingMs, LONGEST_MS);
  }
}
