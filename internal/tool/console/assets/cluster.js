// The overview, and the views of groups, moves and evidence.
import { h } from "./dom.js";
import { mayBrowse } from "./keys.js";
import { nodeMap } from "./nodes.js";
import { figuresAreOld, hashSpace, oldSince, ownership, query, state, unavailable, unseen } from "./state.js";
import {
  badge, bytes, card, chart, count, empty, groupColour, groupName, heading, link, loaded, maxRows, meter, millis, number, omitted, percent, prose, sentence, table, tone,
} from "./widgets.js";

export function overview() {
  const last = state.samples.at(-1);
  const current = !oldSince("activity");
  const hasLatency = !figuresAreOld(); // the worst group is one that does not answer
  const percentiles = hasLatency && last?.latency ? `ms for the slowest 1%, median ${number(last.p50)} ms` : "ms for the slowest 1%";
  return [
    unavailableData(),
    h("div.charts", chart("Writes", "per second", state.samples, "writes", current), chart("Reads", "per second", state.samples, "reads", current),
      chart(state.activity.groups.length > 1 ? "Worst write latency" : "Write latency", percentiles, state.samples, "latency", hasLatency)),
    nodeMap(),
    card("Seen by this page", ["the cluster's own history is under ", h("a", { href: "#events" }, "Events")], state.events.length
      ? h("ul.events", state.events.map((e) => h(`li.${tone(e.verdict)}`, h("time", e.time), h("i"), e.text)))
      : h("p.muted", "Faults, changes of primary and moves will appear here.")),
  ];
}

// unavailableData names the keyspaces and tables of the groups that have no quorum.
function unavailableData() {
  const lost = state.health?.groups.filter(unavailable) ?? [];
  const names = (list) => list.map((name) => h("code.name", name));
  const row = (g) => [groupName(g.group), percent(lost.find((x) => x.group === g.group)?.share ?? 0),
    [names(g.keyspaces), g.others > 0 && h("span.muted", `and ${number(g.others)} more `),
      !g.known ? h("span.muted", "no member has sent a full list") : g.keyspaces.length + g.others === 0 && "–"],
    g.tables.length ? names(g.tables) : "–"];
  return lost.length > 0 && h("section.card", { id: "unavailable" },
    heading("Unavailable data", "as the remaining members list it · a table loses only its shards in these groups"),
    loaded(query("unavailable"), (list) => [
      table(["Group", "Hash space", "Keyspaces", "Tables"], list.map(row)),
      h("p.muted", lost.length > list.length && `${count(lost.length - list.length, "more group")} without a quorum. `,
        "Start the missing nodes. If they are lost for good, run ", h("code", "tagma recover"), "."),
    ]));
}

export function groups() {
  const surveyed = new Map(state.health?.groups.map((g) => [g.group, g]));
  const margin = (g) => (!g ? 0 : unavailable(g) || unseen(g) ? -1 : g.can_lose);
  const all = state.activity.groups.toSorted((a, b) => margin(surveyed.get(a.group)) - margin(surveyed.get(b.group)));
  const worst = surveyed.get(all[0].group);
  return card("Replica groups", "weakest first · ★ marks the primary · the latency is the p99 of the group's own writes",
    worst?.advice && h("p.advice", h("b", `Group ${worst.group}: `), prose(worst.advice), "."),
    table(["Group", "State", "Tolerates", "Nodes", "Hash space", "Data", "Writes/s", "Reads/s", "Latency", "View", "Under way"], all.slice(0, maxRows).map((g) => groupRow(g, surveyed.get(g.group)))),
    omitted(all.length, "tagma group ls"));
}

