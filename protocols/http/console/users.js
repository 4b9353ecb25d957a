// Users and their permissions in virtual hosts. By the management API.
import {exists, get, path, query, send} from "./api.js";
import {PAGE_SIZE, back, badge, card, choice, code, danger, drawer, field, form, h, href, link, nameFilter, note,
  pager, subtitle, table, title} from "./dom.js";

const TAGS = [["", "none"], "management", "policymaker", "monitoring", "administrator"];
const PATTERNS = {configure: "Configure", write: "Write", read: "Read"};

const tags = u => h("span.badges", u.tags.length > 0 ? u.tags.map(tag => badge(tag)) : h("span.more", "no tags"));

async function loadUsers(page) {
  const {name, page: at = 1} = page.params;
  const list = await get("users" + query({name, page: at, page_size: PAGE_SIZE, columns: "name,tags"}));
  return card(null, table([
    {head: "Name", kind: "wide", cell: u => link("user", {name: u.name}, u.name)},
    {head: "Tags", cell: tags},
  ], list.items, "No matching users."), pager(page, list, "user"));
}

// PUT would give a user that exists another password.
async function add(page, {name, password, tag}) {
  if (await exists(path`users/${name}?columns=name`)) throw new Error("A user with this name already exists.");
  await send("PUT", path`users/${name}`, {password, tags: tag});
  page.go(href("user", {name}));
}

export const users = page => [
  title("Users", subtitle("Shared by Redis, Kafka, AMQP and this console.")),
  page.lacks("administer", "This page") ?? [nameFilter(page), page.live(() => loadUsers(page), 0),
    drawer("New user",
      note("A new user has no permissions. Grant virtual hosts on the user's page; use ",
        h("a", {href: href("acls")}, "ACLs"), " for keys and topics."),
      form([field("Name", "name", {required: true}),
        field("Password", "password", {type: "password", autocomplete: "new-password", required: true}),
        choice("Tag", "tag", TAGS)], "Add", values => add(page, values)))],
];

async function loadUser(page, name) {
  const u = await get(path`users/${name}?columns=tags`), permissions = await get(path`users/${name}/permissions`);
  const clear = p => danger("Clear", `Revoke the access of ${name} to virtual host ${p.vhost}?`, async () => {
    await send("DELETE", path`permissions/${p.vhost}/${name}`);
    page.refresh();
  });
  return [tags(u), card("Virtual hosts", table([
    {head: "Name", kind: "label", cell: p => code(p.vhost)},
    ...Object.entries(PATTERNS).map(([right, head]) => ({head, cell: p => code(p[right])})),
    {head: h("span.unseen", "Action"), kind: "number", cell: clear},
  ], permissions, "No access to any virtual host."),
  note(h("a", {href: href("acls", {user: name})}, "All rules of this user, including keys and topics")))];
}

export function user(page) {
  const {name = ""} = page.params, lack = page.lacks("administer", "This page");
  const remove = async () => {
    await send("DELETE", path`users/${name}`);
    page.go(href("users"));
  };
  const permit = async ({vhost, ...patterns}) => {
    await send("PUT", path`permissions/${vhost}/${name}`, patterns);
    page.refresh();
    return "Saved.";
  };
  return [
    back("users", "Users"),
    title(code(name), !lack && danger("Delete", `Delete the user ${name} and close its connections?`, remove)),
    lack ?? [page.live(() => loadUser(page, name), 0),
      drawer("Grant access to a virtual host", form([field("Virtual host", "vhost", {value: "/", required: true}),
        Object.entries(PATTERNS).map(([right, label]) => field(label, right, {value: ".*"}))], "Set", permit))],
  ];
}
