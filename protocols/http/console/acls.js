// The authorization rules of all protocols, through the `acl` subcommands.
import {send, verb} from "./api.js";
import {actionColumn, badge, card, choice, code, danger, drawer, editor, field, filter, form, h, note, pageOf, pager,
  subtitle, table, title} from "./dom.js";

const clause = (word, value) => value ? [word, value] : [];
const scopeOf = rule => [...clause("on", rule.exchange), ...clause("in", rule.vhost)];
const bodyOf = rule => ({arguments: [...rule.effect === "deny" ? ["--deny"] : [], rule.user, rule.operations,
  rule.resource, ...scopeOf(rule), ...clause("from", rule.host)]});

// A listed resource ends with its scope.
function deleter(page, rule) {
  const resource = rule.resource.slice(0, rule.resource.length - ["", ...scopeOf(rule)].join(" ").length);
  return danger("Delete", ["Delete the rule ", code(`${rule.effect} ${rule.user} ${rule.operations} ${rule.resource}`),
    "?", rule.kept === "rabbitmq" && " A RabbitMQ permission covers both queues and exchanges."],
  () => page.change("POST", "console/acls/delete", bodyOf({...rule, resource})));
}

async function load(page) {
  const {user, resource = ""} = page.params, rules = await verb("acl.list", user);
  const list = pageOf(rules.filter(rule => rule.resource.includes(resource)), page.params.page);
  return card(null, table([
    {head: "User", kind: "label", cell: rule => code(rule.user)},
    {head: "Rule", kind: "wide", cell: rule => [badge(rule.effect, rule.effect === "allow" ? "good" : "bad"),
      ` ${rule.operations.replaceAll(",", ", ")} `, code(rule.resource)]},
    {head: "From", kind: "minor", cell: rule => rule.host},
    {head: "Stored in", kind: "minor", cell: rule => rule.kept},
    page.session.may.administer && actionColumn(rule => !rule.kept.includes("selector") && deleter(page, rule)),
  ], list.items, "No matching rules."), pager(page, list, "rule"));
}

const ruleFields = (operations, resource) => [
  field("User", "user", {required: true}),
  field("Operations", "operations", {required: true, placeholder: operations}),
  field("Resource", "resource", {required: true, placeholder: resource}),
  field("Virtual host", "vhost", {placeholder: "for AMQP resources"}),
  field("Exchange", "exchange", {placeholder: "for a routing key"}),
  field("From host", "host"),
];

const creator = page => editor("New rule", "New rule", () => [
  choice("Effect", "effect", ["allow", "deny"]), ruleFields("read,write", "topic:orders.*"),
  note("Resource types: key, channel, command, topic, group, transactional-id, cluster, vhost, queue, exchange, " +
    "routing-key and verb."),
], rule => page.change("POST", "console/acls/add", bodyOf(rule)), "Create");

const explainer = () => drawer("Check access", form(ruleFields("read", "topic:orders"), "Check", async values => {
  const {verdict, rule, because} = await send("POST", "console/acls/explain", bodyOf(values));
  return [h("strong", verdict), " ", because ?? code(rule)];
}));

export const acls = page => [
  title("ACLs", page.session.may.administer && creator(page),
    subtitle("The authorization rules of all protocols. ",
      "Deny rules, except those of a Redis ACL, do not apply to administrators.")),
  filter(page, [field("Applies to user", "user", {type: "search", value: page.params.user}),
    field("Resource contains", "resource", {type: "search", value: page.params.resource})]),
  page.live(() => load(page), 0), page.session.may.write && explainer(),
];
