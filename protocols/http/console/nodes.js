// Nodes, moves, partitions, events.
import {get, verb, verbIfAllowed} from "./api.js";
import {badge, card, code, facts, h, note, pageOf, pager, subtitle, table, title} from "./dom.js";
import {eventTable} from "./overview.js";
import {counted, duration, number, size} from "./text.js";

const STATES = {active: "good", down: "bad"};
const MAP_MAX = 512;

function nodeCard(node, pulse) {
  const addresses = [["Redis", node.resp || node.resp_tls], ["Kafka", node.kafka || node.kafka_tls],
    ["AMQP", node.amqp || node.amqp_tls]].filter(([, address]) => address);
  // Without a majority nobody is declared down.
  const state = node.state === "active" && !pulse ? "unreachable" : node.state.replace("failed", "down");
  return h("section.card.node",
    h("div.verdict", h("h2", node.name), badge(state, STATES[state] ?? "warn")),
    note([`node ${node.node}`, node.rack && `rack ${node.rack}`, node.notes].filter(Boolean).join(" · ")),
    facts([["Partitions led", number(node.leads)], ["Replicas", number(node.replicas)],
      ["Keys led", number(pulse?.keys)],
      ["Memory", size(pulse?.memory_bytes)], ["Free disk", size(pulse?.disk_free_bytes)],
      ["Uptime", duration(pulse?.uptime_ms)]]),
    h("div.pairs", addresses.map(([name, address]) => h("span.pair", h("span", name), address))));
}

function usage({used_bytes, budget_bytes, exhausted}) {
  const text = `${size(used_bytes)} of ${size(budget_bytes)}`;
  return exhausted ? badge(`${text}, exhausted`, "bad") : text;
}

function budgetsCard(pulse, named) {
  const rows = pulse.nodes.flatMap(({node, engines}) =>
    Object.entries(engines ?? {}).map(([engine, budgets]) => ({node, engine, ...budgets})));
  return card("Engine budgets", table([
    {head: "Node", cell: r => code(named(r.node))},
    {head: "Engine", cell: r => r.engine},
    {head: "Memory", cell: r => usage(r.memory)},
    {head: "Disk", cell: r => usage(r.disk)},
  ], rows.sort((a, b) => a.node - b.node)));
}

function databasesCard(pulse) {
  const totals = new Map();
  for (const db of pulse.nodes.flatMap(node => node.databases ?? [])) {
    const sum = totals.get(db.database) ?? {keys: 0, used_bytes: 0, evicted_keys: 0};
    totals.set(db.database, {...db, keys: sum.keys + db.keys, used_bytes: sum.used_bytes + db.used_bytes,
      evicted_keys: sum.evicted_keys + db.evicted_keys, full: sum.full || db.full});
  }
  const memory = r => r.maxmemory_bytes === 0 ? size(r.used_bytes) :
    usage({used_bytes: r.used_bytes, budget_bytes: r.maxmemory_bytes, exhausted: r.full});
  return totals.size > 0 && card("Redis databases", table([
    {head: "Database", cell: r => r.database},
    {head: "Keys", kind: "number", cell: r => number(r.keys)},
    {head: "Memory", cell: memory},
    {head: "Eviction policy", cell: r => r.maxmemory_policy},
    {head: "Evicted keys", kind: "number", cell: r => number(r.evicted_keys)},
  ], [...totals.values()].sort((a, b) => a.database - b.database)));
}

const toneOf = p => p.health === "ok" ? "good" : p.leader === 0 || p.state === "failed" ? "bad" : "warn";

const progress = m => m.bytes !== undefined && h("span.lag",
  h("meter", {value: m.bytes - m.left, max: m.bytes || 1, "aria-hidden": "true"}), h("span", size(m.left)));

function movesCard(page, {jobs, moves, held}, named) {
  const list = pageOf(moves, page.params.moves, 16);
  const job = j => note(h("strong", `${j.job} ${named(j.node)}`), j.to && ` by ${named(j.to)}`,
    `: still leads ${counted(j.leads, "partition")} and holds ${counted(j.replicas, "replica")}`);
  return jobs.length + moves.length + held.length > 0 && card("Reassignments", jobs.map(job),
    held.length > 0 && note(`Cancelled: ${counted(held.length, "partition")}. `,
      h("code", "gomsgctl cluster rebalance"), " resumes their reassignment."),
    moves.length > 0 && table([
      {head: "No.", cell: m => m.partition},
      {head: "Type", kind: "minor", cell: m => m.what},
      {head: "From → to", cell: m => code(`${named(m.from)} → ${named(m.to)}`)},
      {head: "Reason", kind: "minor", cell: m => m.why},
      {head: "Phase", cell: m => badge(m.phase, m.phase === "planned" ? "plain" : "good")},
      {head: "Remaining", kind: "number", cell: progress},
    ], list.items), pager(page, list, "move", "moves"));
}

function partitions(page, rows, named) {
  const ailing = rows.filter(p => p.health !== "ok");
  const list = pageOf([...ailing, ...rows.filter(p => p.health === "ok")], page.params.page, 16);
  return card("Partitions",
    rows.length <= MAP_MAX && h("div.map", {role: "img", "aria-label": `${ailing.length} unhealthy`},
      rows.map(p => h(`span.${toneOf(p)}`, {title: `${p.partition}: ${p.health}, led by ${named(p.leader)}`}))),
    table([
      {head: "No.", cell: p => p.partition},
      {head: "Health", cell: p => badge(p.health, toneOf(p))},
      {head: "Leader", cell: p => code(named(p.leader))},
      {head: "In sync", cell: p => code(named(p.insync))},
      {head: "Replicas", kind: "minor", cell: p => code(named(p.replicas))},
      {head: "Epoch", kind: "number minor", cell: p => p.epoch},
      {head: "Local keys", kind: "number minor", cell: p => number(p.keys)},
      {head: "Local log", kind: "number minor", cell: p => size(p.log_bytes)},
    ], list.items, "The partitions are not assigned yet."), pager(page, list, "partition"));
}

async function load(page) {
  const all = await verb("cluster.nodes"), placed = await verb("cluster.partitions");
  const here = await verbIfAllowed("partitions") ?? [], pulse = await get("console/pulse");
  const rows = placed.map(p => {
    const own = here[p.partition];
    return {...own, ...p, health: own?.state === "failed" ? `failed on this node: ${own.error}` : p.health};
  });
  const names = new Map(all.map(n => [String(n.node), n.name]));
  const named = ids => String(ids).split(",").map(id => names.get(id) ?? "–").join(", ");
  const moves = page.session.clustered && await verbIfAllowed("cluster.moves");
  const events = page.session.clustered && await verbIfAllowed("cluster.events", 20);
  return [
    h("div.nodes", all.map(node => nodeCard(node, pulse.nodes.find(n => n.node === node.node)))),
    h("div.optional", moves && movesCard(page, moves, named)),
    partitions(page, rows, named),
    budgetsCard(pulse, named),
    databasesCard(pulse),
    events && card("Events", eventTable(events)),
  ];
}

export const nodes = page => [
  title("Nodes", subtitle("Node status, partition leaders and in-sync replicas.")),
  page.lacks("monitor", "This page") ?? page.live(() => load(page)),
];
