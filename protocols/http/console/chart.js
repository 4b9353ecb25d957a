// A time series chart. Samples are {time, …}; a line is {key, label}.
import {h, svg} from "./dom.js";
import {duration} from "./text.js";

export const WINDOW_MS = 900000;
const LEAST_WINDOW_MS = 30000;
const GAP_MS = 12000;

function ceiling(most, base) {
  const unit = base ** Math.floor(Math.log(Math.max(most, 1)) / Math.log(base));
  const steps = base === 10 ? [1, 2, 4, 6, 8, 10] : [1, 2];
  return unit * (steps.find(step => step * unit >= most * 1.05) ?? steps.at(-1) * 2);
}

// Nothing is drawn where nothing was measured.
function runsOf(samples, key, gap) {
  const runs = [];
  let last = -Infinity;
  for (const sample of samples.filter(s => s[key] != null)) {
    if (sample.time - last > gap) runs.push([]);
    runs.at(-1).push(sample);
    last = sample.time;
  }
  return runs;
}

const spanOf = samples => Math.max(LEAST_WINDOW_MS, samples.at(-1).time - samples[0].time);

function draw(samples, key, top, second, gap) {
  const now = samples.at(-1).time, span = spanOf(samples);
  const x = sample => (100 - (now - sample.time) / span * 100).toFixed(2);
  return runsOf(samples, key, gap).map(run => {
    const points = run.map(s => `${x(s)},${(100 - s[key] / top * 100).toFixed(2)}`).join(" ");
    return [
      !second && svg("polygon", {points: `${x(run[0])},100 ${points} ${x(run.at(-1))},100`}),
      svg("polyline", {points, class: second && "second"}),
    ];
  });
}

export function chart({heading, tone, lines, format, base = 10, gap = GAP_MS}, samples) {
  const most = Math.max(0, ...lines.flatMap(({key}) => samples.map(s => s[key] ?? 0)));
  const top = ceiling(most, base);
  const span = duration(Math.round(spanOf(samples) / 5000) * 5000);
  const label = `${heading}: peak of ${format(most)} in the last ${span}`;
  return h(`section.card.chart.${tone}`, h("h2", heading),
    h("div.readings", lines.map(({key, label: text}, i) =>
      h("div", h("strong", format(samples.at(-1)[key])), h("span", {class: i ? "second" : "first"}, text)))),
    h("div.plot", h("span", format(top)),
      svg("svg", {viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": label},
        svg("path", {d: "M0 0H100M0 50H100M0 100H100"}),
        lines.map(({key}, i) => draw(samples, key, top, i > 0, gap)))),
    h("div.axis", h("span", `${span} ago`), h("span", "now")));
}
