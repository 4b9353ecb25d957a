// Nodes, moves, partitions, events.
import {get, verb, verbIfAllowed} from "./api.js";
import {anyTable, badge, card, code, facts, h, note, pageOf, pager, subtitle, table, title} from "./dom.js";
import {eventTable} from "./overview.js";
import {duration, number, size} from "./text.js";

const STATES = {active: "good", failed: "bad"};
const MAP_MAX = 512;

function nodeCard(node, pulse) {
  const addresses = [["Redis", node.resp || node.resp_tls], ["Kafka", node.kafka || node.kafka_tls],
    ["AMQP", node.amqp || node.amqp_tls]].filter(([, address]) => address);
  return h("section.card.node",
    h("div.verdict", h("h2", node.name), badge(node.state, STATES[node.state] ?? "warn")),
    note([`node ${node.node}`, node.rack && `rack ${node.rack}`, node.notes].filter(Boolean).join(" · ")),
    facts([["Leads", number(node.leads)], ["Replicas", number(node.replicas)], ["Keys led", number(pulse?.keys)],
      ["Memory", size(pulse?.memory)], ["Free disk", size(pulse?.disk_free)], ["Up", duration(pulse?.uptime_ms)]]),
    h("div.pairs", addresses.map(([name, address]) => h("span.pair", h("span", name), address))));
}

const toneOf = p => p.health === "ok" ? "good" : p.leader === 0 || p.state === "failed" ? "bad" : "warn";

function partitions(page, rows, nodes) {
  const names = new Map(nodes.map(n => [String(n.node), n.name]));
  const named = ids => String(ids).split(",").map(id => names.get(id) ?? "–").join(", ");
  const ailing = rows.filter(p => p.health !== "ok");
  const list = pageOf([...ailing, ...rows.filter(p => p.health === "ok")], page.params.page, 16);
  return card("Partitions",
    rows.length <= MAP_MAX && h("div.map", {role: "img", "aria-label": `${ailing.length} are not well`},
      rows.map(p => h(`span.${toneOf(p)}`, {title: `${p.partition}: ${p.health}, led by ${named(p.leader)}`}))),
    table([
      {head: "No.", cell: p => p.partition},
      {head: "Health", cell: p => badge(p.health, toneOf(p))},
      {head: "Leader", cell: p => code(named(p.leader))},
      {head: "In sync", cell: p => code(named(p.insync))},
      {head: "Replicas", kind: "minor", cell: p => code(named(p.replicas))},
      {head: "Epoch", kind: "number minor", cell: p => p.epoch},
      {head: "Keys here", kind: "number minor", cell: p => number(p.keys)},
      {head: "Log here", kind: "number minor", cell: p => size(p.log_bytes)},
    ], list.items, "The partitions are not placed yet."), pager(page, list, "partition"));
}

async function load(page) {
  const all = await verb("cluster.nodes"), placed = await verb("cluster.partitions");
  const here = await verbIfAllowed("partitions") ?? [], pulse = await get("console/pulse");
  const rows = placed.map(p => {
    const own = here[p.partition];
    return {...own, ...p, health: own?.state === "failed" ? `failed here: ${own.error}` : p.health};
  });
  const moves = page.session.clustered && await verbIfAllowed("cluster.moves");
  const events = page.session.clustered && await verbIfAllowed("cluster.events", 20);
  return [
    h("div.nodes", all.map(node => nodeCard(node, pulse.nodes.find(n => n.node === node.node)))),
    h("div.optional", moves?.length > 0 && card("Moves", anyTable(moves.slice(0, 50)))),
    partitions(page, rows, all),
    events && card("Events", eventTable(events)),
  ];
}

export const nodes = page => [
  title("Nodes", subtitle("Who leads what, and which copies are in sync.")),
  page.lacks("monitor", "This page") ?? page.live(() => load(page)),
];
