// The nodes: as cards or tiles in the overview, and as a table.
import { nodeButtons } from "./demo.js";
import { h } from "./dom.js";
import { route, severity, state, unavailable } from "./state.js";
import { badge, bytes, card, count, heading, link, maxRows, meter, millis, number, omitted, percent, sentence, table, tone } from "./widgets.js";

// maxCards bounds the nodes that get a card in the overview. Those with problems come first.
const maxCards = 12;

// describe joins what the directory, the survey and the node itself say about a node.
function describe(n) {
  const vitals = state.activity.vitals[n.id];
  const { verdict, reason } = state.verdicts.get(n.id) ?? { verdict: n.convicted ? "lying" : n.groups.length ? "checking" : vitals ? "spare" : "down" };
  const trouble = tone(verdict) === "bad" || tone(verdict) === "warn" ? 1 + severity({ verdict }) : Number(n.state !== "active");
  const load = verdict === "down" ? -1 : n.load; // the figure is that of its groups
  const stalled = state.health?.groups.some((g) => unavailable(g) && n.groups.includes(g.group)); // its latency is from before that
  return { ...n, load, vitals, verdict, reason, trouble, latency: stalled ? undefined : state.activity.latencies[n.id] };
}

const worstFirst = () => state.activity.nodes.map(describe).sort((a, b) => b.trouble - a.trouble);
const verdictOf = (n) => (n.verdict === "unknown" ? "waiting" : n.verdict);
const badges = (n) => [n.convicted ? badge("bad", "convicted") : n.state !== "active" && badge("plain", n.drained ? "drained" : n.state), badge(tone(n.verdict), verdictOf(n))];

export function nodeMap() {
  const by = route().by === "organisation" ? "organisation" : "zone";
  const all = worstFirst();
  const tiles = all.length > maxCards;
  const domains = [...Map.groupBy(all.slice(0, maxRows).sort((a, b) => a.id - b.id), (n) => n[by])];
  const choice = (name) => h("a", { href: link("overview", { by: name }), "aria-current": name === by }, `By ${name}`);
  const nodeOf = (n) => nodeCard(n, by === "zone" ? n.organisation : n.zone);
  const tile = (n) => h(`a.seat.${tone(n.verdict)}`, { href: link("nodes", { node: n.id }), title: `Node ${n.id} at ${n.address}: ${verdictOf(n)}` }, n.id, n.trouble > 1 && ` ${n.verdict}`);
  return [
    heading("Nodes", "", all.some((n) => n.zone || n.organisation) && h("div.switch", choice("zone"), choice("organisation"))),
    h("div.domains", domains.map(([name, members]) =>
      h(tiles ? "section.card" : "section", (name || domains.length > 1) && h("h3", name || `No ${by}`, h("span.muted", ` · ${count(members.length, "node")}`)),
        tiles ? h("div.tiles", members.map(tile)) : h("div.nodes", members.map(nodeOf))))),
    tiles && all[0].trouble > 0 && h("div.nodes", all.filter((n) => n.trouble).slice(0, maxCards).map(nodeOf)),
    omitted(all.length, "tagma node ls"),
  ];
}

function nodeCard(n, label) {
  const { vitals, verdict, reason } = n;
  const leads = state.health?.groups.filter((g) => g.primary === n.id && !unavailable(g)).length;
  const fact = (name, value) => [h("dt", name), h("dd", value || "–")];
  return h(`article.card.node.${tone(verdict)}`, { id: `node${n.id}` },
    h("div.heading", h("h4", `Node ${n.id}`), badges(n)),
    h("p.muted", n.address, label && ` · ${label}`),
    h("dl", n.convicted && fact("Removal", n.removal), n.eviction && fact("Eviction", n.eviction.blocked ? `none: ${n.eviction.blocked}` : new Date(n.eviction.at).toLocaleString("sv")),
      fact("Groups", `${n.groups.length}${leads ? `, primary of ${leads}` : ""}`), fact("Stores", `${percent(n.share)} of hash space`),
      fact("Data", n.bytes >= 0 && bytes(n.bytes) + (n.load >= 0 ? `, ${number(n.load)} ops/s over 2 min` : "")), n.capacity > 1 && fact("Capacity", n.capacity),
      fact("Disk free", vitals?.disk_bytes && bytes(vitals.disk_free_bytes)), fact("WAL sync", millis(vitals?.sync_us))),
    h("p.reason", verdict !== "lying" ? reason && sentence(reason)
      : [vitals ? "It sent false messages. " : "It sent false messages, and no longer answers. ", h("a", { href: "#evidence", title: reason }, "Evidence")]),
    nodeButtons(n.id, verdict));
}

// orders are the columns by which the table can be sorted, the highest value first.
const orders = {
  Node: (n) => -n.id,
  State: (n) => 2 * n.trouble + (n.verdict === "unknown"),
  Data: (n) => n.bytes,
  "Ops/s": (n) => n.load,
  p99: (n) => n.latency?.p99_us ?? 0,
  "Disk free": (n) => -(n.vitals?.disk_free_bytes ?? Number.MAX_VALUE),
};

export function nodes() {
  const by = Object.hasOwn(orders, route().by) ? route().by : "State";
  const chosen = (n) => Number(String(n.id) === route().node);
  const all = state.activity.nodes.map(describe).sort((a, b) => chosen(b) - chosen(a) || orders[by](b) - orders[by](a));
  const most = (field) => Math.max(1, ...all.map((n) => n[field]));
  const [mostBytes, mostLoad] = [most("bytes"), most("load")];
  const title = (name) => (orders[name] ? h("a", { href: link("nodes", { by: name }) }, name, name === by && " ▾") : name);
  const row = (n) => [
    h("b", { "aria-current": !!chosen(n) }, n.id), h("span.badges", { title: n.reason }, badges(n)),
    [n.address, h("p.muted", [n.zone, n.organisation].filter(Boolean).join(" · "))], n.groups.length,
    n.bytes >= 0 ? [bytes(n.bytes), meter(n.bytes / mostBytes)] : "–", n.load >= 0 ? [number(n.load), meter(n.load / mostLoad)] : "–",
    millis(n.latency?.p50_us), millis(n.latency?.p99_us), n.vitals?.disk_bytes ? bytes(n.vitals.disk_free_bytes) : "–", millis(n.vitals?.sync_us),
    state.activity.demo ? nodeButtons(n.id, n.verdict) : h("span.build", { title: n.vitals?.build }, n.vitals?.build || "–")];
  const titles = ["Node", "State", "Address", "Groups", "Data", "Ops/s", "p50", "p99", "Disk free", "WAL sync", state.activity.demo ? "" : "Build"];
  return card("Nodes", "Ops/s is the load, averaged over about two minutes · p50 and p99 are the write latency of the last minute, as each node reports it",
    h("div.figures", table(titles.map(title), all.slice(0, maxRows).map(row))), omitted(all.length, "tagma node ls"));
}
