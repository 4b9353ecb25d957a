// Policies and operator policies, from the management API.
import {exists, get, path} from "./api.js";
import {actionColumn, card, choice, code, danger, editor, field, h, jsonField, note, pageOf, pager, pairs, subtitle,
  table, textArea, title} from "./dom.js";

const QUEUE_TARGETS = ["queues", "classic_queues", "quorum_queues", "streams"];
const KINDS = [
  {route: "policies", noun: "policy", right: "set_policies", targets: [...QUEUE_TARGETS, "exchanges", "all"]},
  {route: "operator-policies", heading: "Operator policies", noun: "operator policy", right: "administer",
    targets: QUEUE_TARGETS},
];

const routeOf = (kind, {vhost, name}) => path`${kind.route}/${vhost}/${name}`;

// `p` is the policy to edit, or undefined for a new one.
const fieldsOf = (kind, p) => [
  !p && [field("Name", "name", {required: true}), field("Virtual host", "vhost", {value: "/", required: true})],
  field("Pattern", "pattern", {value: p?.pattern, required: !p, placeholder: "^orders\\."}),
  choice("Apply to", "target", [...new Set([...kind.targets, p?.["apply-to"] ?? "queues"])], p?.["apply-to"]),
  field("Priority", "priority", {type: "number", value: p?.priority ?? 0, required: true}),
  textArea("Definition", "definition", p && JSON.stringify(p.definition, null, 2),
    {rows: 7, required: true, placeholder: '{"max-length": 10000, "dead-letter-exchange": "failed"}'}),
  note("The policy also applies to existing queues, so a length limit or TTL can drop their messages."),
];

const save = (page, route, {pattern, target, priority, definition}) => page.change("PUT", route,
  {pattern, "apply-to": target, priority: Number(priority), definition: jsonField(definition, "Definition")});

const creator = (page, kind) => editor(`New ${kind.noun}`, `New ${kind.noun}`, () => fieldsOf(kind), async values => {
  if (await exists(routeOf(kind, values))) throw new Error("A policy with this name already exists.");
  await save(page, routeOf(kind, values), values);
}, "Create");

async function loadPolicies(page, kind) {
  const list = pageOf(await get(kind.route), page.params[kind.route]);
  return card(kind.heading, table([
    {head: "Name", kind: "label", cell: p => [code(p.name), p.vhost !== "/" && h("span.more", ` in ${p.vhost}`)]},
    {head: "Pattern", kind: "label", cell: p => code(p.pattern)},
    {head: "Applies to", kind: "minor", cell: p => p["apply-to"]},
    {head: "Definition", kind: "wide minor", cell: p => h("div.pairs", pairs(p.definition))},
    {head: "Priority", kind: "number minor", cell: p => p.priority},
    page.session.may[kind.right] && actionColumn(p => [
      editor("Edit", ["Edit ", code(p.name)], () => fieldsOf(kind, p), values => save(page, routeOf(kind, p), values)),
      danger("Delete", `Delete the ${kind.noun} ${p.name} in virtual host ${p.vhost}?`,
        () => page.change("DELETE", routeOf(kind, p)))]),
  ], list.items, "None."), list.page_count > 1 && pager(page, list, "row", kind.route));
}

export const policies = page => [
  title("Policies", h("div.actions", KINDS.map(kind => page.session.may[kind.right] && creator(page, kind))),
    subtitle("Settings for all queues or exchanges whose name matches a pattern.")),
  page.lacks("manage", "This page") ?? KINDS.map(kind => page.live(() => loadPolicies(page, kind), 10000)),
];
