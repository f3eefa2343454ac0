// @ts-check
// Bytes as people wrote them, and back. Printable UTF-8 stays, `\\` is a backslash, and `\xNN` any other byte.

const DECODER = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

// Invisible characters, and those that change the writing direction, as in `base::Readable`.
const UNPRINTABLE = /(?! )[\p{Cc}\p{White_Space}\p{Bidi_Control}\u00ad\u200b\u2060-\u206f\ufeff]/u;

/** @param {number} byte */
export const hexByte = (byte) => byte.toString(16).padStart(2, '0');

/**
 * Null unless the bytes are UTF-8.
 * @param {Uint8Array} bytes
 */
export function utf8(bytes) {
  try {
    return DECODER.decode(bytes);
  } catch {
    return null;
  }
}

/** @param {Uint8Array} bytes */
export function readable(bytes) {
  let text = '';
  for (let at = 0; at < bytes.length;) {
    // The leading ones of a character's first byte count its bytes.
    const length = Math.clz32(~bytes[at] << 24) || 1;
    const letter = utf8(bytes.subarray(at, at + length));
    const isPlain = letter !== null && !UNPRINTABLE.test(letter);
    text += isPlain ? letter.replace('\\', '\\\\') : `\\x${hexByte(bytes[at])}`;
    at += isPlain ? length : 1;
  }
  return text;
}

/**
 * The reverse of `readable`.
 * @param {string} text
 */
export function typedKey(text) {
  return text.split(/(\\x[0-9a-fA-F]{2}|\\\\)/).flatMap((part, at) => {
    if (at % 2 === 0) return [...new TextEncoder().encode(part)];
    return part === '\\\\' ? [0x5c] : [parseInt(part.slice(2), 16)];
  });
}
