// Export and import of RabbitMQ definitions.
import {path, send} from "./api.js";
import {askFirst, card, field, form, h, jsonObject, note, subtitle, title} from "./dom.js";
import {number, size} from "./text.js";

const FILE_MAX = 32 << 20;

const routeOf = vhost => vhost ? path`definitions/${vhost}` : "definitions";
const vhostField = () => field("Virtual host", "vhost", {placeholder: "all"});

async function download({vhost}) {
  const file = new Blob([await send("GET", routeOf(vhost), undefined, {raw: true})], {type: "application/json"});
  const url = URL.createObjectURL(file);
  h("a", {href: url, download: "definitions.json"}).click();
  setTimeout(() => URL.revokeObjectURL(url), 60000);
  return `Exported ${size(file.size)}.`;
}

async function upload({file, vhost}) {
  if (file.size > FILE_MAX) throw new Error(`The file is larger than ${size(FILE_MAX)}.`);
  const text = await file.text(), result = h("span");
  const counts = Object.entries(jsonObject(text, "The file")).filter(([, list]) => Array.isArray(list) && list.length)
    .map(([name, list]) => `${name}: ${number(list.length)}`);
  if (counts.length === 0) throw new Error("The file contains no definitions.");
  askFirst("Import", `Import ${file.name} (${counts.join(", ")})${vhost && " into " + vhost}? ` +
    "Users, permissions and policies with the same names are overwritten.", async () => {
    await send("POST", routeOf(vhost), text, {raw: true});
    result.append("Imported.");
  });
  return result;
}

export const definitions = page => [
  title("Definitions", subtitle("Users, virtual hosts, policies, queues, exchanges and bindings, without messages.")),
  page.lacks("administer", "This page") ?? [
    card("Export", note("An export of all virtual hosts contains password hashes."),
      form(vhostField(), "Download", download)),
    card("Import", note("Accepts exports of GoMsg and RabbitMQ. Objects that the file does not list are kept."),
      form([field("File", "file", {type: "file", accept: ".json", required: true}), vhostField()], "Upload", upload)),
  ],
];
