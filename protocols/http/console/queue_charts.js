// A queue's length and rates, from the samples of the management API.
import {query} from "./api.js";
import {chart} from "./chart.js";
import {h, note} from "./dom.js";
import {brief} from "./text.js";

// In seconds. The first one is the default.
const RANGES = [{label: "10 minutes", age: 600, step: 5}, {label: "1 hour", age: 3600, step: 60}];

const rangeOf = page => RANGES.find(range => range.age === Number(page.params.age)) ?? RANGES[0];

export function sampleQuery(page) {
  const {age, step} = rangeOf(page);
  return query({lengths_age: age, lengths_incr: step, msg_rates_age: age, msg_rates_incr: step});
}

const valuesOf = details => new Map(details?.samples?.map(s => [s.timestamp, s.sample]));

// Counters are cumulative and restart when the leader changes. A counter without events is absent.
function rateAt(counts, time, step) {
  const increase = counts.get(time) - counts.get(time - step * 1000);
  return counts.size === 0 ? 0 : increase >= 0 ? increase / step : null;
}

function samplesOf(q, step) {
  const [ready, unacked, published, delivered] = [q.messages_ready_details, q.messages_unacknowledged_details,
    q.message_stats?.publish_details, q.message_stats?.deliver_get_details].map(valuesOf);
  return [...ready.keys()].reverse().map(time => ({time, ready: ready.get(time), unacked: unacked.get(time),
    published: rateAt(published, time, step), delivered: rateAt(delivered, time, step)}));
}

export function queueCharts(page, q) {
  const range = rangeOf(page), samples = samplesOf(q, range.step);
  const draw = (heading, keys, unit) => chart({heading, tone: "amqp", format: brief, gap: range.step * 2000,
    lines: keys.map(key => ({key, label: key + unit}))}, samples);
  return [
    h("div.tabs", RANGES.map(r =>
      h("a", {id: "age-" + r.age, href: page.with({age: r.age}), "aria-current": r === range && "true"}, r.label))),
    samples.length === 0 ? note("No samples yet.") : h("div.charts",
      draw("Queued messages", ["ready", "unacked"], ""), draw("Message rates", ["published", "delivered"], "/s")),
  ];
}
