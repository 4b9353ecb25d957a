// The overview's samples from before the page was opened, summed from each node's own history.
import {get} from "./api.js";
import {WINDOW_MS} from "./chart.js";

const STEP_MS = 5000;
const START_SPREAD_MS = 30000; // nodes that start together become ready within this time
const COUNTERS = ["commands", "bytes_in", "bytes_out", "published", "delivered"];

// A node's rates between the two samples around an age, or null.
function ratesAt(samples, age) {
  const at = samples.findIndex(s => s.age_ms <= age), [older, newer] = [samples[at - 1], samples[at]];
  if (!older) return null;
  const rateOf = key => Math.max(0, newer[key] - older[key]) * 1000 / (older.age_ms - newer.age_ms);
  return {memory: newer.memory, ...Object.fromEntries(COUNTERS.map(key => [key, rateOf(key)]))};
}

// `partial` says that the sums lack a node for some or all of the time.
export async function loadHistory() {
  const {nodes, whole} = await get("console/history"), now = performance.now(), samples = [];
  const starts = nodes.map(n => Math.min(n.samples[0]?.age_ms ?? 0, WINDOW_MS));
  const restarted = Math.max(...starts) - Math.min(...starts) > START_SPREAD_MS;
  const oldest = restarted || nodes.length === 0 ? Math.max(...starts) : Math.min(...starts);
  for (let age = Math.max(0, ...nodes.map(n => n.samples.at(-1)?.age_ms ?? 0)); age < oldest; age += STEP_MS) {
    const rates = nodes.map(n => ratesAt(n.samples, age)).filter(Boolean);
    const sums = Object.keys(rates[0] ?? {}).map(key => [key, rates.reduce((sum, r) => sum + r[key], 0)]);
    samples.unshift({time: now - age, ...Object.fromEntries(sums)});
  }
  return {samples, partial: !whole || restarted};
}
