// Queues and exchanges with their bindings; publishing and getting. By the management API.
import {get, path, query, send} from "./api.js";
import {PAGE_SIZE, askFirst, back, badge, card, choice, code, danger, drawer, facts, field, form, h, href,
  jsonField, link, message, nameFilter, note, pager, paging, pairs, subtitle, table, title} from "./dom.js";
import {queueCharts, sampleQuery} from "./queue_charts.js";
import {mover, shovelsLink} from "./shovels.js";
import {counted, number, rate, seconds, size} from "./text.js";
import {replicaBadges} from "./topic_partitions.js";

const DEFAULT_EXCHANGE = "amq.default";
const BODY_SHOWN = 16384;
const FLAGS = {exclusive: "exclusive", auto_delete: "auto-delete", internal: "internal"};
const LIST_COLUMNS = "name,vhost,type,state,durable,exclusive,auto_delete,messages_ready," +
  "messages_unacknowledged,consumers,message_stats";

const traits = o => h("span.badges", o.state && o.state !== "running" && badge(o.state, "bad"),
  o.type && badge(o.type), !o.durable && badge("transient"),
  Object.entries(FLAGS).map(([flag, text]) => o[flag] && badge(text)));
const linkTo = (kind, vhost, name) => link(kind, {vhost, name: name || DEFAULT_EXCHANGE}, name || "(default)");
const inVhost = vhost => vhost !== "/" && h("span.more", ` in ${vhost}`);
const vhostField = () => field("Virtual host", "vhost", {value: "/", required: true});
const argumentsField = example => field("Arguments", "args", {placeholder: example});

// ---- lists ----

async function loadQueues(page) {
  const {sort, name} = page.params, full = page.session.may.manage;
  const list = await get((full ? "queues" : "console/queues") +
    query({...paging(page.params), sort, sort_reverse: sort && sort !== "name", columns: LIST_COLUMNS}));
  return card(null, table([
    {head: "Name", sort: "name", kind: "wide",
      cell: q => [full ? linkTo("queue", q.vhost, q.name) : code(q.name), inVhost(q.vhost)]},
    {head: "Kind", kind: "minor", cell: traits},
    {head: "Ready", sort: "messages_ready", kind: "number", cell: q => number(q.messages_ready)},
    {head: "Unacked", sort: "messages_unacknowledged", kind: "number", cell: q => number(q.messages_unacknowledged)},
    {head: "Consumers", sort: "consumers", kind: "number minor", cell: q => number(q.consumers)},
    full && {head: "In", kind: "number minor", cell: q => rate(q.message_stats?.publish_details)},
    full && {head: "Out", kind: "number minor", cell: q => rate(q.message_stats?.deliver_get_details)},
  ], list.items, name ? "No matching queues." : "No queues yet.", page), pager(page, list, "queue"));
}

function declaring(page, kind, types, example, definition) {
  return drawer(`New ${kind}`, form([field("Name", "name", {required: true}), vhostField(),
    choice("Type", "type", types), argumentsField(example)], "Declare", async ({name, vhost, type, args}) => {
    await send("PUT", path`${kind}s/${vhost}/${name}`, definition(type, jsonField(args, "Arguments")));
    page.go(href(kind, {vhost, name}));
  }));
}

export const queues = page => [
  title("Queues", subtitle(page.session.user ? "AMQP queues in all your virtual hosts."
    : "AMQP queues. Log in to open one.")),
  nameFilter(page), page.live(() => loadQueues(page)),
  page.session.may.manage && declaring(page, "queue", ["classic", "quorum", "stream"], '{"x-max-length": 1000}',
    (type, args) => ({durable: true, arguments: {"x-queue-type": type, ...args}})),
  page.session.may.manage && note(shovelsLink("Shovels and federation links")),
];

async function loadExchanges(page) {
  const list = await get("exchanges" + query(paging(page.params)));
  return card(null, table([
    {head: "Name", kind: "wide", cell: x => [linkTo("exchange", x.vhost, x.name), inVhost(x.vhost)]},
    {head: "Kind", cell: traits},
    {head: "In", kind: "number", cell: x => rate(x.message_stats?.publish_in_details)},
    {head: "Out", kind: "number minor", cell: x => rate(x.message_stats?.publish_out_details)},
  ], list.items, "No matching exchanges."), pager(page, list, "exchange"));
}

