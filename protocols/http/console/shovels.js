// Shovels and federation links, and moving a queue's messages with a temporary shovel.
import {exists, get, path} from "./api.js";
import {actionColumn, back, badge, card, code, danger, drawer, field, form, h, href, note, pageOf, pager, subtitle,
  table, title} from "./dom.js";
import {number} from "./text.js";

const named = (name, vhost) => [code(name), vhost !== "/" && h("span.more", ` in ${vhost}`)];
const end = (name, uri) => [name && code(name), h("span.more", ` ${uri}`)];

function state(row) {
  const error = row.reason ?? row.error;
  if (error) return [badge(row.state ?? row.status, "bad"), " ", error];
  return row.blocked_status === "blocked" ? badge("blocked", "bad") : badge(row.state ?? row.status);
}

async function load(page, heading, route, columns, actions) {
  const list = pageOf(await get(route), page.params[route]);
  return card(heading, table([...columns, {head: "State", kind: "wide", cell: state},
    {head: "Moved", kind: "number minor", cell: row => number(row.forwarded)},
    page.session.may.set_policies && actionColumn(actions),
  ], list.items, "None."), list.page_count > 1 && pager(page, list, "row", route));
}

const loadShovels = page => load(page, null, "shovels", [
  {head: "Name", kind: "label", cell: s => named(s.name, s.vhost)},
  {head: "From", kind: "label minor", cell: s => end(s.src_queue ?? s.src_exchange, s.src_uri)},
  {head: "To", kind: "label minor", cell: s => end(s.dest_queue ?? s.dest_exchange, s.dest_uri)},
], s => [
  danger("Restart", `Reconnect the shovel ${s.name}?`,
    () => page.change("DELETE", path`shovels/vhost/${s.vhost}/${s.name}/restart`)),
  danger("Delete", `Delete the shovel ${s.name}?`,
    () => page.change("DELETE", path`shovels/vhost/${s.vhost}/${s.name}`))]);

const loadLinks = page => load(page, "Federation links", "federation-links", [
  {head: "Name", kind: "label", cell: l => named(l[l.type], l.vhost)},
  {head: "Kind", kind: "minor", cell: l => l.type},
  {head: "Upstream", kind: "label minor", cell: l => end(l.upstream, l.uri)},
], l => danger("Restart", `Reconnect the link of ${l[l.type]} to ${l.upstream}?`,
  () => page.change("DELETE", path`federation-links/vhost/${l.vhost}/${l.id}/${l.node ?? "none"}/restart`)));

export const shovels = page => [
  back("queues", "Queues"),
  title("Shovels", subtitle("Shovels and federation links move messages between queues, exchanges and clusters.")),
  page.lacks("manage", "This page") ?? [page.live(() => loadShovels(page)), page.live(() => loadLinks(page))],
];

export const shovelsLink = text => h("a", {href: href("shovels")}, text);

export function mover(page, vhost, name) {
  const move = async ({target}) => {
    const uri = "amqp:///" + encodeURIComponent(vhost);
    const route = path`parameters/shovel/${vhost}/${"Move from " + name}`;
    if (target === name) throw new Error("Choose another queue.");
    if ((await get(path`queues/${vhost}/${name}`)).type === "stream") throw new Error("A stream keeps its messages.");
    if (!await exists(path`queues/${vhost}/${target}`)) throw new Error("There is no queue with this name.");
    if (await exists(route)) throw new Error("The messages of this queue are already being moved.");
    await page.change("PUT", route, {value: {
      "src-uri": uri, "src-queue": name, "src-predeclared": true, "src-delete-after": "queue-length",
      "dest-uri": uri, "dest-queue": target, "dest-predeclared": true}});
    return ["Started. The move is listed under ", shovelsLink("Shovels"), " until it is complete."];
  };
  return drawer("Move messages", note("Moves the messages that are ready now to another queue in this virtual host."),
    form([field("To queue", "target", {required: true})], "Move", move));
}
