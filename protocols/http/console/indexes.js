// Search indexes, and queries on one of them. Index names in addresses are those of nameOf.
import {get, query} from "./api.js";
import {back, badge, card, choice, code, facts, field, filter, h, inline, link, nameFilter, note, pager, subtitle,
  table, title} from "./dom.js";
import {fromBase64, nameOf, number, queryOf} from "./text.js";

const COMPONENTS_SHOWN = 6;

const text = value => typeof value === "number" ? String(value) : nameOf(fromBase64(value.base64));
const member = (pairs, name) => pairs.find((_, i) => i % 2 === 1 && text(pairs[i - 1]) === name);
const keyType = info => text(member(info.index_definition, "key_type"));
const prefixes = info => h("div.pairs", member(info.index_definition, "prefixes").map(prefix =>
  prefix.size === 0 ? h("span.more", "all keys") : code(text(prefix))));

function state(info) {
  const share = Number(text(info.percent_indexed));
  return share < 1 ? badge(`indexing, ${Math.floor(share * 100)} %`, "warn") : badge("ready", "good");
}

async function loadIndexes(page) {
  const {name = "", page: wanted = 1} = page.params;
  const list = await get(`console/indexes${query({page: wanted})}&name=${queryOf(name)}`);
  return card(null, table([
    {head: "Name", kind: "wide",
      cell: i => [link("index", {name: text(i.name)}, text(i.name) || "(empty name)"), i.error && note(code(i.error))]},
    {head: "Type", kind: "minor", cell: i => !i.error && badge(keyType(i))},
    {head: "Prefixes", kind: "minor", cell: i => !i.error && prefixes(i)},
    {head: "State", cell: i => !i.error && state(i)},
    {head: "Documents", kind: "number", cell: i => number(i.num_docs)},
  ], list.items, "No accessible indexes match. FT.CREATE creates one."), pager(page, list, "result"));
}

export const indexes = page => [title("Indexes", subtitle("Search indexes on hashes and JSON documents.")),
  nameFilter(page), page.live(() => loadIndexes(page), 0)];

// ---- vectors ----

function float16(bits) {
  const sign = bits >> 15 ? -1 : 1, exponent = bits >> 10 & 31, fraction = (bits & 1023) / 1024;
  if (exponent === 31) return fraction ? NaN : sign * Infinity;
  return sign * (exponent ? 1 + fraction : 2 * fraction) * 2 ** (exponent - 15);
}

// The size of a component, and its decoder.
const VECTOR_TYPES = {
  FLOAT64: [8, (view, at) => view.getFloat64(at, true)],
  FLOAT32: [4, (view, at) => view.getFloat32(at, true)],
  FLOAT16: [2, (view, at) => float16(view.getUint16(at, true))],
  BFLOAT16: [2, (view, at) => new Float32Array(Uint32Array.of(view.getUint16(at, true) << 16).buffer)[0]],
  INT8: [1, (view, at) => view.getInt8(at)],
  UINT8: [1, (view, at) => view.getUint8(at)],
};

// Null unless the index defines this field as a vector of this size.
function vector(info, name, value) {
  const attribute = info.attributes?.find(a => member(a, "identifier").base64 === name.base64 && member(a, "dim"));
  if (!attribute || keyType(info) !== "HASH") return null;
  const type = text(member(attribute, "data_type")), dim = member(attribute, "dim");
  const [width, read] = VECTOR_TYPES[type] ?? [];
  if (value?.size !== dim * width) return null;
  const view = new DataView(fromBase64(value.base64).buffer);
  const first = Array.from({length: Math.min(dim, COMPONENTS_SHOWN)},
    (_, i) => Number(read(view, i * width).toPrecision(4)));
  return h("span.value", `[${first.join(", ")}${dim > first.length ? ", …" : ""}]`,
    h("span.more", ` ${number(dim)} × ${type}`));
}

// ---- one index ----

function keyCell({key}) {
  if (fromBase64(key.base64).length < key.size) return inline(key);
  return link("key", {name: text(key)}, text(key) || "(empty name)");
}

const fieldsCell = (info, row) => h("div.pairs.document",
  row.fields.map(([name, value]) =>
    h("span.pair", h("span", inline(name)), vector(info, name, value) ?? inline(value))),
  row.field_count > row.fields.length && h("span.more", `… ${number(row.field_count)} fields in total`));

async function loadResults(page, info) {
  const {name = "", page: wanted = 1, keys_only} = page.params;
  const parameters = query({page: wanted, query: page.params.query, keys_only});
  const list = await get(`console/index/search${parameters}&name=${queryOf(name)}`);
  return card("Results", table([
    {head: "Key", kind: "label", cell: keyCell},
    !keys_only && {head: "Fields", kind: "wide", cell: row => fieldsCell(info, row)},
  ], list.items, list.filtered_count ? "No results on this page." : "No documents match."),
  pager(page, list, "document"));
}

const definition = info => card("Definition", info.error ? note(code(info.error)) : [
  facts([["Type", keyType(info)], ["Prefixes", prefixes(info)], ["Documents", number(info.num_docs)],
    ["Indexing failures", number(info.hash_indexing_failures)], ["State", state(info)]]),
  table([
    {head: "Field", kind: "label", cell: a => code("@" + text(member(a, "attribute")))},
    {head: "Source", kind: "label minor", cell: a => code(text(member(a, "identifier")))},
    {head: "Type", cell: a => badge(text(member(a, "type")))},
    {head: "Options", kind: "wide", cell: a => code(a.slice(6).map(word => text(word) || '""').join(" "))},
  ], info.attributes)]);

export function index(page) {
  const {name = "", keys_only} = page.params;
  const info = get(`console/index?name=${queryOf(name)}`);
  return [back("indexes", "Indexes"), title(code(name || "(empty name)")),
    filter(page, [
      field("Query", "query", {type: "search", value: page.params.query, placeholder: "word @tag:{a} @price:[1 10]"}),
      choice("Show", "keys_only", [["", "Fields"], [1, "Keys"]], keys_only)], "Search"),
    page.live(async () => loadResults(page, await info), 0),
    page.live(async () => definition(await info), 0)];
}