export const exchanges = page => [
  title("Exchanges", subtitle("Exchanges route published messages to queues.")),
  page.lacks("manage", "This page") ?? [nameFilter(page), page.live(() => loadExchanges(page), 5000),
    declaring(page, "exchange", ["direct", "topic", "fanout", "headers"], '{"alternate-exchange": "rest"}',
      (type, args) => ({type, durable: true, arguments: args}))],
];

// ---- what both have ----

const bindingPath = b =>
  path`bindings/${b.vhost}/e/${b.source}/${b.destination_type[0]}/${b.destination}`;

// `parameter` has the page of this table in the address: "from" for those that lead here, or "to".
function bindings(page, heading, route, parameter) {
  const unbind = b => b.source !== "" && danger("Unbind", `Unbind ${b.destination} from ${b.source}?`,
    async () => {
      await send("DELETE", bindingPath(b) + path`/${b.properties_key}`);
      page.refresh();
    });
  return page.live(async () => {
    const list = await get(route() + query({page: page.params[parameter] ?? 1, page_size: 20}));
    return card(heading, table([
      parameter === "from" ? {head: "From", kind: "label", cell: b => linkTo("exchange", b.vhost, b.source)}
        : {head: "To", kind: "label", cell: b => linkTo(b.destination_type, b.vhost, b.destination)},
      {head: "Routing key", kind: "label", cell: b => [code(b.routing_key), h("div.pairs", pairs(b.arguments))]},
      {head: h("span.unseen", "Action"), kind: "number", cell: unbind},
    ], list.items, "None."), list.page_count > 1 && pager(page, list, "binding", parameter));
  }, 10000);
}

function binder(page, fields, ends) {
  return drawer("Bind", form([fields, field("Routing key", "key"), argumentsField('{"x-match": "all"}')], "Bind",
    async values => {
      await send("POST", bindingPath({...ends, ...values}),
        {routing_key: values.key, arguments: jsonField(values.args, "Arguments")});
      page.refresh();
      return "Bound.";
    }));
}

// With `queueName` it goes through the default exchange.
function publisher(page, vhost, exchangeName, queueName) {
  const fields = [queueName === undefined && field("Routing key", "key"),
    field("Headers", "headers", {placeholder: '{"trace": "abc"}'}),
    choice("Encoding", "encoding", [["string", "text"], "base64"]),
    h("label.field.whole", h("span", "Body"), h("textarea", {name: "payload", rows: 4, spellcheck: "false"}))];
  return drawer("Publish", form(fields, "Publish", async ({key, headers, encoding, payload}) => {
    const {routed} = await send("POST", path`exchanges/${vhost}/${exchangeName}/publish`, {
      routing_key: queueName ?? key, payload, payload_encoding: encoding,
      properties: {delivery_mode: 2, headers: jsonField(headers, "Headers")},
    });
    page.refresh();
    return routed ? "Published." : "Published, but dropped: no binding matches.";
  }));
}

const deleter = (page, kind, question) => danger("Delete", question, async () => {
  await send("DELETE", path`${kind}s/${page.params.vhost ?? "/"}/${page.params.name}`);
  page.go(href(kind + "s"));
});

const settings = o => h("div.pairs", traits(o), pairs({vhost: o.vhost, ...o.policy && {policy: o.policy}}),
  pairs(o.arguments));

// ---- one queue ----

function gotten(m, i) {
  const {headers, ...properties} = m.properties;
  return message([h("strong", i + 1), m.redelivered && badge("redelivered")],
    {base64: m.payload, size: m.payload_bytes},
    [pairs({exchange: m.exchange || "(default)", "routing key": m.routing_key}), pairs(properties), pairs(headers)],
    i === 0);
}

function getter(page, vhost, name) {
  const modes = [["ack_requeue_true", "requeue"], ["ack_requeue_false", "remove permanently"]];
  const fields = [field("Count", "count", {type: "number", min: 1, max: 100, value: 5, required: true}),
    choice("Afterwards", "ackmode", modes)];
  const take = async values => {
    const messages = await send("POST", path`queues/${vhost}/${name}/get`,
      {...values, encoding: "base64", truncate: BODY_SHOWN});
    page.refresh();
    return messages.length > 0 ? messages.map(gotten) : "No message is ready.";
  };
  return drawer("Get messages",
    note("Requeued messages are marked as redelivered, and the delivery counts towards any delivery limit."),
    form(fields, "Get", values => {
      if (values.ackmode === "ack_requeue_true") return take(values);
      const result = h("div");
      askFirst("Remove", `Permanently remove up to ${counted(Number(values.count), "message")} from ${name}?`,
        async () => result.append(h("div", await take(values))));
      return result;
    }));
}

