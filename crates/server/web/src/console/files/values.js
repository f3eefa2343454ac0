// @ts-check
// A value as text for the key browser: indented JSON, plain text, or a hex dump.
import { hexByte, utf8 } from './readable.js';

// A browser needs seconds to lay out megabytes of text.
const SHOWN_CHARACTERS = 65536;
const SHOWN_BYTES = 4096;
const ROW_BYTES = 16;

const BINARY = /(?![\t\n\r])\p{Cc}/u;
// The last string may be cut short.
const JSON_TOKEN = /"(?:[^"\\]|\\[^])*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:]+/g;

/** @param {string} text */
function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * Changes only white space. Parsing and printing would round numbers, and reorder or drop fields.
 * @param {string} json
 */
function indented(json) {
  let [text, depth] = ['', 0];
  const newLine = () => `\n${'  '.repeat(depth)}`;
  for (const [token] of json.matchAll(JSON_TOKEN)) {
    const [opens, closes] = [token === '{' || token === '[', token === '}' || token === ']'];
    depth += Number(opens) - Number(closes);
    if (opens || token === ',') text += token + newLine();
    else if (closes) text += newLine() + token;
    else text += token === ':' ? ': ' : token;
    if (text.length > SHOWN_CHARACTERS) break;
  }
  return text;
}

/** @param {Uint8Array} bytes */
function hexDump(bytes) {
  const rows = [];
  for (let at = 0; at < bytes.length; at += ROW_BYTES) {
    const row = [...bytes.subarray(at, at + ROW_BYTES)];
    const letters = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.'));
    rows.push(`${at.toString(16).padStart(4, '0')}  ${row.map(hexByte).join(' ').padEnd(3 * ROW_BYTES)} ${letters.join('')}`);
  }
  return rows.join('\n');
}

/**
 * @param {Uint8Array} value
 * @returns {{kind: 'Binary' | 'JSON' | 'Text', text: string, isCut: boolean}}
 */
export function preview(value) {
  const whole = utf8(value);
  if (whole === null || BINARY.test(whole)) {
    return { kind: 'Binary', text: hexDump(value.subarray(0, SHOWN_BYTES)), isCut: value.length > SHOWN_BYTES };
  }
  const kind = isJson(whole) ? 'JSON' : 'Text';
  const text = kind === 'JSON' ? indented(whole.slice(0, SHOWN_CHARACTERS)) : whole;
  return { kind, text: text.slice(0, SHOWN_CHARACTERS), isCut: Math.max(whole.length, text.length) > SHOWN_CHARACTERS };
}
