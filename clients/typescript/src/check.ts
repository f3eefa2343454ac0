// Checks of arguments, for what types cannot say and for callers in plain JavaScript.

import { inspect } from "node:util";
import { InvalidError } from "./errors.js";

/** Node.js fires a longer timer at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** Refuses unknown options: a misspelled `prefix` would otherwise select every key. */
export function checkOptions<T extends object>(options: T, known: readonly (keyof T)[]): void {
  if (Object(options) !== options) throw new InvalidError("the options must be an object");
  const unknown = Object.keys(options).find((name) => !known.includes(name as keyof T));
  if (unknown !== undefined) {
    throw new InvalidError(`unknown option "${unknown}": expected ${known.join(", ")}`);
  }
}

export function checkInteger(name: string, value: number, min: number, max = Infinity): number {
  if (Math.floor(value) === value && min <= value && value <= max) return value;
  throw new InvalidError(`${name} must be an integer from ${min} to ${max}, not ${inspect(value)}`);
}

/** Refuses numbers, which would have rounded the timestamp. */
export function checkTimestamp(name: string, value: unknown): bigint | undefined {
  if (value === undefined || typeof value === "bigint") return value;
  throw new InvalidError(`${name} must be a bigint, not ${inspect(value)}`);
}
