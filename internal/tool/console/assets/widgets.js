// Formatting, and the parts that views share.
import { h } from "./dom.js";

export const number = (n) => n.toLocaleString("en", { maximumFractionDigits: n < 100 ? 1 : 0 });
export const percent = (share) => (share > 0 && share < 0.001 ? "< 0.1%" : `${number(100 * share)}%`);
export const millis = (micros) => (micros ? `${number(micros / 1000)} ms` : "–");
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;
export const sum = (list, of) => list.reduce((total, x) => total + of(x), 0);
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);
export const clockTime = (time) => new Date(time).toLocaleTimeString("en-GB");
export const link = (view, parameters) => `#${view}?${new URLSearchParams(parameters)}`;
// Groups avoid red, amber and green, which stand for health.
export const groupColour = (id) => `hsl(${190 + ((38 + id * 71) % 115)} 48% ${[48, 36, 54][id % 3]}%)`;

export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, n)) / 10));
  return `${number(n / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

// nodeList writes ascending IDs with their runs joined, as in "0–11, 13".
export const nodeList = (ids) =>
  ids.map((id, i) => (ids[i - 1] !== id - 1 ? `${i ? ", " : ""}${id}` : ids[i + 1] !== id + 1 ? `–${id}` : "")).join("");

export const tone = (verdict) => ({ ok: "good", lying: "bad", down: "bad", silent: "bad", diverged: "bad", slow: "warn", repairing: "warn" })[verdict] ?? "plain";
export const badge = (kind, text) => h(`span.badge.${kind}`, text);
export const meter = (share) => h("div.meter", h("div", { style: `width: ${100 * share}%` }));
export const groupName = (id) => h("span.group", h("i", { style: `background: ${groupColour(id)}` }), `Group ${id}`);
export const empty = (title, ...text) => h("div.empty", h("strong", title), h("p", text));
export const heading = (title, note, ...controls) => h("div.heading", h("h2", title), h("span.muted", note), controls);
export const card = (title, note, ...body) => h("section.card", heading(title, note), body);

// prose sets the `commands` in a message as code.
export const prose = (text) => sentence(text).split("`").map((part, i) => (i % 2 ? h("code", part) : part));

export const table = (titles, rows) =>
  h("div.scroll", h("table", h("thead", h("tr", titles.map((t) => h("th", t)))), h("tbody", rows.map((cells) => h("tr", cells.map((c) => h("td", c)))))));

// loaded shows the outcome of a request: nothing yet, {error} or {value}.
export function loaded(result, show) {
  if (!result) return empty("Asking the replicas…");
  if (!result.error) return show(result.value);
  const [cause, details] = result.error.split(" (");
  return h("div.error.bad", h("p", prose(cause)), details && h("p.muted", prose(result.error.slice(cause.length))));
}

// maxRows bounds the nodes and groups on a page. Those with problems come first.
export const maxRows = 300;
export const omitted = (total, command) => total > maxRows && h("p.muted", `${number(total - maxRows)} more are not shown; see `, h("code", command));

// chart plots one field of the samples. A null value leaves a gap. Unless it is current, the last one gets no figure.
export function chart(title, unit, samples, field, current) {
  const last = samples.at(-1);
  const span = Math.max(10_000, last ? last.time - samples[0].time : 0);
  const peak = Math.max(0, ...samples.map((s) => s[field]));
  const runs = [[]];
  for (const s of samples) {
    if (s[field] === null) runs.push([]);
    else runs.at(-1).push([100 - (100 * (last.time - s.time)) / span, 98 - (90 * s[field]) / (peak || 1)]);
  }
  const lines = runs.filter((run) => run.length > 1);
  return h("section.card.chart", { id: field },
    heading(title, `last ${Math.round(span / 1000)} s · peak ${number(peak)}`),
    h("p", h("b", current && Number.isFinite(last?.[field]) ? number(last[field]) : "–"), h("span.muted", ` ${unit}`)),
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true },
      h("path.area", { d: lines.map((run) => `M${run.join(" ")}V100H${run[0][0]}Z`).join("") }),
      h("path.line", { d: lines.map((run) => `M${run.join(" ")}`).join("") })));
}
