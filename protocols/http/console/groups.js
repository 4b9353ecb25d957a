// Kafka's groups with their lag, and offset resets.
import {send, verb} from "./api.js";
import {back, badge, card, choice, code, danger, drawer, facts, field, form, h, link, nameFilter, note, pageOf, pager,
  subtitle, table, title} from "./dom.js";
import {counted, number} from "./text.js";

const TONES = {stable: "good", empty: "plain", dead: "plain"};

// The verbs tell of partitions without an answer in a row that has nothing else.
const isRow = row => row.name !== undefined || row.group !== undefined;
const errors = rows => [...new Set(rows.map(row => row.error).filter(Boolean))].map(text => note(text));

const lagCell = (lag, most) =>
  h("span.lag", h("meter", {value: lag ?? 0, max: most || 1, "aria-hidden": "true"}), h("span", number(lag)));
const mostLag = rows => rows.reduce((most, row) => Math.max(most, row.lag ?? 0), 0);

async function loadGroups(page) {
  const rows = await verb("groups"), part = (page.params.name ?? "").toLowerCase();
  const found = rows.filter(g => isRow(g) && g.name.toLowerCase().includes(part)), most = mostLag(found);
  if (page.params.sort === "lag") found.sort((a, b) => b.lag - a.lag);
  const list = pageOf(found, page.params.page);
  return card(null, table([
    {head: "Name", sort: "name", kind: "wide", cell: g => link("group", {name: g.name}, g.name)},
    {head: "State", cell: g => badge(g.state, TONES[g.state.toLowerCase()] ?? "warn")},
    {head: "Type", kind: "minor", cell: g => g.type},
    {head: "Topics", kind: "label minor",
      cell: g => code(g.topics.slice(0, 3).join(", ") + (g.topics.length > 3 ? ", …" : ""))},
    {head: "Members", kind: "number minor", cell: g => number(g.members)},
    {head: "Lag", sort: "lag", kind: "number", cell: g => lagCell(g.lag, most)},
  ], list.items, part ? "No matching groups." : "No groups yet. Start a Kafka consumer to create one.", page),
  pager(page, list, "group"), errors(rows));
}

export const groups = page => [
  title("Groups", subtitle("Kafka consumer groups and their lag.")),
  page.lacks("monitor", "The list") ?? [nameFilter(page), page.live(() => loadGroups(page), 5000)],
  page.session.may.write && resetForm(page),
];

async function loadGroup(page) {
  const lags = await verb("groups.lag", page.params.name);
  const places = lags.filter(isRow), most = mostLag(places);
  const members = (await verb("groups.members", page.params.name)).filter(isRow);
  const list = pageOf(places, page.params.page), people = pageOf(members, page.params.members);
  const known = places.filter(p => p.lag !== null);
  const start = p => ({name: p.topic, partition: p.partition, offset: p.committed});
  return [
    card(null, facts([["Lag", number(known.length > 0 ? known.reduce((sum, p) => sum + p.lag, 0) : null)],
      ["Members", number(members.length)], ["Partitions", number(places.length)]])),
    card("Offsets", table([
      {head: "Topic", kind: "wide", cell: p => link("topic", start(p), p.topic)},
      {head: "Partition", kind: "number", cell: p => p.partition},
      {head: "Committed", kind: "number minor", cell: p => number(p.committed)},
      {head: "End", kind: "number minor", cell: p => number(p.end)},
      {head: "Lag", kind: "number", cell: p => lagCell(p.lag, most)},
    ], list.items, "No committed offsets."), pager(page, list, "partition"), errors(lags)),
    h("datalist", {id: "topics"}, [...new Set(places.map(p => p.topic))].map(value => h("option", {value}))),
    card("Members", table([
      {head: "Client", kind: "label", cell: m => code(m.client)},
      {head: "Id", kind: "wide minor", cell: m => code(m.instance ?? m.id)},
      {head: "Host", cell: m => code(m.host)},
      {head: "Partitions", kind: "number", cell: m => number(m.partitions)},
    ], people.items, "No consumer is connected."), pager(page, people, "member", "members")),
  ];
}

export const group = page => [back("groups", "Groups"), title(code(page.params.name)),
  page.live(() => loadGroup(page)), page.session.may.write && resetForm(page, page.params.name)];

// ---- resetting offsets ----

const TARGETS = {
  earliest: {}, latest: {},
  offset: {label: "Offset", input: {type: "number", min: 0}, encode: value => value},
  shift: {label: "Shift by", input: {type: "number"}, encode: value => value.startsWith("-") ? value : "+" + value},
  time: {label: "Local time", input: {type: "datetime-local", step: 1},
    encode: value => new Date(value).toISOString().replace(".000", "")},
};

const resetTable = rows => table([
  {head: "Partition", cell: row => row.partition},
  {head: "Before", kind: "number", cell: row => number(row.before)},
  {head: "After", kind: "number", cell: row => number(row.after)},
  {head: "Lag after", kind: "number", cell: row => number(row.lag)},
], rows);

async function previewReset(page, request) {
  const rows = await send("POST", "console/group/reset", {...request, dry_run: true});
  const question = `Reset ${request.group} in ${counted(rows.length, "partition")} of ${request.topic} to ` +
    `${request.to}? Its consumers will skip or repeat messages.`;
  const result = h("div.stack", resetTable(rows), h("div", danger("Reset", question, async () => {
    result.replaceChildren(resetTable(await send("POST", "console/group/reset", request)), "The offsets were reset.");
    page.refresh();
  })));
  return result;
}

function resetForm(page, name) {
  const kind = choice("To", "to", Object.keys(TARGETS)), argument = h("div.contents");
  kind.onchange = event => {
    const {label, input} = TARGETS[event.target.value];
    argument.replaceChildren(label ? field(label, "value", {...input, required: true}) : "");
  };
  const element = form([name === undefined && field("Group", "group", {required: true}),
    field("Topic", "topic", {required: true, list: "topics"}),
    field("Partition", "partition", {type: "number", min: 0, placeholder: "all"}), kind, argument,
  ], "Preview", ({to, value, partition, ...names}) =>
    previewReset(page, {group: name, ...names, partition: partition || null, to: TARGETS[to].encode?.(value) ?? to}));
  element.oninput = () => element.querySelector(".said").replaceChildren(); // the preview is outdated
  return drawer("Reset offsets", note("Stop the group's consumers first."), element);
}
