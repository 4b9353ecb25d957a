// Topics, and the messages of one or all partitions.
import {get, path, query} from "./api.js";
import {PAGE_SIZE, badge, button, card, facts, field, filter, h, inline, link, message, nameFilter, note, pager,
  step, subtitle, table, title} from "./dom.js";
import {moment, number, size} from "./text.js";
import {newTopic, topicHeader} from "./topic_edit.js";

const MESSAGES_A_PAGE = 25;

async function loadTopics(page) {
  const {name, page: at = 1} = page.params;
  const list = await get("console/topics" + query({name, page: at, page_size: PAGE_SIZE}));
  return card(null, table([
    {head: "Name", kind: "wide", cell: t => link("topic", {name: t.name}, t.name)},
    {head: "Partitions", kind: "number minor", cell: t => number(t.partitions)},
    {head: "Records", kind: "number", cell: t => number(t.records)},
    {head: "Size", kind: "number", cell: t => size(t.bytes)},
    ...list.items.some(t => t.remote_bytes || t.upload_lag_bytes) ? [
      {head: "Remote size", kind: "number", cell: t => size(t.remote_bytes)},
      {head: "Upload lag", kind: "number minor", cell: t => size(t.upload_lag_bytes)},
    ] : [],
  ], list.items, name ? "No matching topics." : "No topics yet."),
  pager(page, list, "topic"));
}

export const topics = page => [
  title("Topics", page.session.may.write && newTopic(page), subtitle("Kafka topics and stream queues.")),
  nameFilter(page), page.live(() => loadTopics(page), 5000),
];

export function record(m) {
  const lead = [m.partition !== undefined && badge(`partition ${m.partition}`), h("strong", number(m.offset)),
    h("span.more.minor", moment(m.time_ms)), m.key && h("span.record-key", inline(m.key).firstChild)];
  const details = [h("span.pair", h("span", "time"), moment(m.time_ms)),
    h("span.pair", h("span", "key"), inline(m.key)),
    m.headers.map(([name, value]) => h("span.pair", h("span", inline(name)), inline(value)))];
  return message(lead, m.value, details);
}

async function loadMessages(page) {
  const {name = "", partition, offset} = page.params;
  const read = await get(path`console/topics/${name}/messages` + query({partition, offset}));
  const older = Math.max(read.start, read.first - MESSAGES_A_PAGE);
  return [
    card(null, facts([["Partitions", number(read.partitions)],
      ["First offset", number(read.start)], ["End offset", number(read.end)]])),
    card(`Messages of partition ${partition || 0}`,
      h("div", read.messages.length > 0 ? read.messages.map(record) : h("p.empty", "No messages.")),
      h("div.pager", h("span", "Browsing commits no offsets."), h("div.steps",
        step("oldest", "Oldest", read.first > read.start && page.with({offset: read.start})),
        step("older", "Older", read.first > read.start && page.with({offset: older})),
        step("newer", "Newer", read.next < read.end && page.with({offset: read.next})),
        step("newest", "Newest", offset && page.with({partition: partition || 0, offset: null}))))),
  ];
}

async function loadAllPartitions(page) {
  const {name = "", from, cursor} = page.params;
  const read = await get(path`console/topics/${name}/records` + query({from_ms: from, cursor}));
  return card("Messages of all partitions",
    read.missing.length > 0 && note(`These partitions could not be read: ${read.missing.join(", ")}.`),
    h("div", read.messages.length > 0 ? read.messages.map(record) : h("p.empty", "No messages.")),
    h("div.pager", h("span", "Browsing commits no offsets."), h("div.steps",
      step("oldest", "Oldest", page.with({from: 0, cursor: null})),
      step("newer", "Newer", read.next && page.with({cursor: read.next})),
      step("newest", "Newest", from && page.with({from: null, cursor: null})))));
}

// The URL has the time in milliseconds, so that a link means the same in every time zone.
function positionOf({partition, offset, time}) {
  if (time && (partition || offset)) throw new Error("Enter either a time, or a partition and an offset.");
  return {partition, offset, cursor: null, from: time && Math.max(0, new Date(time).getTime())};
}

export function topic(page) {
  const {partition, offset, from} = page.params;
  return [
    topicHeader(page, button("Refresh", () => page.refresh())),
    filter(page, [field("Partition", "partition", {type: "number", min: 0, value: partition, placeholder: "all"}),
      field("From offset", "offset", {type: "number", min: 0, value: offset, placeholder: "newest"}),
      field("Or all partitions from", "time",
        {type: "datetime-local", step: 1, value: from > 0 && moment(Number(from))}),
    ], "Show", positionOf),
    page.live(() => partition || offset ? loadMessages(page) : loadAllPartitions(page), 0),
  ];
}
