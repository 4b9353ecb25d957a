// The controls that create, change and delete keys. src/server/api/console_key_edit.c lists the actions.
import {send} from "./api.js";
import {bytesField, readBytes} from "./bytes_field.js";
import {actionColumn, choice, code, danger, editor, field, h, href, note, textArea} from "./dom.js";
import {base64Of, fromBase64, indented, nameOf, textOf} from "./text.js";

const scoreField = value => field("Score", "field", {required: true, value});
const jsonArea = text => textArea("JSON", "value", text, {rows: 14, required: true});
const ttlField = value => field("TTL in seconds", "ttl", {type: "number", min: 1, placeholder: "none", value});

// The form fields of one element, and the label of the button that adds one.
const TYPES = {
  string: {fields: () => bytesField("Value")},
  hash: {add: "Add field", fields: () => [field("Field", "field"), bytesField("Value")]},
  list: {add: "Append item", fields: () => bytesField("Value")},
  set: {add: "Add member", fields: () => bytesField("Member")},
  zset: {add: "Add member", fields: () => [scoreField(), bytesField("Member")]},
  stream: {add: "Add entry", fields: () => [field("Field", "field"), bytesField("Value")]},
  json: {fields: () => jsonArea()},
  bloom: {add: "Add item", fields: () => bytesField("Item")},
};

const typeOf = k => ({"ReJSON-RL": "json", "MBbloom--": "bloom"})[k.type] ?? k.type;
const isComplete = value => atob(value.base64).length === value.size;
const elementOf = values => ({field: base64Of(values.field ?? ""), value: readBytes(values)});
const excerpt = value => nameOf(fromBase64(value.base64).subarray(0, 80)) + (value.size > 80 ? "…" : "");

const post = ({name = "", db}, action, members) =>
  send("POST", "console/key", {name: base64Of(name), db, action, ...members});

async function change(page, action, members) {
  await post(page.params, action, members);
  page.refresh();
}

function leaveDeleted(page) {
  const {name = "", db} = page.params;
  page.go(href("keys", {prefix: name.slice(0, name.lastIndexOf(":") + 1), db}));
}

export function newKey(page) {
  const {prefix, db} = page.params;
  const fields = () => {
    const type = choice("Type", "type", Object.keys(TYPES)), element = h("div.contents", TYPES.string.fields());
    type.onchange = event => element.replaceChildren(h("div.contents", TYPES[event.target.value].fields()));
    return [field("Name", "name", {required: true, value: prefix}), type, ttlField(), element];
  };
  return editor("New key", Number(db) ? `New key in database ${db}` : "New key", fields,
    async ({name, type, ttl, ...values}) => {
      await post({name, db}, type + ".create", {...elementOf(values), ttl_ms: ttl ? ttl * 1000 : null});
      page.go(href("key", {name, db}));
    }, "Create");
}

export const keyActions = (page, k) => h("div.actions",
  editor("Set TTL", "Set TTL", () => [ttlField(k.ttl_ms && Math.ceil(k.ttl_ms / 1000)),
    note("The key is deleted after this time. Leave the field empty to keep the key.")],
  ({ttl}) => ttl ? change(page, "expire", {ttl_ms: ttl * 1000}) : change(page, "persist")),
  danger("Delete key", `Delete the key ${excerpt(k.name)}?`,
    () => post(page.params, "delete").then(() => leaveDeleted(page))));

function wholeValueEditor(page, k) {
  const type = typeOf(k), {value} = k.items[0];
  if (k.cut || page.params.from || !isComplete(value)) return note("The value is too large to edit here.");
  const text = type === "json" ? textOf(fromBase64(value.base64)) : null;
  return editor("Edit", ["Edit ", code(excerpt(k.name))],
    () => text === null ? bytesField("Value", value.base64) : jsonArea(indented(text)),
    values => change(page, type + ".edit", {value: readBytes(values), previous: value.base64}));
}

const pathEditor = page => editor("Set path", "Add or replace the value at a path",
  () => [field("JSONPath", "path", {required: true, placeholder: "$.address.city"}), jsonArea()],
  values => change(page, "json.add", {field: readBytes({value: values.path}), value: readBytes(values)}));

export function valueActions(page, k) {
  const type = typeOf(k), {add, fields} = TYPES[type];
  return h("div.actions",
    add ? editor(add, add, fields, values => change(page, type + ".add", elementOf(values)), "Add")
      : [wholeValueEditor(page, k), type === "json" && pathEditor(page)]);
}

// Returns an element's description and the request members that identify it; false if those are truncated.
function identify(type, {id, place, field: name, value}) {
  if (type === "stream") return [`entry ${id}`, {field: btoa(id)}];
  if (type === "hash") return isComplete(name) && [`field ${excerpt(name)}`, {field: name.base64}];
  if (type === "list") return isComplete(value) && [`item ${place}`, {field: btoa(place), previous: value.base64}];
  return isComplete(value) && [`member ${excerpt(value)}`, {value: value.base64}];
}

function elementEditor(page, type, {score, value}, [what, members]) {
  if (type === "set" || type === "stream") return null;
  if (type === "zset") {
    return editor("Edit", `Edit ${what}`, () => scoreField(score),
      values => change(page, "zset.edit", {...members, field: base64Of(values.field)}));
  }
  if (!isComplete(value)) return h("span.more", "too large");
  return editor("Edit", `Edit ${what}`, () => [bytesField("Value", value.base64),
    type === "hash" && note("The field keeps its own TTL only if you may run HSETEX.")],
  values => change(page, type + ".edit", {...members, value: readBytes(values), previous: value.base64}));
}

export const elementActions = (page, k) => actionColumn(item => {
  const identity = identify(k.type, item), deletesKey = k.length === 1 && k.type !== "stream";
  if (!identity) return h("span.more", "too large");
  const [what, members] = identity;
  return [elementEditor(page, k.type, item, identity),
    danger("Remove", `Remove ${what}?` + (deletesKey ? " This deletes the key." : ""), async () => {
      await post(page.params, k.type + ".remove", members);
      if (deletesKey) leaveDeleted(page);
      else page.refresh();
    })];
});
