// The frame of the page: navigation and the cluster's summary.
import { evidence, groups, moves, overview } from "./cluster.js";
import { clusterButtons, toast } from "./demo.js";
import { h, patch } from "./dom.js";
import { keys } from "./keys.js";
import { clients, tables } from "./load.js";
import { loginForm, logoutButton } from "./login.js";
import { nodes } from "./nodes.js";
import { cluster, events } from "./records.js";
import { failure, lacksQuorum, oldSince, route, startPolling, state, unavailable, unseen } from "./state.js";
import { clockTime, count, prose, sentence } from "./widgets.js";

const clusterViews = { overview, nodes, groups, tables, clients, moves, events, cluster, evidence, keys };

// nodesThatAre counts a node without replicas, such as an evicted one, among those that are down.
function nodesThatAre(verdict) {
  const seatless = verdict === "down" ? (state.health?.down_nodes ?? []).filter((id) => !state.verdicts.has(id)) : [];
  return [...state.verdicts.values()].filter((r) => r.verdict === verdict).map((r) => r.id).concat(seatless).sort((a, b) => a - b);
}

// isReplaced reports whether other nodes have taken all replicas of a liar.
const isReplaced = (id) => state.health.liars.some((l) => l.node === id && l.standing === "convicted" && !l.seats);

function describeNodes(verdict) {
  const ids = nodesThatAre(verdict).filter((id) => !isReplaced(id));
  if (ids.length > 5) return `${ids.length} nodes are ${verdict}`;
  if (ids.length > 1) return `nodes ${new Intl.ListFormat("en-GB").format(ids.map(String))} are ${verdict}`;
  return ids.length ? `node ${ids[0]} is ${verdict}` : [];
}

// summary returns the banner's tone, title and text.
function summary() {
  if (failure()) return ["bad", "Not connected", failure()];
  if (!state.health) return ["plain", "Checking the replicas…", "Each replica runs the same operations, and the console compares their answers."];
  const { nodes, settled, summary: lines } = state.health;
  const healthy = state.health.healthy && !state.health.down_nodes?.length; // the banner also warns of a node that no group needs
  const groups = state.health.groups.filter((g) => g.state !== "empty");
  const outlook = lines.map((line) => ` ${sentence(line)}.`).join("");
  const links = [...new Set(groups.flatMap((g) => g.missing_links ?? []).map((ends) => ends.join(" and ")))];
  const cuts = links.length > 1 ? [`${links.length} links between nodes are missing`] : links.map((ends) => `the link between nodes ${ends} is missing`);
  const named = ["lying", "down", "silent", "diverged", "repairing", "slow"].flatMap(describeNodes)
    .concat(nodesThatAre("lying").filter(isReplaced).map((id) => `node ${id} lied and was replaced`), cuts);
  const faults = sentence(named.join(", ")) || "Not healthy";
  const lost = groups.filter(unavailable);
  if (lost.length) {
    const title = groups.length > 1 ? `No quorum in ${lost.length} of ${groups.length} groups` : "No quorum";
    return ["bad", title, `${faults}. Reads and writes${groups.length > 1 ? " of those groups" : ""} fail until ${lost[0].quorum} of ${lost[0].n} replicas take part. See \`tagma doctor\`.`];
  }
  // One node can cut itself off from this host, which must not push the faults out of the banner.
  const blind = groups.find((g) => unseen(g) || (!named.length && g.replicas.some((r) => r.cut_off)));
  if (blind) return [blind.unconfirmed ? "bad" : "warn", blind.unconfirmed ? "No quorum from this host" : "Cannot reach all nodes", `${sentence(blind.advice)}.`];
  const margin = Math.min(...groups.map((g) => g.can_lose));
  const liars = Math.min(...groups.map((g) => g.can_lie));
  const ofWhich = margin > liars ? `, of which ${liars} may lie` : "";
  if (healthy && oldSince()) return ["warn", "Waiting for the replicas", "They were healthy at the last check, and the next one has not finished."];
  if (healthy && groups.some((g) => g.limits_clients)) return ["warn", "Limiting clients", "The replicas are healthy, but nodes make clients wait or refuse them. See `tagma doctor`."];
  if (healthy) {
    const size = `${count(nodes.length, "node")} in ${count(groups.length, "group")}.`;
    return ["good", settled ? "Healthy" : "Healthy, and rebalancing", `${size} ${groups.length > 1 ? "Each" : "The"} group tolerates ${count(margin, ofWhich ? "failed node" : "crashed or lying node")}${ofWhich}.${outlook}`];
  }
  const exceeded = groups.find((g) => {
    const counted = (...verdicts) => g.replicas.filter((r) => verdicts.includes(r.verdict)).length;
    return counted("lying") > g.f || counted("lying", "down", "silent") > g.outages;
  });
  if (exceeded) return ["bad", faults, `Group ${exceeded.group}: ${exceeded.advice}.`];
  return ["warn", faults, `Results are still correct. The ${groups.length > 1 ? "weakest " : ""}group tolerates ${margin ? count(margin, "more fault") : "no further fault"}${ofWhich}.${outlook}`];
}

