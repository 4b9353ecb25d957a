// Bytes, numbers and times as text. Nothing here touches the page.

// What would be invisible, or would turn the text around it: controls, formats, odd separators.
const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;
const HIDDEN_IN_TEXT = /(?![\n\t])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;
const strict = new TextDecoder("utf-8", {fatal: true, ignoreBOM: true});
const encoder = new TextEncoder();

const hex = byte => byte.toString(16).padStart(2, "0");
const escaped = bytes => Array.from(bytes, byte => "\\x" + hex(byte)).join("");

export const fromBase64 = text => Uint8Array.from(atob(text), c => c.charCodeAt(0));
export const toBase64 = bytes => btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join(""));
export const visible = text => text.replace(HIDDEN_IN_TEXT, c => escaped(encoder.encode(c)));

function decoded(bytes) {
  try {
    return strict.decode(bytes);
  } catch {
    return null;
  }
}

// A name as one line that gives its bytes back: \xNN for what is not printable, \\ for a backslash.
export function nameOf(bytes) {
  let name = "";
  for (let at = 0; at < bytes.length;) {
    const size = bytes[at] < 0xc0 ? 1 : bytes[at] < 0xe0 ? 2 : bytes[at] < 0xf0 ? 3 : 4;
    const c = decoded(bytes.subarray(at, at + size));
    const taken = bytes.subarray(at, at + (c === null ? 1 : size));
    name += c === "\\" ? "\\\\" : c === null || HIDDEN.test(c) ? escaped(taken) : c;
    at += taken.length;
  }
  return name;
}

// The inverse of nameOf.
export const bytesOf = name => Uint8Array.from(name.split(/(\\\\|\\x[0-9a-fA-F]{2})/).flatMap((part, i) =>
  i % 2 === 0 ? [...encoder.encode(part)] : part === "\\\\" ? 0x5c : parseInt(part.slice(2), 16)));
export const base64Of = name => toBase64(bytesOf(name));
export const queryOf = name => Array.from(bytesOf(name), byte => "%" + hex(byte)).join("");

// Null for bytes that are no text. A window of a value may begin and end within a character.
export function textOf(bytes, isWindow) {
  let first = 0;
  while (isWindow && first < 3 && (bytes[first] & 0xc0) === 0x80) first++;
  for (let less = 0; less <= (isWindow ? 3 : 0); less++) {
    const text = decoded(bytes.subarray(first, bytes.length - less));
    if (text !== null) return /[\0-\x08\x0e-\x1a]/.test(text) ? null : text;
  }
  return null;
}

// JSON with line breaks. Its tokens stay as they are: parsing would round long numbers.
export function indented(text) {
  try {
    if (!/^\s*[[{]/.test(text) || text.includes("\n") || JSON.parse(text) === null) return text;
  } catch {
    return text;
  }
  let depth = 0;
  const line = () => "\n" + "  ".repeat(Math.min(depth, 20));
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, token => {
    if (token === "{" || token === "[") return depth++, token + line();
    if (token === "}" || token === "]") return depth--, line() + token;
    return token === "," ? "," + line() : token === ":" ? ": " : token.trim();
  });
}

export function hexDump(bytes, first = 0) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = Array.from(bytes.subarray(at, at + 16));
    const plain = row.map(byte => byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·");
    const place = (first + at).toString(16).padStart(8, "0");
    lines.push(`${place}  ${row.map(hex).join(" ").padEnd(47)}  ${plain.join("")}`);
  }
  return lines.join("\n");
}

const UNKNOWN = "–";
const whole = new Intl.NumberFormat("en");
const short = new Intl.NumberFormat("en", {notation: "compact", maximumSignificantDigits: 3});

export const number = n => n == null ? UNKNOWN : whole.format(n);
export const brief = n => n == null ? UNKNOWN : short.format(n < 1 ? Math.round(n * 10) / 10 : n);
export const rate = details => details?.rate == null ? UNKNOWN : brief(details.rate) + "/s";
export const counted = (n, one, many = one + "s") => `${number(n)} ${n === 1 ? one : many}`;

export function size(n) {
  if (n == null) return UNKNOWN;
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), 5);
  const value = n / 1024 ** power;
  const unit = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power];
  return `${Number(value.toFixed(power === 0 || value >= 100 ? 0 : 1))}\u00a0${unit}`;
}

export function duration(ms) {
  if (ms == null) return UNKNOWN;
  const units = [["d", 864e5], ["h", 36e5], ["min", 6e4], ["s", 1e3]];
  const at = units.findIndex(([, length]) => ms >= length);
  if (at < 0) return `${ms}\u00a0ms`;
  const [[unit, length], next] = units.slice(at);
  const rest = next ? Math.floor(ms % length / next[1]) : 0;
  return `${number(Math.floor(ms / length))}\u00a0${unit}` + (rest ? `\u00a0${rest}\u00a0${next[0]}` : "");
}

export const seconds = n => n === 0 ? "0\u00a0s" : duration(n && n * 1000);

// In the browser's zone. Swedish has the order of ISO 8601.
export function moment(time) {
  const date = new Date(time);
  return time < 0 || isNaN(date) ? UNKNOWN : date.toLocaleString("sv");
}
