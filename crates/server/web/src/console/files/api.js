// @ts-check
// The key browser's requests. All are GET routes of the HTTP API, which checks the user's permissions.
// Keys are text, as `readable` writes it.
import { hexByte, readable, typedKey } from './readable.js';

/** @typedef {string | {base64: string}} JsonBytes */
/** @typedef {{commit_ts: string, deleted: boolean}} Version */

const TIMEOUT_MS = 30000;
const PAGE_KEYS = 50;

export class ApiError extends Error {
  /** @param {{code: string, message: string}} error */
  constructor({ code, message }) {
    super(message);
    this.code = code;
  }
}

/** @param {JsonBytes} json */
function decode(json) {
  if (typeof json === 'string') return new TextEncoder().encode(json);
  return Uint8Array.from(atob(json.base64), (letter) => letter.charCodeAt(0));
}

/** @param {string} text */
const percentEncoded = (text) => typedKey(text).map((byte) => `%${hexByte(byte)}`).join('');

/**
 * @param {string} route
 * @param {Record<string, string>} parameters Empty ones are left out.
 */
async function get(route, parameters) {
  const query = Object.entries(parameters).filter(([, text]) => text).map(([name, text]) => `${name}=${percentEncoded(text)}`);
  // `fetch` refuses an address with a password, which a relative one would inherit from the page.
  const url = new URL(`api/v1/${route}?${query.join('&')}`, location.origin + location.pathname);
  const response = await fetch(url, { cache: 'no-store', signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.ok) return response.json();
  const body = await response.json().catch(() => null);
  throw new ApiError(body?.error ?? { code: 'failed', message: `the response has status ${response.status}` });
}

/**
 * One page of keys, and the cursor of the next.
 * @param {{keyspace: string, prefix: string, cursor: string}} range
 */
export async function listKeys({ keyspace, prefix, cursor }) {
  /** @type {{snapshot: string, items: {key: JsonBytes}[], cursor: string | null}} */
  const page = await get('kv', { keyspace, prefix, cursor, keys_only: 'true', limit: String(PAGE_KEYS) });
  return { snapshot: page.snapshot, keys: page.items.map((item) => readable(decode(item.key))), next: page.cursor };
}

/**
 * @param {{keyspace: string, key: string}} target
 * @returns {Promise<{versions: Version[], more: boolean}>}
 */
export const listVersions = ({ keyspace, key }) => get('versions', { keyspace, key });

/**
 * Reads a range of one key, because a browser would remove the keys `.` and `..` from a path.
 * @param {{keyspace: string, key: string, at: string}} target
 */
export async function readValue({ keyspace, key, at }) {
  /** @type {{items: {value: JsonBytes}[]}} */
  const { items } = await get('kv', { keyspace, at, start: key, end: `${key}\\x00` });
  return items.length ? decode(items[0].value) : null;
}
