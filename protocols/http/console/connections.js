// AMQP connections and channels of all nodes, from the management API.
import {get, path, query, send} from "./api.js";
import {actionColumn, back, badge, card, code, danger, facts, h, href, link, nameFilter, pager, paging, pairs,
  subtitle, table, tabs, title} from "./dom.js";
import {moment, number, rate, size} from "./text.js";

const stateOf = o => badge(o.state, o.state === "running" ? "good" : "warn");
const nodeOf = o => o.node?.replace("gomsg@", "");

const closer = (name, then) => danger("Close",
  `Close the connection ${name}? Its unacknowledged messages are requeued and its exclusive queues deleted.`,
  async () => then(await send("DELETE", path`connections/${name}`)));

async function loadConnections(page) {
  const list = await get("connections" + query(paging(page.params)));
  return card(null, table([
    {head: "Name", kind: "wide",
      cell: c => [link("connection", {name: c.name}, c.name), h("div.more", code(c.user_provided_name))]},
    {head: "User", cell: c => code(c.user)},
    {head: "Vhost", kind: "minor", cell: c => code(c.vhost)},
    {head: "Node", kind: "minor", cell: nodeOf},
    {head: "State", kind: "minor", cell: stateOf},
    {head: "Channels", kind: "number minor", cell: c => number(c.channels)},
    actionColumn(c => closer(c.name, () => page.refresh())),
  ], list.items, page.params.name ? "No matching connections." : "No connections."), pager(page, list, "connection"));
}

async function loadChannels(page, route, params, heading) {
  const list = await get(route + query(paging(params)));
  return card(heading, table([
    {head: "Name", kind: "wide", cell: c => link("connection", {name: c.connection_details.name}, c.name)},
    {head: "State", kind: "minor",
      cell: c => h("span.badges", stateOf(c), c.confirm && badge("confirm"), c.transactional && badge("tx"))},
    {head: "Consumers", kind: "number", cell: c => number(c.consumer_count)},
    {head: "Prefetch", kind: "number minor", cell: c => number(c.prefetch_count)},
    {head: "Unacked", kind: "number", cell: c => number(c.messages_unacknowledged)},
    {head: "In", kind: "number minor", cell: c => rate(c.message_stats?.publish_details)},
    {head: "Out", kind: "number minor", cell: c => rate(c.message_stats?.deliver_get_details)},
  ], list.items, params.name ? "No matching channels." : "No channels."), pager(page, list, "channel"));
}

export const connectionTabs = page =>
  tabs(page, {...page.session.may.monitor && {clients: "All protocols"}, connections: "AMQP", channels: "Channels"});

const listPage = (page, heading, load) => [title(heading, subtitle("AMQP clients of all nodes.")),
  page.lacks("manage", "This page") ??
    [connectionTabs(page), nameFilter(page), page.live(load)]];

export const connections = page => listPage(page, "Connections", () => loadConnections(page));
export const channels = page => listPage(page, "Channels", () => loadChannels(page, "channels", page.params));

async function loadConnection(page, name) {
  const route = path`connections/${name}`, c = await get(route);
  const properties = Object.entries(c.client_properties ?? {}).filter(([key]) => key !== "capabilities");
  return [
    card(null, facts([["User", c.user], ["Virtual host", c.vhost], ["Node", nodeOf(c)],
      ["Received", size(c.recv_oct)], ["Sent", size(c.send_oct)], ["Heartbeat", c.timeout ? `${c.timeout} s` : "off"]]),
    h("div.pairs", stateOf(c), c.ssl && badge("TLS"), pairs({connected: moment(c.connected_at)}),
      pairs(Object.fromEntries(properties)))),
    await loadChannels(page, route + "/channels", {page: page.params.page}, "Channels"),
  ];
}

export function connection(page) {
  const {name = ""} = page.params, lack = page.lacks("manage", "This page");
  return [back("connections", "Connections"),
    title(code(name), !lack && closer(name, () => page.go(href("connections")))),
    lack ?? page.live(() => loadConnection(page, name))];
}
