// Keys and values: as the application has them, as bytes, and in JSON.

import { isUtf8 } from "node:buffer";
import { inspect } from "node:util";
import { InvalidError } from "./errors.js";

/** A key or a value. A string is stored as UTF-8. */
export type Bytes = string | Uint8Array;

export type JsonBytes = string | { base64: string };

/** Makes a result of stored bytes. `key` is where they were found, for error messages. */
export type Decode<T> = (bytes: Buffer, key: Buffer) => T;

/** Copies, so that the caller may reuse its array before the commit. */
export function toBuffer(name: string, bytes: unknown): Buffer {
  if (bytes instanceof Uint8Array) return Buffer.from(bytes);
  if (typeof bytes !== "string") {
    throw new InvalidError(`${name} must be a string or a Uint8Array, not ${typeof bytes}`);
  }
  if (/\p{Surrogate}/u.test(bytes)) {
    throw new InvalidError(`${name} has a lone surrogate, which UTF-8 cannot encode`);
  }
  return Buffer.from(bytes);
}

export function toJson(bytes: Buffer): JsonBytes {
  return isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString("base64") };
}

export function fromJson(json: JsonBytes): Buffer {
  return typeof json === "string" ? Buffer.from(json) : Buffer.from(json.base64, "base64");
}

export function percentEncode(bytes: Buffer): string {
  const escape = (char: string) => `%${char.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return bytes.toString("latin1").replace(/[^\w/-]/g, escape);
}

export const asText: Decode<string> = (bytes, key) => {
  if (isUtf8(bytes)) return bytes.toString();
  const what = bytes === key ? "the key" : "the value of";
  throw new InvalidError(`${what} ${inspect(toJson(key))} is not UTF-8: read it with db.binary()`);
};

/** Copies, so that the caller cannot change a transaction's writes or a scan's position. */
export const asBuffer: Decode<Buffer> = (bytes) => Buffer.from(bytes);
