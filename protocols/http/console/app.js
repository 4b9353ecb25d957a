// The frame: who is logged in, which page the address names, and refreshing it.
import {acls} from "./acls.js";
import {forget, get, remember, send} from "./api.js";
import {clients} from "./clients.js";
import {channels, connection, connections} from "./connections.js";
import {definitions} from "./definitions.js";
import {button, card, field, form, h, href, note, problem, subtitle, title, update} from "./dom.js";
import {group, groups} from "./groups.js";
import {index, indexes} from "./indexes.js";
import {key, keys} from "./keys.js";
import {nodes} from "./nodes.js";
import {forgetSamples, overview} from "./overview.js";
import {policies} from "./policies.js";
import {exchange, exchanges, queue, queues} from "./queues.js";
import {shovels} from "./shovels.js";
import {topicSettings} from "./topic_edit.js";
import {topicPartitions} from "./topic_partitions.js";
import {topicSearch} from "./topic_search.js";
import {topic, topics} from "./topics.js";
import {user, users} from "./users.js";
import {vhosts} from "./vhosts.js";

const SECTIONS = [
  ["Overview", {overview}], ["Nodes", {nodes}], ["Keys", {keys, key}], ["Indexes", {indexes, index}],
  ["Topics", {topics, topic, "topic-partitions": topicPartitions, "topic-search": topicSearch,
    "topic-settings": topicSettings}],
  ["Groups", {groups, group}], ["Queues", {queues, queue, shovels}], ["Exchanges", {exchanges, exchange}],
  ["Connections", {clients, connections, connection, channels}], ["Policies", {policies}], ["Vhosts", {vhosts}],
  ["Definitions", {definitions}], ["Users", {users, user}], ["ACLs", {acls}],
];
const THEMES = ["auto", "light", "dark"];
const main = document.querySelector("main");

let session = null; // null: the node wants a login
let shown = null;

// What a page function is given. It lasts until the address changes.
class Page {
  constructor(name, params) {
    Object.assign(this, {name, params, session, left: false, regions: []});
  }

  with(changes) {
    return href(this.name, {...this.params, ...changes});
  }

  go(target) {
    if (new URL(target, location).hash === location.hash) show();
    else location.hash = target;
  }

  // A region that shows what `load` returns, and again every so many ms unless that is 0. Slow
  // answers are asked for less often, and a hidden tab asks for nothing.
  live(load, every = 3000) {
    const said = h("div"), body = h("div.stack", h("p.empty", "Loading…"));
    let timer, turn = 0, loaded = false;
    const run = async () => {
      const began = performance.now(), mine = ++turn;
      clearTimeout(timer);
      if (this.left) return;
      if (loaded && document.hidden) return void (timer = setTimeout(run, 500));
      const {content, error} = await load().then(c => ({content: c}), e => ({error: e}));
      if (this.left || mine !== turn) return;
      if (error?.needsLogin) return void start();
      const passes = error?.status === 0 || error?.status >= 500;
      update(said, error && (error.refused && !session.user ? loginHint(error.message) : problem(error)));
      if (!passes || !loaded) update(body, content);
      body.classList.toggle("stale", passes);
      if (!loaded) this.restoreFocus();
      loaded = true;
      if (every && (!error || passes)) timer = setTimeout(run, Math.max(every, (performance.now() - began) * 5));
    };
    this.regions.push(run);
    run();
    return h("div", said, body);
  }

  refresh() {
    this.regions.forEach(run => run());
  }

  // Sends a change and shows its result.
  async change(method, route, body) {
    await send(method, route, body);
    this.refresh();
  }

  // Paging and filtering make the page again; the keyboard stays where it was.
  restoreFocus() {
    if (document.activeElement === main.querySelector("h1")) document.getElementById(this.focused)?.focus();
  }

  // Null when the user has this right; else what to show in the place of what needs it.
  lacks(right, what) {
    if (session.may[right]) return null;
    const tag = {manage: "management", administer: "administrator", monitor: "monitoring"}[right];
    return session.user ? card(null, h("p.empty", `${what} requires the ${tag} tag.`))
      : loginHint(`${what} requires a login.`);
  }
}

const loginHint = text => card(null, h("div.empty", h("p", text), button("Log in", showLogin, "primary")));

function themeButton() {
  const theme = localStorage.getItem("gomsg.theme") ?? "auto";
  document.documentElement.dataset.theme = theme;
  return button(`Theme: ${theme}`, () => {
    localStorage.setItem("gomsg.theme", THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]);
    showAccount();
  });
}

function logOut() {
  forget();
  forgetSamples();
  start();
}

function showAccount() {
  update(document.getElementById("account"), [
    h("p", session && [h("strong", session.user ?? "Read-only"), h("span", `${session.node} · ${session.version}`)]),
    themeButton(),
    session && (session.user ? button("Log out", logOut) : button("Log in", showLogin)),
  ]);
}

function leave() {
  if (shown) shown.left = true;
  document.querySelector("dialog")?.close();
}

function showLogin() {
  const logIn = async ({name, password}) => {
    remember(name, password);
    try {
      session = await get("console/session");
    } catch (error) {
      forget();
      throw error.needsLogin ? new Error("Incorrect user name or password.") : error;
    }
    show();
  };
  leave();
  document.title = "Log in · GoMsg";
  main.replaceChildren(h("div.login", title("Log in", subtitle("Use an account of this cluster.")),
    card(null, form([
      field("Name", "name", {autocomplete: "username"}),
      field("Password or token", "password", {type: "password", autocomplete: "current-password", required: true}),
    ], "Log in", logIn)),
    note("On the server's machine, ", h("code", "gomsgctl user add NAME"), " creates a user, and ",
      h("code", "gomsgctl user tags NAME administrator"), " grants full access."),
    session ? button("Continue without logging in", show) : note("This node also serves ",
      ["readyz", "healthz", "metrics"].map((name, i) => [["", ", ", " and "][i], h("a", {href: name}, "/" + name)]),
      ".")));
  main.querySelector("input").focus();
}

function show() {
  const [, path, search] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  const name = path || "overview";
  const section = SECTIONS.find(([, pages]) => Object.hasOwn(pages, name));
  const focused = shown?.name === name ? document.activeElement.id : "";
  const isFirst = shown === null;

  showAccount();
  document.body.classList.toggle("outside", !session);
  update(document.querySelector("nav"), session && SECTIONS.map(s => h("a", {
    href: href(Object.keys(s[1])[0]), "aria-current": s === section && "page",
    onclick: event => event.target.hash === location.hash && show(),
  }, s[0])));
  if (!session) return showLogin();
  leave();
  shown = new Page(name, Object.fromEntries(new URLSearchParams(search)));
  shown.focused = focused;
  main.replaceChildren(h("div.stack", section ? section[1][name](shown) : title("Page not found")));
  document.title = `${main.querySelector("h1").textContent} · GoMsg`;
  if (!isFirst) main.querySelector("h1").focus({preventScroll: true});
  scrollTo(0, 0);
  shown.restoreFocus();
}

async function start() {
  leave();
  try {
    session = await get("console/session");
  } catch (error) {
    if (error.status !== 401) {
      main.replaceChildren(h("div.login", title("Waiting for the node"), problem(error)));
      return void setTimeout(start, 2000);
    }
    session = null;
    forget();
  }
  show();
}

document.getElementById("skip").onclick = () => main.querySelector("h1")?.focus();
addEventListener("hashchange", show);
addEventListener("keydown", event => {
  const target = document.getElementById("filter");
  if (event.key !== "/" || !target || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  target.focus();
});
showAccount();
start();
