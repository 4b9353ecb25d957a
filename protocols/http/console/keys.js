// Keys by prefix or pattern, and one key's value. Names in addresses and fields are those of nameOf.
import {get, query} from "./api.js";
import {back, badge, block, button, card, choice, code, facts, field, filter, h, href, inline, link, note,
  step, subtitle, table, title} from "./dom.js";
import {elementActions, keyActions, newKey, valueActions} from "./key_edit.js";
import {counted, duration, fromBase64, nameOf, number, queryOf, size} from "./text.js";

const ROWS_A_STEP = 100;
const ROWS_MAX = 1000;
const STEP_MS = 10000;
const UNITS = {list: ["item"], set: ["member"], zset: ["member"], hash: ["field"], stream: ["entry", "entries"],
  "ReJSON-RL": ["element"], "MBbloom--": ["item"]};

const lengthOf = k => k.length == null || k.type === "string" ? size(k.length) : counted(k.length, ...UNITS[k.type]);
const ttlOf = k => k.ttl_ms === null ? h("span.more", "none") : duration(k.ttl_ms);
const folderOf = name => name.slice(0, name.lastIndexOf(":") + 1);

// A glob pattern for the query. Text without wildcards matches anywhere in the name. Escaped bytes are literal.
function patternOf(text) {
  const glob = text.replace(/\\\\|\\x[0-9a-fA-F]{2}/g, "\\\\$&");
  return queryOf(text === "" || /[*?[]/.test(text) ? glob : `*${glob}*`);
}

// Keys have no order, so a prefix is found by a scan of all of them. This one goes on in the
// background, a short request at a time, until it has a screenful.
class Scan {
  rows = new Map();
  missing = new Set();
  next = "0-0";
  partitions = 1;

  constructor(page) {
    this.page = page;
    this.resume();
  }

  resume() {
    if (this.rows.size >= ROWS_MAX) {
      this.rows.clear();
      this.dropped = true;
    }
    this.wanted = this.rows.size + ROWS_A_STEP;
    this.until = performance.now() + STEP_MS;
  }

  get runs() {
    return this.next !== null && this.rows.size < this.wanted && performance.now() < this.until;
  }

  async advance() {
    const {prefix = "", match = "", db} = this.page.params, from = this.next;
    const found = await get(`console/keys${query({from, db})}&prefix=${queryOf(prefix)}&match=${patternOf(match)}`);
    if (from !== this.next) return;
    for (const k of found.keys) {
      const bytes = fromBase64(k.name.base64);
      this.rows.set("k" + k.name.base64, {...k, text: nameOf(bytes), cut: bytes.length < k.name.size});
    }
    for (const [name, count] of Object.entries(found.folders)) {
      const known = this.rows.get("f" + name)?.count ?? 0;
      this.rows.set("f" + name, {text: nameOf(fromBase64(name)), count: known + count});
    }
    found.missing.forEach(partition => this.missing.add(partition));
    Object.assign(this, {next: found.next, partitions: found.partitions});
  }
}

function nameCell(row, db) {
  if (row.count) return h("a.name.folder", {href: href("keys", {prefix: row.text, db})}, row.text);
  if (row.cut) return [code(row.text), h("span.more", ` … name length ${size(row.name.size)}`)];
  return link("key", {name: row.text, db}, row.text || "(empty name)");
}

function scanned(page, scan) {
  const order = new Intl.Collator("en", {numeric: true}).compare;
  const rows = [...scan.rows.values()].sort((a, b) => !a.count - !b.count || order(a.text, b.text));
  const done = scan.next === null, exact = done && !scan.dropped && scan.missing.size === 0;
  const total = rows.reduce((n, row) => n + (row.count ?? 1), 0);
  const share = done ? 100 : Math.floor(parseInt(scan.next) / scan.partitions * 100);
  const goOn = () => {
    scan.resume();
    page.refresh();
  };
  return card(null,
    h("div", table([
      {head: "Name", kind: "wide", cell: row => nameCell(row, page.params.db)},
      {head: "Type", cell: row => row.type && badge(row.type)},
      {head: "Size", kind: "number",
        cell: row => row.count ? (exact ? "" : "≥\u00a0") + counted(row.count, "key") : lengthOf(row)},
      {head: "Expires in", kind: "number minor", cell: row => row.type && ttlOf(row)},
    ], rows, done ? "No accessible keys match." : "None so far.")),
    h("div.pager",
      h("span", {role: "status"}, counted(total, "key"), done ? "" : ` so far, in ${share} % of the partitions`),
      !done && button(scan.runs ? "Scanning…" : "Continue scan", goOn)),
    scan.missing.size > 0 && note(`Partitions skipped because no leader responds: ${[...scan.missing].join(", ")}.`));
}

function crumbs({prefix = "", db}) {
  const parts = prefix.match(/[^:]*:|[^:]+$/g) ?? [];
  return h("p.crumbs", h("a", {href: href("keys", {db})}, "All keys"),
    parts.map((part, i) => link("keys", {prefix: parts.slice(0, i + 1).join(""), db}, part)));
}

export function keys(page) {
  const {prefix, db} = page.params, scan = new Scan(page);
  const databases = Array.from({length: page.session.databases}, (_, i) => i);
  const load = async () => {
    if (scan.runs) await scan.advance();
    if (scan.runs) setTimeout(() => page.refresh(), 30);
    return scanned(page, scan);
  };
  const open = () => page.go(href("key", {name: document.getElementById("filter").value, db}));
  const search = filter(page, [field("Prefix", "prefix", {type: "search", value: prefix}),
    field("Search", "match", {type: "search", value: page.params.match, placeholder: "text, or user:*:cart"}),
    databases.length > 1 && choice("Database", "db", databases, db)], "Browse");
  search.firstChild.append(button("Open as a key", open));
  return [title("Keys", page.session.may.write && newKey(page),
    subtitle("Grouped by colon-separated prefix. Escape binary bytes as \\xff.")), search,
    prefix && crumbs(page.params), page.live(load, 0)];
}

// ---- one key ----

const valueColumn = head => ({head, kind: "wide", cell: item => inline(item.value)});
const entryFields = entry => [
  entry.fields.map(([name, value]) => h("span.pair", h("span", inline(name)), inline(value))),
  entry.field_count > entry.fields.length && h("span.more", `… ${number(entry.field_count)} fields in total`),
];
const COLUMNS = {
  list: [{head: "Index", cell: item => item.place}, valueColumn("Value")],
  set: [valueColumn("Member")],
  zset: [{head: "Rank", cell: item => item.place}, valueColumn("Member"),
    {head: "Score", kind: "number", cell: item => item.score}],
  hash: [{head: "Field", kind: "label", cell: item => inline(item.field)}, valueColumn("Value")],
  stream: [{head: "Id", kind: "time", cell: item => code(item.id)},
    {head: "Fields", kind: "wide", cell: item => h("div.pairs", entryFields(item))}],
};

async function loadKey(page) {
  const {name = "", db, from} = page.params;
  const k = await get(`console/key${query({db, from})}&name=${queryOf(name)}`);
  const first = parseInt(from ?? 0), writable = page.session.may.write;
  const items = k.items.map((item, i) => ({...item, place: first + i}));
  return [
    card(null, facts([["Type", k.type], ["Size", lengthOf(k)], ["Expires in", ttlOf(k)], ["Partition", k.partition]]),
      writable && keyActions(page, k)),
    card("Value",
      COLUMNS[k.type] ? table([...COLUMNS[k.type], writable && elementActions(page, k)], items, "No elements.")
        : block(items[0].value, first),
      k.cut && note(COLUMNS[k.type] ? `Showing the first ${number(items.length)}.` : "Showing the beginning."),
      writable && valueActions(page, k),
      (from || k.next) && h("div.pager",
        h("span", k.type === "string" ? `From byte ${number(first)}` : `${number(items.length)} shown`),
        h("div.steps", step("first", "First", from && page.with({from: null})),
          step("next", "Next", k.next && page.with({from: k.next}))))),
  ];
}

export function key(page) {
  const {name = "", db} = page.params;
  return [back("keys", folderOf(name) || "Keys", {prefix: folderOf(name), db}),
    title(code(name || "(empty name)"), button("Refresh", () => page.refresh())),
    page.live(() => loadKey(page), 0)];
}
