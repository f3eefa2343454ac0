// Keys: from the hex digits of the cluster's pages to text, and from typed text to hex digits.
import { known } from './cluster.js';
import { hexByte, readable } from './readable.js';

export const unhex = (hex) => Uint8Array.from(hex.match(/../g) || [], (byte) => parseInt(byte, 16));

// Keys of transactions lie in groups of nine bytes: eight of the key, and 255 less the bytes that fill the last one.
function ungrouped(key) {
  if (key.length === 0 || key.length % 9 !== 0) return key;
  const plain = [];
  for (let at = 0; at < key.length; at += 9) {
    const filled = 255 - key[at + 8];
    const isLast = at + 9 === key.length;
    if (filled > 8 || (filled > 0 && !isLast)) return key;
    const group = key.subarray(at, at + 8);
    if (group.subarray(8 - filled).some((byte) => byte !== 0)) return key;
    plain.push(...group.subarray(0, 8 - filled));
  }
  return Uint8Array.from(plain);
}

// A whole number as TiDB writes it into keys: 0x80 and seven bytes more.
function whole(key, at) {
  if (key.length < at + 8 || key[at] !== 0x80) return null;
  return key.subarray(at + 1, at + 8).reduce((sum, byte) => sum * 256 + byte, 0);
}

export function keyText(hex) {
  if (!/^[0-9A-F]*$/.test(hex)) return hex === '?' ? 'hidden' : hex;
  let key = ungrouped(unhex(hex));
  let before = '';
  if (known.cluster?.api_version === 'V2' && key.length >= 4 && (key[0] === 0x72 || key[0] === 0x78)) {
    before = `keyspace ${key[1] * 65536 + key[2] * 256 + key[3]}: `;
    key = key.subarray(4);
  }
  const table = key[0] === 0x74 ? whole(key, 1) : null;
  if (table !== null) {
    const kind = String.fromCharCode(...key.subarray(9, 11));
    const id = whole(key, 11);
    if (key.length === 9) return `${before}table ${table}`;
    if (kind === '_r') return `${before}table ${table}${id === null ? '' : `, row ${id}`}`;
    if (kind === '_i') return `${before}table ${table}${id === null ? '' : `, index ${id}`}`;
  }
  return before + readable(key);
}

// The key of a slow request is written as in the log: hidden, or hex digits, perhaps between marks.
export function requestKeyText({ call, key }) {
  if (key === '?') return 'hidden';
  // A key of the HTTP API has no keyspace in front.
  return key.replace(/[0-9A-F]+/, (digits) => (call.startsWith('http_') ? readable(unhex(digits)) : keyText(digits)));
}

export function cut(text) {
  const letters = [...text];
  return letters.length <= 42 ? text : [...letters.slice(0, 24), '…', ...letters.slice(-16)].join('');
}

export function rangeText(start, end) {
  if (!start && !end) return 'all keys';
  if (!start) return `up to ${cut(keyText(end))}`;
  if (!end) return `from ${cut(keyText(start))} on`;
  const [first, last] = [keyText(start), keyText(end)];
  const keyspace = (first.match(/^keyspace \d+: /) || [''])[0];
  return `${cut(first)} … ${cut(last.startsWith(keyspace) ? last.slice(keyspace.length) : last)}`;
}

export const hex = (key) => Array.from(key, hexByte).join('').toUpperCase();

// The reverse of `ungrouped`.
export function grouped(key) {
  const groups = [];
  for (let at = 0; at <= key.length; at += 8) {
    const group = key.slice(at, at + 8);
    groups.push(...group, ...Array(8 - group.length).fill(0), 247 + group.length);
  }
  return groups;
}
