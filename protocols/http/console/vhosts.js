// Virtual hosts, from the management API.
import {exists, get, path, query} from "./api.js";
import {actionColumn, card, choice, code, danger, editor, field, h, nameFilter, pager, paging, subtitle, table,
  title} from "./dom.js";
import {number} from "./text.js";

const QUEUE_TYPES = ["classic", "quorum", "stream"];

const routeOf = name => path`vhosts/${name}`;

function fieldsOf({description, tags, default_queue_type: type} = {}) {
  const types = QUEUE_TYPES.includes(type) ? QUEUE_TYPES : [["", "server default"], ...QUEUE_TYPES];
  return [field("Description", "description", {value: description}), field("Tags", "tags", {value: tags?.join(", ")}),
    choice("Default queue type", "type", types, type)];
}

const save = (page, name, {description, tags, type}) =>
  page.change("PUT", routeOf(name), {description, tags, default_queue_type: type || undefined});

const creator = page => editor("New virtual host", "New virtual host",
  () => [field("Name", "name", {required: true}), fieldsOf()], async values => {
    if (await exists(routeOf(values.name))) throw new Error("A virtual host with this name already exists.");
    await save(page, values.name, values);
  }, "Create");

async function loadVhosts(page) {
  const list = await get("vhosts" + query(paging(page.params)));
  return card(null, table([
    {head: "Name", kind: "wide", cell: v => [code(v.name), h("div.more", v.description)]},
    {head: "Default queue type", kind: "minor",
      cell: v => QUEUE_TYPES.includes(v.default_queue_type) ? v.default_queue_type : "–"},
    {head: "Ready", kind: "number", cell: v => number(v.messages_ready)},
    {head: "Unacked", kind: "number minor", cell: v => number(v.messages_unacknowledged)},
    page.session.may.administer && actionColumn(v => [
      editor("Edit", ["Edit ", code(v.name)], () => fieldsOf(v), values => save(page, v.name, values)),
      danger("Delete", `Delete the virtual host ${v.name} with all its queues, messages, exchanges and policies?`,
        () => page.change("DELETE", routeOf(v.name)))]),
  ], list.items, "No matching virtual hosts."), pager(page, list, "virtual host"));
}

export const vhosts = page => [
  title("Virtual hosts", page.session.may.administer && creator(page),
    subtitle("Namespaces for queues and exchanges. Grant access on a user's page.")),
  page.lacks("manage", "This page") ?? [nameFilter(page), page.live(() => loadVhosts(page), 5000)],
];
