// Searches all partitions of a topic in short requests. It pauses after a page of matches or ten seconds.
import {get, path, query} from "./api.js";
import {button, card, field, filter, h, note} from "./dom.js";
import {counted, number, queryOf} from "./text.js";
import {topicHeader} from "./topic_edit.js";
import {record} from "./topics.js";

const MATCHES_PER_STEP = 50;
const MATCHES_SHOWN = 300;
const STEP_MS = 10000;

class Search {
  messages = [];
  missing = [];
  matches = 0;
  scanned = 0;
  next = {partition: 0, offset: 0};

  resume() {
    this.wanted = this.matches + MATCHES_PER_STEP;
    this.until = performance.now() + STEP_MS;
  }

  get runs() {
    return this.next !== null && this.matches < this.wanted && performance.now() < this.until;
  }

  async advance({name = "", text}) {
    const from = this.next;
    const found = await get(path`console/topics/${name}/search` + `${query(from)}&text=${queryOf(text)}`);
    if (from !== this.next) return;
    this.messages = [...this.messages, ...found.messages].slice(-MATCHES_SHOWN);
    this.missing.push(...found.missing);
    this.matches += found.messages.length;
    this.scanned += found.scanned;
    this.next = found.next;
  }
}

async function loadResults(page, search) {
  if (search.runs) await search.advance(page.params);
  const {messages, matches, scanned, missing, next, runs} = search;
  if (runs) setTimeout(() => page.refresh(), 30);
  const toggle = () => {
    if (runs) search.until = 0;
    else search.resume();
    page.refresh();
  };
  return card("Matches",
    h("div", matches > 0 ? messages.map(record) : h("p.empty", next ? "None so far." : "No message matches.")),
    h("div.pager", h("span", {role: "status"}, `${number(matches)} of ${counted(scanned, "message")}`,
      next ? ` so far; at offset ${number(next.offset)} of partition ${next.partition}` : "; search finished"),
    next && button(runs ? "Pause" : "Continue search", toggle)),
    matches > messages.length && note(`Showing the last ${messages.length} matches.`),
    missing.length > 0 && note(`Partitions skipped because they cannot be read now: ${missing.join(", ")}.`));
}

export function topicSearch(page) {
  const {text} = page.params, search = new Search();
  search.resume();
  return [topicHeader(page),
    filter(page, field("Key, value or header contains", "text", {type: "search", value: text}), "Search"),
    text ? page.live(() => loadResults(page, search), 0)
      : note("The search covers all partitions and is case-sensitive. Escape binary bytes as \\xff.")];
}
