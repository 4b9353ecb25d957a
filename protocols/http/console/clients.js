// The connections of all protocols and nodes, as in `gomsgctl connection list`.
import {verb} from "./api.js";
import {connectionTabs, connections} from "./connections.js";
import {badge, card, choice, code, field, filter, h, note, pageOf, pager, subtitle, table, title} from "./dom.js";
import {seconds, size} from "./text.js";

const PROTOCOLS = {resp: ["Redis", "redis"], kafka: ["Kafka", "kafka"], amqp: ["AMQP", "amqp"], ctl: ["gomsgctl"],
  bus: ["Internal"]};

const stateOf = c => !c.state ? "–"
  : [badge(c.state, c.state === "running" ? "good" : "warn"), h("div.more", c.blocked_by)];

async function load(page) {
  const {rows, nodes} = await verb("connections", "--all-nodes"), {name = "", protocol, sort} = page.params;
  const found = rows.filter(c => (protocol ? c.protocol === protocol : c.protocol !== "bus") &&
    [c.peer, c.user, c.client, c.state].some(text => text?.toLowerCase().includes(name.toLowerCase())));
  found.sort((a, b) => b[sort] - a[sort] || a.node - b.node || a.id - b.id);
  const list = pageOf(found, page.params.page);
  return card(null, table([
    {head: "Client", kind: "wide", cell: c => [h("div", code(c.client)), h("div.more", code(c.peer))]},
    {head: "Protocol", cell: c => h("span.badges", badge(...PROTOCOLS[c.protocol]), c.tls && badge("TLS"))},
    {head: "User", kind: "label minor", cell: c => code(c.user ?? "–")},
    {head: "Node", kind: "minor", cell: c => nodes.find(n => n.node === c.node)?.name ?? c.node},
    {head: "State", cell: stateOf},
    {head: "Received", sort: "in", kind: "number minor", cell: c => size(c.in)},
    {head: "Sent", sort: "out", kind: "number minor", cell: c => size(c.out)},
    {head: "Idle", sort: "idle", kind: "number minor", cell: c => seconds(c.idle)},
  ], list.items, name || protocol ? "No matching connections." : "No connections.", page),
  pager(page, list, "connection"),
  nodes.filter(n => !n.answered).map(n => note(`Node ${n.name} is not responding, so its connections are unknown.`)));
}

// Other users can still see their own AMQP connections.
export const clients = page => !page.session.may.monitor ? connections(page) : [
  title("Connections", subtitle("Redis, Kafka and AMQP clients of all nodes.")), connectionTabs(page),
  filter(page, [field("Client, user or state contains", "name", {type: "search", value: page.params.name}),
    choice("Protocol", "protocol", [["", "Clients"], ...Object.entries(PROTOCOLS).map(([id, [text]]) => [id, text])],
      page.params.protocol)]),
  page.live(() => load(page), 5000),
];