const nodeName = node => node?.replace("gomsg@", "");

const replicas = q => q.members && h("div.pairs", h("span.more", "Replicas"),
  replicaBadges(q.members.map(nodeName), q.state === "running" && q.messages != null && q.online.map(nodeName)));

const effectivePolicy = q => (q.policy || q.operator_policy) && h("div.pairs", h("span.more", "Effective policy"),
  pairs(q.effective_policy_definition), q.operator_policy && pairs({"operator policy": q.operator_policy}));

async function loadQueue(page, vhost, name) {
  const q = await get(path`queues/${vhost}/${name}` + sampleQuery(page)), consumers = q.consumer_details;
  return [
    card(null, facts([["Ready", number(q.messages_ready)], ["Unacked", number(q.messages_unacknowledged)],
      ...q.messages_dlx > 0 ? [["Pending dead letters", number(q.messages_dlx)]] : [],
      ["Consumers", number(q.consumers)], ["In", rate(q.message_stats?.publish_details)],
      ["Out", rate(q.message_stats?.deliver_get_details)], ["Acknowledged", rate(q.message_stats?.ack_details)],
      ["Ready size", size(q.message_bytes_ready)], ["Memory", size(q.memory)], ["Node", nodeName(q.node) ?? "–"]]),
    settings(q), replicas(q), effectivePolicy(q),
    q.type === "stream" && note(h("a", {href: href("topic", {name})}, "Read it as a topic"))),
    queueCharts(page, q),
    consumers.length > 0 && card("Consumers", table([
      {head: "Tag", kind: "wide", cell: c => code(c.consumer_tag)},
      {head: "Channel", kind: "label minor", cell: c => code(c.channel_details?.name)},
      {head: "Prefetch", kind: "number minor", cell: c => number(c.prefetch_count)},
      {head: "Unacked", kind: "number", cell: c => number(c.messages_unacknowledged)},
      {head: "Idle", kind: "number", cell: c => seconds(c.idle_seconds)},
    ], consumers.slice(0, PAGE_SIZE)),
    consumers.length > PAGE_SIZE && note(`And ${counted(consumers.length - PAGE_SIZE, "other")}.`)),
  ];
}

export function queue(page) {
  const {vhost = "/", name = ""} = page.params, lack = page.lacks("manage", "This page");
  const purge = async () => {
    await send("DELETE", path`queues/${vhost}/${name}/contents`);
    page.refresh();
  };
  return [
    back("queues", "Queues"),
    title(code(name), !lack && h("div.steps", danger("Purge", `Remove all ready messages of ${name}?`, purge),
      deleter(page, "queue", `Delete the queue ${name} with its messages?`))),
    lack ?? [page.live(() => loadQueue(page, vhost, name)),
      bindings(page, "Bindings", () => path`queues/${vhost}/${name}/bindings`, "from"),
      getter(page, vhost, name), publisher(page, vhost, DEFAULT_EXCHANGE, name),
      binder(page, field("From exchange", "source", {required: true}),
        {vhost, destination: name, destination_type: "queue"}),
      page.session.may.set_policies && mover(page, vhost, name)],
  ];
}

// ---- one exchange ----

async function loadExchange(vhost, name) {
  const x = await get(path`exchanges/${vhost}/${name}`), stats = x.message_stats;
  return card(null, facts([["Published", number(stats?.publish_in ?? 0)], ["In", rate(stats?.publish_in_details)],
    ["Out", rate(stats?.publish_out_details)]]), settings(x));
}

export function exchange(page) {
  const {vhost = "/", name = ""} = page.params, lack = page.lacks("manage", "This page");
  const target = [choice("To", "destination_type", ["queue", "exchange"]),
    field("Destination", "destination", {required: true})];
  return [
    back("exchanges", "Exchanges"),
    title(code(name), !lack && !name.startsWith("amq.") &&
      deleter(page, "exchange", `Delete the exchange ${name} with its bindings?`)),
    lack ?? [page.live(() => loadExchange(vhost, name)),
      name === DEFAULT_EXCHANGE ? note("Every queue is bound with its name as the routing key.") : [
        bindings(page, "Outgoing bindings", () => path`exchanges/${vhost}/${name}/bindings/source`, "to"),
        bindings(page, "Incoming bindings", () => path`exchanges/${vhost}/${name}/bindings/destination`, "from"),
        binder(page, target, {vhost, source: name})],
      publisher(page, vhost, name)],
  ];
}
