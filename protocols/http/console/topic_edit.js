// The controls that create, configure and delete topics and produce messages.
import {get, path, send} from "./api.js";
import {bytesField, readBytes} from "./bytes_field.js";
import {actionColumn, back, badge, card, choice, code, danger, editor, field, h, href, note, table, tabs, textArea,
  title} from "./dom.js";
import {base64Of} from "./text.js";

const RETENTION_WARNING = "A shorter retention or another cleanup policy can delete messages.";

const routeOf = page => path`console/topics/${page.params.name ?? ""}`;
const affectsRetention = name => /retention|cleanup/.test(name);

const parseLines = (text, label) => text.split(/\r?\n/).filter(line => line.trim()).map(line => {
  const at = line.indexOf("=");
  if (at < 1) throw new Error(`${label} must have one name=value per line.`);
  return [line.slice(0, at).trim(), line.slice(at + 1)];
});

export const newTopic = page => editor("New topic", "New topic", () => [
  field("Name", "name", {required: true}),
  field("Partitions", "partitions", {type: "number", min: 1, placeholder: "default"}),
  textArea("Settings", "configs", "", {placeholder: "retention.ms=86400000\ncleanup.policy=compact"}),
], async ({name, partitions, configs}) => {
  await send("PUT", path`console/topics/${name}`,
    {partitions: partitions || null, configs: Object.fromEntries(parseLines(configs, "Settings"))});
  page.go(href("topic", {name}));
}, "Create");

const producer = page => editor("Produce", "Produce a message", () => [
  field("Key", "key", {placeholder: "null"}),
  field("Partition", "partition", {type: "number", min: 0, placeholder: "by key"}),
  bytesField("Value"), choice("Send an empty value as", "empty", ["empty", ["null", "null (tombstone)"]]),
  textArea("Headers", "headers", "", {rows: 2, placeholder: "trace=abc"}),
], async values => {
  const position = await send("POST", routeOf(page) + "/messages", {
    key: values.key ? base64Of(values.key) : null, partition: values.partition || null,
    value: values.value === "" && values.empty === "null" ? null : readBytes(values),
    headers: parseLines(values.headers, "Headers")
      .map(([name, value]) => ({name: base64Of(name), value: base64Of(value)})),
  });
  page.go(href("topic", {name: page.params.name, ...position}));
}, "Send");

export function topicHeader(page, ...buttons) {
  const {name} = page.params;
  const remove = () => send("DELETE", routeOf(page)).then(() => page.go(href("topics")));
  return [back("topics", "Topics"),
    title(code(name), h("div.actions", buttons, page.session.may.write &&
      [producer(page), danger("Delete", `Delete the topic ${name} with all its messages?`, remove)])),
    tabs(page, {topic: "Messages", "topic-partitions": "Partitions", "topic-search": "Search",
      "topic-settings": "Settings"}, {name})];
}

function settingActions(page, {name, value, overridden}) {
  const set = text => page.change("POST", routeOf(page) + "/configs", {configs: {[name]: text}});
  const warning = affectsRetention(name) && RETENTION_WARNING;
  return [overridden && danger("Reset", [`Reset ${name} to its default? `, warning], () => set(null)),
    editor("Edit", "Edit a setting", () => [field(name, "value", {value}), warning && note(warning)],
      values => set(values.value))];
}

async function loadSettings(page) {
  const rows = await get(routeOf(page) + "/configs");
  rows.sort((a, b) => b.overridden - a.overridden || a.name.localeCompare(b.name));
  return card(null, table([
    {head: "Setting", kind: "wide", cell: row => code(row.name)},
    {head: "Value", kind: "label", cell: row => code(row.value)},
    {head: "Source", kind: "minor", cell: row => row.overridden ? badge("topic", "kafka") : badge("default")},
    actionColumn(row => !row.read_only && settingActions(page, row)),
  ], rows, "No settings."));
}

const partitionAdder = page => editor("Add partitions", "Add partitions", () => [
  field("New total", "partitions", {type: "number", min: 2, required: true}),
  note("Partitions cannot be removed, and producers will map keys to other partitions."),
], async values => {
  await send("POST", routeOf(page) + "/partitions", values);
  page.go(href("topic", {name: page.params.name}));
}, "Add");

export const topicSettings = page =>
  [topicHeader(page, page.session.may.write && partitionAdder(page)), page.live(() => loadSettings(page), 0)];
