// A topic's partitions with their leaders, and the groups that read it.
import {get, path, query, verbIfAllowed} from "./api.js";
import {badge, card, code, h, link, note, pageOf, pager, paging, table} from "./dom.js";
import {number} from "./text.js";
import {topicHeader} from "./topic_edit.js";

// Without `insync`, it is not known which replicas are in sync.
export const replicaBadges = (replicas, insync) => h("span.badges", replicas.map(name =>
  !insync ? badge(name) : insync.includes(name) ? badge(name, "good") : badge(`${name}: out of sync`, "warn")));

async function loadPartitions(page, name) {
  const list = await get(path`console/topics/${name}/partitions` + query(paging({page: page.params.page})));
  return card(null, table([
    {head: "Partition", cell: p => link("topic", {name, partition: p.partition}, p.partition)},
    {head: "Leader", kind: "label", cell: p => [code(p.leader ?? "–"), h("div.more", p.error)]},
    {head: "Replicas", cell: p => replicaBadges(p.replicas, p.insync)},
    {head: "Start", kind: "number minor", cell: p => number(p.start)},
    {head: "End", kind: "number", cell: p => number(p.end)},
  ], list.items), pager(page, list, "partition"));
}

async function loadGroups(page, name) {
  const rows = await verbIfAllowed("groups");
  if (!rows) return card("Groups", h("p.empty", "You may not list groups."));
  const list = pageOf(rows.filter(g => g.topics?.includes(name)), page.params.groups);
  return card("Groups", table([
    {head: "Name", kind: "wide", cell: g => link("group", {name: g.name}, g.name)},
    {head: "State", kind: "minor", cell: g => badge(g.state)},
    {head: "Members", kind: "number minor", cell: g => number(g.members)},
    {head: "Lag on all topics", kind: "number", cell: g => number(g.error ? null : g.lag)},
  ], list.items, "No groups found."), pager(page, list, "group", "groups"),
  rows.filter(g => !g.topics).map(g => note(g.error)));
}

export function topicPartitions(page) {
  const {name = ""} = page.params;
  return [topicHeader(page), page.live(() => loadPartitions(page, name), 5000),
    page.live(() => loadGroups(page, name), 10000)];
}