function groupRow(g, survey) {
  const working = survey && !unavailable(survey) && !unseen(survey);
  const [kind, text] = !survey ? ["plain", "checking"] : survey.state === "empty" ? ["plain", "empty"] : unseen(survey) ? ["warn", "unknown"] : !working ? ["bad", "no quorum"] : survey.healthy ? ["good", "healthy"] : ["warn", "degraded"];
  const seat = (r) => h(`span.seat.${tone(r.verdict)}`, { title: r.reason }, working && r.role === "primary" && "★ ", r.id, ["bad", "warn"].includes(tone(r.verdict)) && ` ${r.verdict}`);
  return [groupName(g.group), badge(kind, text), !working ? "–" : survey.can_lose ? count(survey.can_lose, "more fault") : "no more faults",
    (survey?.replicas ?? g.nodes.map((id) => ({ id }))).map(seat), percent(g.share), g.bytes >= 0 ? bytes(g.bytes) : "–", number(g.writes), number(g.reads),
    survey && !working ? "–" : h("span.figure", { title: `p50 ${millis(g.p50_us)}, p90 ${millis(g.p90_us)}` }, millis(g.p99_us)), survey?.view ?? "–", g.changes.join("; ") || "–"];
}

export function moves() {
  const a = state.activity;
  const ranges = ownership(a);
  const owner = (k) => (ranges.find((r) => k.position < r.hi) ?? k).group; // the list may be older than the ranges
  const segment = ({ lo, hi, group }) => {
    const share = (hi - lo) / hashSpace;
    return h("div", { title: `Group ${group}: ${percent(share)}`, style: `flex: ${share}; background: ${groupColour(group)}` },
      share > 0.07 ? [h("b", `Group ${group}`), percent(share)] : share > 0.02 && h("b", group));
  };
  const progress = (m) => m.total_bytes > 0 && [meter(m.copied_bytes / m.total_bytes), `${bytes(m.copied_bytes)} of ${bytes(m.total_bytes)}`, m.seconds_left > 0 && `, about ${m.seconds_left} s left`];
  const changing = a.groups.filter((g) => g.changes.length > a.moves.filter((m) => [m.source, m.target].includes(g.group)).length).slice(0, maxRows);
  return [
    card("Ownership", "a keyspace belongs to the group that owns the hash of its name", h("div.ownership", ranges.map(segment))),
    card("Under way", `${count(a.moves_started, "move")} started since the cluster was created`,
      a.moves.length > 0 && table(["Move", "From", "To", "Hash space", "Stage", "Copied", "Reason"],
        a.moves.map((m) => [m.move, groupName(m.source), groupName(m.target), percent(m.share), badge("warn", m.stage), progress(m) || "–", m.reason])),
      a.copies?.length > 0 && table(["New replica", "Group", "Copied", "Rate"],
        a.copies.slice(0, maxRows).map((c) => [`Node ${c.node}`, groupName(c.group), progress(c) || bytes(c.copied_bytes), `${bytes(c.bytes_per_second)}/s`])),
      changing.length + a.moves.length ? changing.map((g) => h("p.muted", `Group ${g.group} is ${g.changes.join(" and ")}${g.reason && `, because ${g.reason}`}.`))
        : empty("Nothing is moving", "Data moves when you add or drain a node, or run ", h("code", "tagma keyspace move"), "."),
      h("p.muted", `Planner: ${a.planner}.`)),
    h("div.halves",
      card("Keyspaces and tables", "largest first", loaded(query("keyspaces"), ({ list, complete }) => [
        list && table(["Name", "Owner", "Size"], list.map((k) => [[mayBrowse(k) ? h("a", { href: link("keys", k.address) }, k.name) : k.name, k.table && h("span.muted", ` (table in ${k.keyspace})`)],
          k.table ? count(k.groups, "group") : groupName(owner(k)), bytes(k.bytes)])),
        complete ? !list && h("p.muted", "No keyspace holds data yet.") : h("p.muted", "Keyspaces may be missing: this list has the 200 largest, from groups with a quorum."),
      ])),
      card("Moved", "since this page was opened", state.transfers.length
        ? h("div", { id: "moved" }, table(["Time", "From", "To", "Hash space"], state.transfers.map((t) => [t.time, groupName(t.source), "node" in t ? `a replica on node ${t.node}` : groupName(t.target), percent(t.share)])))
        : h("p.muted", "Completed moves will appear here."))),
  ];
}

