// The links between nodes, in the Cluster view. Two nodes need a link if they share a group.
import { h } from "./dom.js";
import { state } from "./state.js";
import { badge, empty, heading, maxRows, number, omitted, table } from "./widgets.js";

// maxMatrixNodes bounds the clusters that get a matrix. Larger ones get only the list of missing links.
const maxMatrixNodes = 12;

const cells = { up: ["good", "up"], missing: ["bad", "missing"], untested: ["plain", "not tested"] };

// The survey tests a link only if both ends answer and neither is known to lie.
const probes = (r) => !r.absent && !["down", "silent", "lying"].includes(r.verdict);

// surveyedLinks returns each link under the key "LOW-HIGH". A link that one group finds missing is missing.
function surveyedLinks(groups) {
  const links = new Map();
  const rank = (status) => ["untested", "up", "missing"].indexOf(status);
  for (const g of groups) {
    const missing = new Set(g.missing_links?.map((ends) => ends.join("-")));
    for (const a of g.replicas) {
      for (const b of g.replicas.filter((r) => a.id >= 0 && r.id > a.id)) {
        const key = `${a.id}-${b.id}`;
        const status = missing.has(key) ? "missing" : probes(a) && probes(b) ? "up" : "untested";
        if (rank(status) > rank(links.get(key)?.status)) links.set(key, { ends: [a.id, b.id], status });
      }
    }
  }
  return links;
}

function matrix(ids, links) {
  const cell = (a, b) => {
    const link = links.get(`${Math.min(a, b)}-${Math.max(a, b)}`);
    return link ? h("span", { id: `link${a}-${b}` }, badge(...cells[link.status])) : h("span.muted", "–");
  };
  return table(["", ...ids.map((id) => `Node ${id}`)], ids.map((a) => [h("b.figure", `Node ${a}`), ...ids.map((b) => cell(a, b))]));
}

export function links() {
  if (!state.health) return h("section.card", heading("Links between nodes"), empty("Asking the replicas…"));
  const all = surveyedLinks(state.health.groups);
  const thatAre = (status) => [...all.values()].filter((l) => l.status === status);
  const [missing, untested] = [thatAre("missing"), thatAre("untested")];
  const tally = Object.keys(cells).filter((status) => thatAre(status).length > 0).map((status) => `${number(thatAre(status).length)} ${cells[status][1]}`);
  const ids = state.activity.nodes.map((n) => n.id);
  return h("section.card", { id: "links" },
    heading("Links between nodes", [tally.length > 0 && `${tally.join(", ")} · `, "only nodes that share a group need a link"]),
    ids.length <= maxMatrixNodes && matrix(ids, all),
    missing.slice(0, maxRows).map(({ ends: [a, b] }) =>
      h("p.advice.bad", `Nodes ${a} and ${b} cannot reach each other, which counts as a fault of the groups that they share. Check the firewall and DNS between their hosts.`)),
    omitted(missing.length, "tagma doctor"),
    untested.length > 0 && h("p.muted", "The links of a node that is down or lying are not tested."));
}
