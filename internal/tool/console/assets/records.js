// The Events view, and the Cluster view with its versions, backups and operators.
import { doctor } from "./doctor.js";
import { h } from "./dom.js";
import { links } from "./links.js";
import { query, route, state } from "./state.js";
import { badge, bytes, card, count, empty, link, loaded, nodeList, number, table } from "./widgets.js";

const tones = { command: "accent", health: "warn", eviction: "bad", conviction: "bad", recovery: "warn" };
const when = (time) => h("time", { title: time }, new Date(time).toLocaleString("sv"));
const signer = ({ name, key }) => h("span", { title: key }, name || h("code", key.slice(0, 16)));

const eventRow = (e) => [
  h("span.muted", e.id), when(e.time), badge(tones[e.kind] ?? "plain", e.kind),
  [h("p.lines", { title: e.text }, e.text.replace(/(key [0-9a-f]{16})[0-9a-f]{48}\b\.?/g, "$1…")), e.refusal && h("p.bad.refusal", h("b", "Refused: "), e.refusal)],
  e.signed ? [e.signers.map((s, i) => [i > 0 && ", ", signer(s)]), e.signed > e.signers.length && ` and ${e.signed - e.signers.length} more`] : h("span.muted", "–"),
];

export function events() {
  const { kind = "", before = "" } = route();
  const choice = (name) => h("a", { href: link("events", { kind: name }), "aria-current": name === kind }, name || "all");
  return card("History", "newest first · needs a quorum of group 0 · in your time zone", loaded(query("events", { kind, before }), (page) => [
    h("div.switch", ["", ...page.kinds].map(choice)),
    page.events.length ? h("div", { id: "history" }, table(["ID", "Time", "Kind", "Event", "Signed by"], page.events.toReversed().map(eventRow)))
      : empty(kind ? "No events of this kind" : "No events yet"),
    h("p.shortcuts", before && h("a", { href: link("events", { kind }) }, "Newest events"),
      page.more ? h("a", { href: link("events", { kind, before: page.events[0].id }) }, "Older events")
        : page.expired > 0 && h("span.muted", `${count(page.expired, "older event")} expired.`)),
  ]));
}

function versions() {
  const { protocol, upgrade, blockers, nodes, vitals } = state.activity;
  const supported = (n) => state.verdicts.get(n.id)?.supported;
  const answering = nodes.filter((n) => vitals[n.id]);
  const builds = Map.groupBy(answering, (n) => vitals[n.id].build);
  const newest = Math.min(...nodes.filter((n) => n.groups.length).map((n) => supported(n) ?? 0));
  return card("Versions", `protocol version ${protocol} is in force`,
    table(["Build", "Newest protocol", "Nodes"], [
      ...[...builds].map(([build, members]) => [h("code", build || "unnamed"), Math.max(...members.map((n) => supported(n) ?? 0)) || "–", nodeList(members.map((n) => n.id))]),
      ...(answering.length < nodes.length ? [[h("span.muted", "no answer"), "–", nodeList(nodes.filter((n) => !vitals[n.id]).map((n) => n.id))]] : []),
    ]),
    upgrade > 0 ? h("p.advice.warn", `The upgrade to version ${upgrade} is under way.`, blockers && ` It waits for nodes ${nodeList(blockers)}.`)
      : newest > protocol && h("p.advice", `Every node supports version ${newest}. Enable it with `, h("code", "tagma upgrade"), "."));
}

function operators() {
  const { operators, threshold } = state.activity;
  return card("Operators", `a command needs ${number(threshold)} of ${count(operators.length, "signature")}`,
    table(["Name", "Key"], operators.map((o) => [o.name || h("span.muted", "unnamed"), h("code", { title: o.key }, `${o.key.slice(0, 16)}…`)])),
    h("p.shortcuts", h("a", { href: link("events", { kind: "command" }) }, "Their commands")));
}

const backupAgeMillis = 26 * 3_600_000; // the default of `tagma doctor`

function age(millis) {
  const [size, unit] = [[86_400_000, "day"], [3_600_000, "hour"]].find(([size]) => millis >= 2 * size) ?? [60_000, "minute"];
  return millis < 60_000 ? "less than a minute" : count(Math.floor(millis / size), unit);
}

function backups() {
  const { backup, time } = state.activity;
  if (!backup) return card("Backups", "", h("p.advice.warn", "The cluster has no record of a backup. Take one with ", h("code", "tagma backup"), "."));
  const recent = query("events", { kind: "backup" })?.value?.events.toReversed().slice(0, 5) ?? [];
  return card("Backups", "as reported by the keys that took them",
    h(`p.advice.${time - backup.time > backupAgeMillis ? "bad" : "good"}`,
      `The last backup is ${age(time - backup.time)} old. It is ${backup.incremental ? "incremental" : "a full copy"}, and wrote ${bytes(backup.bytes)}.`),
    backup.damaged > 0 && h("p.advice.bad", `Earlier backups have ${count(backup.damaged, "damaged file")}. See `, h("code", "tagma backup ls"), " on the backup host."),
    recent.length > 0 && [table(["Time", "Backup"], recent.map((e) => [when(e.time), e.text])), h("p.shortcuts", h("a", { href: link("events", { kind: "backup" }) }, "All backups"))]);
}

export const cluster = () => [doctor(), links(), h("div.halves", { id: "cluster" }, backups(), versions(), operators())];
