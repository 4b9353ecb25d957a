// Health with what to do, totals, and charts of what all nodes count.
import {get, verb, verbIfAllowed} from "./api.js";
import {WINDOW_MS, chart} from "./chart.js";
import {badge, card, h, href, note, subtitle, table, title} from "./dom.js";
import {loadHistory} from "./overview_history.js";
import {brief, counted, moment, number, size} from "./text.js";

const COUNTERS = ["commands", "records_in", "bytes_in", "bytes_out", "published", "delivered"];
const CHARTS = [
  {heading: "Redis", tone: "redis", format: brief, lines: [{key: "commands", label: "commands/s"}]},
  {heading: "Kafka", tone: "kafka", format: size, base: 2,
    lines: [{key: "bytes_in", label: "produced/s"}, {key: "bytes_out", label: "fetched/s"}]},
  {heading: "AMQP", tone: "amqp", format: brief,
    lines: [{key: "published", label: "published/s"}, {key: "delivered", label: "delivered/s"}]},
  {heading: "Memory", tone: "memory", format: size, base: 2, lines: [{key: "memory", label: "on all nodes"}]},
];

const LEVELS = {bad: ["problem", "bad"], warn: ["warning", "warn"]};

let samples = [];
let before = null;
let partial = false;

export function forgetSamples() {
  samples = [];
  before = null;
}

const sum = (nodes, key) => nodes.reduce((total, node) => total + node[key], 0);

// Rates are taken node by node, so that a node that comes, goes or restarts makes no spike.
function addSample(nodes) {
  const time = performance.now();
  const sample = {time, memory: sum(nodes, "memory_bytes")};
  for (const node of before && time - before.time < 30000 ? nodes : []) {
    const old = before.nodes.find(n => n.node === node.node);
    if (!old || node.uptime_ms <= old.uptime_ms) continue;
    for (const key of COUNTERS) {
      const grown = Math.max(0, node[key] - old[key]);
      sample[key] = (sample[key] ?? 0) + grown * 1000 / (node.uptime_ms - old.uptime_ms);
    }
  }
  before = {time, nodes};
  samples = [...samples.filter(s => time - s.time <= WINDOW_MS), sample];
}

const tile = (label, value, page) =>
  h(page ? "a.tile" : "div.tile", {href: page && href(page)}, h("span", label), h("strong", value));

async function pulse() {
  if (!before || performance.now() - before.time > 10000) ({samples, partial} = await loadHistory());
  const {nodes, whole, topics, queues} = await get("console/pulse");
  for (const node of nodes) {
    node.commands = node.protocols.resp.requests;
    node.connections = sum(Object.values(node.protocols), "connections");
  }
  addSample(nodes);
  return [
    h("div.tiles", tile("Keys", number(sum(nodes, "keys")), "keys"), tile("Topics", number(topics), "topics"),
      tile("Queues", number(queues), "queues"), tile("Records/s", brief(samples.at(-1).records_in)),
      tile("Connections", number(sum(nodes, "connections")), "clients"),
      tile("Lowest free disk", size(Math.min(...nodes.map(n => n.disk_free_bytes))), "nodes")),
    !whole && note("A node is not responding, so these totals exclude it."),
    h("div.charts", CHARTS.map(options => chart(options, samples))),
    partial && note("Earlier values exclude a node that is not responding or has started since."),
  ];
}

const finding = ({level, finding: text, advice}) => h("li",
  badge(...LEVELS[level] ?? ["note"]), h("div", h("p", text), advice && h("p.advice", advice)));

// How many partitions get a new copy, if that is all that keeps the cluster from being called healthy.
async function onlyCopying(state) {
  if (state.healthy || state.reasons.length !== 1) return 0;
  const rows = await verbIfAllowed("cluster.partitions") ?? [];
  const count = rows.filter(p => p.health === "adding").length;
  return state.whole + count === state.partitions ? count : 0;
}

async function health() {
  const state = await verb("cluster.health"), copying = await onlyCopying(state);
  const healthy = state.healthy || copying > 0;
  const why = await verbIfAllowed("why"), doctor = await verbIfAllowed("doctor") ?? [];
  const explained = healthy || why?.some(f => f.level === "bad");
  const reasons = [...explained ? [] : state.reasons.map(text => ({level: "bad", finding: text})), ...why ?? []];
  const more = doctor.filter(f => !reasons.some(known => f.code ? known.code === f.code : known.finding === f.finding));
  const urgent = [...[...reasons, ...more].filter(f => f.level === "bad"), ...reasons.filter(f => f.level === "warn")];
  const advice = [...more.filter(f => f.level === "warn"), ...reasons.filter(f => f.level === "note")];
  const well = healthy && !urgent.some(f => f.level === "bad");
  return h(`section.card.health.${well ? "good" : "bad"}`,
    h("div.verdict", h("h2", well ? "Healthy" : "Needs attention"),
      h("span", `${state.active} of ${counted(state.nodes, "node")} ` + (state.majority ?
        `up · ${number(state.whole + copying)} of ${counted(state.partitions, "partition")} in sync` :
        "reachable · the state of the partitions is unknown"))),
    copying > 0 && note(h("a", {href: href("nodes")}, `Moving: ${counted(copying, "partition")}`)),
    h("ul.findings", urgent.map(finding)),
    advice.length > 0 && h("details", h("summary.note", counted(advice.length, "hint")),
      h("ul.findings", advice.map(finding))));
}

export const eventTable = events => table([
  {head: "Time", kind: "time", cell: e => moment(e.time)},
  {head: "Event", kind: "wide", cell: e => e.event},
], events.reverse().sort((a, b) => b.time.localeCompare(a.time)), "No events since this node started.");

async function events() {
  const rows = await verbIfAllowed("cluster.events", 6);
  return rows?.length > 0 && card("Latest events", eventTable(rows));
}

async function link() {
  const rows = await verbIfAllowed("link.list");
  return rows?.length > 0 && card("Cluster link", table([
    {head: "Name", cell: l => l.name},
    {head: "This cluster", cell: l => l.role},
    {head: "State", cell: l => badge(l.state, l.state === "following" ? "good" : "warn")},
    {head: "Lag", cell: l => l.lag_us === undefined ? "" : `${(l.lag_us / 1e6).toFixed(1)} s`},
    {head: "Behind", cell: l => l.lag_bytes === undefined ? "" : size(l.lag_bytes)},
    {head: "Notes", kind: "wide", cell: l => l.problem},
  ], rows, ""));
}

export const overview = page => [
  title("Overview", subtitle(page.session.clustered ? "Live status of the cluster." : "Live status of this node.")),
  page.lacks("monitor", "The overview") ??
    [page.live(health, 10000), page.session.clustered && page.live(link, 5000), page.live(pulse, 2000),
      page.session.clustered && page.live(events, 10000)],
];
