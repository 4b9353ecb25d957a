// The parts that pages are made of. Every string becomes a text node, with hidden characters shown.
import {counted, fromBase64, hexDump, indented, nameOf, number, size, textOf, visible} from "./text.js";

export const PAGE_SIZE = 50;
export const paging = ({name, page = 1}) => ({name, page, page_size: PAGE_SIZE});

const nodesOf = children => [children].flat(Infinity).filter(c => c != null && c !== false)
  .map(c => c instanceof Node ? c : document.createTextNode(visible(String(c))));

function filled(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element[name] = value;
    else if (value != null && value !== false) element.setAttribute(name, value === true ? "" : value);
  }
  for (const child of nodesOf(children)) element.append(child);
  return element;
}

// h("a.name", {href}, "text"); the attributes may be left out.
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split(".");
  const attributes = rest[0]?.constructor === Object ? rest.shift() : {};
  return filled(document.createElement(tag), {class: classes.join(" ") || null, ...attributes}, rest);
}

export const svg = (tag, attributes, ...children) =>
  filled(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

// Changes only what differs, so that a refresh keeps the focus and what is selected.
export function update(parent, children) {
  const fresh = nodesOf(children);
  while (parent.childNodes.length > fresh.length) parent.lastChild.remove();
  fresh.forEach((node, i) => {
    const old = parent.childNodes[i];
    if (!old) parent.append(node);
    else if (old.nodeName !== node.nodeName) old.replaceWith(node);
    else if (node instanceof Element) updateElement(old, node);
    else if (old.data !== node.data) old.data = node.data;
  });
}

function updateElement(old, node) {
  if (old instanceof HTMLDetailsElement) node.open = old.open;
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const {name, value} of node.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  old.onclick = node.onclick;
  update(old, [...node.childNodes]);
}

// ---- places ----

export function href(page, params = {}) {
  const search = String(new URLSearchParams(Object.entries(params).filter(([, v]) => v != null && v !== "")));
  return `#/${page}${search && "?" + search}`;
}

export const link = (page, params, text) => h("a.name", {href: href(page, params)}, text);

// ---- blocks ----

export const title = (text, ...more) => h("div.title", h("h1", {tabindex: -1}, text), more);
export const subtitle = (...text) => h("p.subtitle", text);
export const back = (page, text, params) => h("a.back", {href: href(page, params)}, "← ", text);
export const tabs = (page, labels, params) => h("div.tabs", Object.entries(labels).map(([name, text]) =>
  h("a", {href: href(name, params), "aria-current": name === page.name && "page"}, text)));
export const card = (heading, ...body) => h("section.card", heading && h("h2", heading), body);
export const note = (...text) => h("p.note", text);
export const badge = (text, tone = "plain") => h(`span.badge.${tone}`, text);
export const code = text => h("span.name", text);
export const problem = error =>
  h("p.problem", {role: "alert"}, error.status === 404 ? "Not found. It may have been deleted." : error.message);

export const facts = pairs => h("dl.facts",
  pairs.filter(Boolean).map(([name, value]) => h("div", h("dt", name), h("dd", value))));

// A column: {head, cell(row), kind: "number" | "wide" | "minor" …, sort}. Narrow screens leave out
// minor ones. `page` is needed for columns that sort.
export function table(columns, rows, empty, page) {
  if (rows.length === 0) return h("p.empty", empty);
  const shown = columns.filter(Boolean);
  return h("div.scroll", h("table",
    h("thead", h("tr", shown.map(column => head(column, page)))),
    h("tbody", rows.map(row => h("tr", shown.map(c => h("td", {class: c.kind}, c.cell(row))))))));
}

function head({head: text, kind, sort}, page) {
  if (!sort) return h("th", {scope: "col", class: kind}, text);
  const chosen = (page.params.sort ?? "name") === sort;
  const order = sort === "name" ? "ascending" : "descending";
  return h("th", {scope: "col", class: kind, "aria-sort": chosen && order},
    h("a", {id: "sort-" + sort, href: page.with({sort, page: null})}, text));
}

export const step = (id, text, target) =>
  h("a.button", {id, href: target || null, "aria-disabled": !target && "true"}, text);

// Of a page of the management API, or of pageOf.
export function pager(page, list, noun, parameter = "page") {
  const to = n => n >= 1 && n <= list.page_count && page.with({[parameter]: n});
  if (list.filtered_count === 0) return null;
  return h("div.pager", h("span", counted(list.filtered_count, noun)),
    list.page_count > 1 && h("div.steps", h("span", `${number(list.page)} of ${number(list.page_count)}`),
      step(parameter + "-previous", "Previous", to(list.page - 1)),
      step(parameter + "-next", "Next", to(list.page + 1))));
}

export function pageOf(rows, wanted, length = PAGE_SIZE) {
  const count = Math.ceil(rows.length / length);
  const page = Math.max(1, Math.min(Number(wanted) || 1, count));
  const items = rows.slice((page - 1) * length, page * length);
  return {items, page, page_count: count, filtered_count: rows.length};
}

export const pairs = object => Object.entries(object ?? {}).map(([name, value]) =>
  h("span.pair", h("span", name), typeof value === "string" ? value : JSON.stringify(value)));

// ---- bytes, as {base64, size} ----

const rest = (value, bytes) => value.size > bytes.length && h("span.more", ` … ${size(value.size)} in total`);

export function inline(value) {
  if (value === null) return h("span.more", "null");
  const bytes = fromBase64(value.base64);
  const text = textOf(bytes, value.size > bytes.length) ?? nameOf(bytes);
  return h("span.value", value.size === 0 ? h("span.more", "empty") : text, rest(value, bytes));
}

export function block(value, first = 0) {
  if (value === null || value.size === 0) return h("pre", inline(value));
  const bytes = fromBase64(value.base64);
  const text = textOf(bytes, first > 0 || value.size > bytes.length);
  return text === null ? h("pre.hex", {tabindex: 0}, hexDump(bytes, first))
    : h("pre", {tabindex: 0}, indented(text));
}

// A line that opens to show the whole of a message.
export function message(lead, value, details, open) {
  const shown = value === null ? 0 : fromBase64(value.base64).length;
  const glimpse = value && {base64: value.base64.slice(0, 240), size: Math.min(value.size, 181)};
  return h("details.message", {open},
    h("summary", lead, h("span.glimpse", inline(glimpse).firstChild), h("span.more", size(value?.size))),
    h("div.pairs", details), block(value),
    value?.size > shown && note(`Showing the first ${size(shown)}.`));
}

// ---- forms ----

export const field = (label, name, attributes) => h("label.field", h("span", label),
  h("input", {name, autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes}));

export const choice = (label, name, options, chosen) => h("label.field", h("span", label),
  h("select", {name}, options.map(option => {
    const [value, text] = Array.isArray(option) ? option : [option, option];
    return h("option", {value, selected: String(value) === chosen}, text);
  })));

export const button = (text, onclick, kind = "plain") => h(`button.${kind}`, {type: "button", onclick}, text);

// `act` gets the values, and returns what to say beneath the form.
export function form(fields, label, act) {
  const said = h("div.said", {role: "status"});
  let busy = false;
  const onsubmit = async event => {
    event.preventDefault();
    if (busy) return;
    busy = true;
    try {
      said.replaceChildren(...nodesOf(await act(Object.fromEntries(new FormData(event.target)))));
    } catch (error) {
      said.replaceChildren(problem(error));
    }
    busy = false;
  };
  return h("form", {onsubmit}, h("div.fields", fields, h("button.primary", label)), said);
}

// Its values become the page's parameters. "/" leads to the first field.
export function filter(page, fields, label = "Filter", paramsOf = values => values) {
  const element = form(fields, label, values => page.go(page.with({page: null, ...paramsOf(values)})));
  element.querySelector("input").id = "filter";
  element.classList.add("filter");
  element.querySelector("button").className = "plain";
  return element;
}

export const nameFilter = page =>
  filter(page, field("Name contains", "name", {type: "search", value: page.params.name}));

export const drawer = (heading, ...body) => h("details.card", h("summary", h("h2", heading)), body);

// A modal form. It closes when `act` succeeds, and otherwise shows the error.
function openDialog(name, lead, fields, label, act) {
  const dialog = h("dialog", {"aria-label": name, onclose: () => dialog.remove()}, lead,
    form(fields, label, values => act(values).then(() => dialog.close())));
  const submit = dialog.querySelector(".primary");
  submit.parentNode.append(h("div.actions", button("Cancel", () => dialog.close()), submit));
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

export function askFirst(label, question, act) {
  openDialog(label, h("p", question), [], label, act).querySelector(".primary").className = "destroy";
}

// A button for an irreversible action.
export const danger = (text, question, act) => button(text, () => askFirst(text, question, act), "danger");

// A button that opens a form with the result of `fields()`. Refreshing the page does not affect the form.
export const editor = (text, heading, fields, act, label = "Save") =>
  button(text, () => openDialog(text, h("h2", heading), fields(), label, act).classList.add("editor"));

export const actionColumn = cell =>
  ({head: h("span.unseen", "Actions"), kind: "number", cell: row => h("div.actions", cell(row))});

export function textArea(label, name, value = "", attributes = {}) {
  const area = h("textarea", {name, rows: 4, spellcheck: "false", ...attributes});
  area.value = value;
  return h("label.field.whole", h("span", label), area);
}

export function jsonObject(text, label) {
  try {
    const value = JSON.parse(text || "{}");
    if (value?.constructor === Object) return value;
  } catch {
    // told below
  }
  throw new Error(`${label} must be a JSON object, such as {"name": "value"}`);
}

const hasRoundedInteger = value => typeof value === "object" ? Object.values(value ?? {}).some(hasRoundedInteger)
  : typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER && Math.abs(value) <= 2 ** 64;

// An object to send to the server.
export function jsonField(text, label) {
  const value = jsonObject(text, label);
  if (hasRoundedInteger(value)) {
    throw new Error(`${label}: the browser would round an integer of 2^53 or more. Use gomsgctl or the HTTP API.`);
  }
  return value;
}