export const evidence = () =>
  loaded(query("evidence"), ({ charges, asked, answered }) => {
    const outvoted = [...state.verdicts.values()].filter((r) => r.verdict === "lying" && !charges.some((c) => c.node === r.id));
    return [
      (state.health?.liars ?? []).filter((l) => l.standing === "convicted").map(convictionCard),
      charges.map(chargeCard),
      outvoted.map((r) => card(`Node ${r.id} gave wrong answers`, "seen by this console", h("p", sentence(r.reason), ". No replica has supplied signed evidence against it yet."))),
      charges.length + outvoted.length === 0 && h("section.card", answered === 0 ? empty("No replica answers") : empty("No evidence against any node",
        "A node that signs a false or contradictory message leaves proof with the others. A crash leaves none.", state.activity.demo && " Press Corrupt on a node to see some.")),
      answered < asked && h("p.muted", `${asked - answered} of ${asked} replicas do not answer, and may hold more evidence.`),
    ];
  });

const convictionCard = (l) =>
  h("section.card.charge", { id: `conviction${l.node}` },
    heading(`Node ${l.node} is convicted`, `${l.kind} in group ${l.group}`, badge(l.seats ? "bad" : "warn", l.seats ? `holds ${count(l.seats, "replica")}` : "holds no replica")),
    h("p", sentence(l.progress), ". ", h("a", { href: link("events", { kind: "conviction" }) }, "Each step")),
    h("h3", "What to do"), h("p", prose(sentence(l.advice)), "."));

const convicted = (id) => state.activity.nodes.some((n) => n.id === id && n.convicted);
const chargeBadge = (c) =>
  !c.proven ? badge("warn", "reported, not proven")
    : c.status === "proven" ? badge("bad", "proven by its signature")
      : c.status === "convicted" ? badge("bad", "proof of the conviction") : badge("plain", `convicted, and since ${c.status}`);

// claim splits a message's line into what precedes the signed claim, the claim, and the size and digest after it.
const claim = (line) => line.match(/^([^:]*: )(.*)( \([^(]*\))$/)?.slice(1);

// markedMessage marks where message i contradicts the other side. In these two kinds of
// charge, the accused has signed the first message, and every other one contradicts that.
function markedMessage({ kind, messages }, i) {
  const [own, other] = [messages[i], messages[i === 0 ? 1 : 0] ?? ""].map(claim);
  if (!own || !other || !["diverged checkpoint", "equivocation"].includes(kind)) return messages[i];
  const theirs = other[1].split(" ");
  return [own[0], own[1].split(" ").map((word, n) => [n > 0 && " ", markDifference(word, theirs[n] ?? "")]), own[2]];
}

// markDifference marks a word from its first to its last character that differs from the other word.
function markDifference(word, other) {
  const differing = [...word].flatMap((character, i) => (character === other[i] ? [] : [i]));
  if (differing.length === 0) return word;
  const [from, to] = [differing[0], differing.at(-1) + 1];
  return [word.slice(0, from), h("mark", word.slice(from, to)), word.slice(to)];
}

const chargeCard = (c) =>
  h("section.card.charge",
    heading(`Node ${c.who}: ${c.kind === "junk" ? "invalid message" : c.kind}`, count(c.items, "item"), chargeBadge(c)),
    h("p", c.why.join(" ")),
    c.messages.length > 0 && [
      h("h3", "The messages", h("span.muted", ` · item ${c.id} of group ${c.group}`, c.held_by && `, held by nodes ${c.held_by.join(", ")}`)),
      h("pre", c.messages.map((_, i) => [i > 0 && "\n", markedMessage(c, i)]))],
    c.status === "proven" && !convicted(c.node) && [h("h3", "What to do"), h("p", "Save the proof, which anyone can verify offline. Then replace the node and investigate its host."),
      h("pre", `tagma evidence export incident-node-${c.node}`)]);