// ageNotice stands above every view whose figures may not be the present ones.
function ageNotice() {
  if (oldSince()) return h("p.advice.warn", `These figures are old: they are from ${clockTime(oldSince())} or earlier.`);
  return lacksQuorum() && h("p.advice.warn", "Some figures are old: a group without a quorum cannot confirm its data or its load.");
}

const replacementNoticeMillis = 600_000;

// replacements names the liars that have recently made way for a node with a new key.
const replacements = () =>
  [...state.liars].filter(([, l]) => Date.now() - l.replacedAt < replacementNoticeMillis).map(([id, l]) =>
    h("p", `Node ${id} lied and was replaced at ${clockTime(l.replacedAt)}. It has a new key.`));

// remedy tells the user of a read-only console what to do about a lying node.
function remedy(liar) {
  const l = state.health.liars.find((x) => x.node === liar && x.standing === "convicted");
  return h("p", { id: "remedy" }, l ? [`Node ${liar} is `, h("a", { href: "#evidence" }, "convicted"), `; ${l.progress}. `, prose(sentence(l.advice)), "."]
    : ["Save the ", h("a", { href: "#evidence" }, "evidence"), ", and then replace the node with ", h("code", `tagma node replace ${liar}`), "."]);
}

function render() {
  const fill = (id, ...children) => patch(document.getElementById(id), children);
  if (state.needsLogin) {
    document.title = "Log in · Tagma";
    fill("banner");
    fill("age");
    return fill("view", loginForm());
  }
  const { viewer, activity: a } = state;
  const keysOnly = viewer && !viewer.cluster;
  const views = !viewer ? {} : keysOnly ? { keys } : clusterViews;
  const current = Object.hasOwn(views, route().view) ? route().view : Object.keys(views)[0];
  const liars = nodesThatAre("lying");
  const counts = { evidence: liars.length, moves: a?.moves.length };
  const [tone, title, text] = summary();
  const banner = !keysOnly || failure();
  document.title = `${banner ? title : "Keys"} · Tagma`;
  document.body.classList.toggle("outdated", !!oldSince());
  fill("nav", Object.keys(views).map((name) =>
    h("a", { href: `#${name}`, "aria-current": name === current && "page" }, sentence(name), counts[name] > 0 && h("b", counts[name]))));
  fill("identity", a && [h("b", a.name), h("code", a.cluster), !a.demo && !viewer.login && h("span", "read-only")], viewer && [viewer.user && h("span", `user ${viewer.user}`), logoutButton()]);
  fill("banner", banner && h(`div.${tone}`, h("div", h("h1", title), h("p", prose(text)), replacements(), a?.warning && h("p.muted", sentence(a.warning), "."),
    liars.length > 0 && a && !a.demo && remedy(liars[0])), clusterButtons(liars[0], liars.length > 0 && isReplaced(liars[0]))));
  fill("age", ageNotice());
  fill("view", (a || keysOnly) && views[current]());
  fill("toast", toast());
}

addEventListener("hashchange", render);
addEventListener("statechange", render);
render();
startPolling();
