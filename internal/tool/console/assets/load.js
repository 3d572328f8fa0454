// The views of who loads the cluster: tables and keyspaces, the shards of one table, and clients.
import { h } from "./dom.js";
import { mayBrowse } from "./keys.js";
import { query, route } from "./state.js";
import { badge, bytes, card, count, empty, groupName, heading, link, loaded, meter, nodeList, number, table } from "./widgets.js";

const explanation = () => h("p.muted", h("b", "Load"), " counts work: a small read or write is 1, and a scan or a large write counts as many. ",
  h("b", "Calls"), " counts each operation once. Both are averages over 10 seconds that enough replicas confirm, so a lying node cannot invent them. ",
  "The nodes' Ops/s are averages over about two minutes, so they follow a change later.");

const unknown = () => h("span.muted", "unknown");
const size = (n) => (n < 0 ? h("span", { title: "No group has listed any data for it yet" }, "–") : h("span.figure", bytes(n)));
const peak = (rows) => Math.max(1, ...rows.map((r) => r.load));

// rateCells returns the cells of the load and the calls.
function rateCells({ load, calls, partial }, most) {
  if (load < 0) return [unknown(), unknown()];
  const figure = (n) => h("span.figure", partial && "at least ", number(n));
  return [[figure(load), load > 0 && meter(load / most)], figure(calls)];
}

// gaps says which load the figures lack.
function gaps({ known, unknown_groups: groups }) {
  const why = "Their nodes are down, or run a release before v0.8.";
  if (!known) return h("p.advice.warn", "The load is unknown, because too few replicas report it. ", why);
  return groups.length > 0 && h("p.advice.warn", `The figures lack the load of ${groups.length > 1 ? "groups" : "group"} ${nodeList(groups)}, where too few replicas report it. `, why);
}

const shortKey = (key) => h("code", { title: key }, `${key.slice(0, 16)}…`);
const clientName = ({ name, key }) => name || shortKey(key);
const plainName = (d) => [d.name, h("span.muted", d.table ? ` (table in ${d.keyspace})` : " (keyspace)")];
const browseLink = (d) => mayBrowse(d) && h("a.figure", { href: link("keys", d.address) }, "Browse");
const shardLink = (d) => h("a", { href: link("tables", d.address) }, d.name);
const loadedBy = (row) => (row.clients ? row.clients.map((c) => h("p", clientName(c), h("span.muted.figure", ` ${number(c.load)}/s`))) : "–");
const groupList = (groups) => (!groups ? unknown() : groups.length > 8 ? count(groups.length, "group") : `${groups.length > 1 ? "Groups" : "Group"} ${nodeList(groups)}`);
const more = (total, shown, hint) => total > shown && h("p.muted", `${number(total - shown)} more with less load are not shown. `, hint);

export function tables() {
  const { find = "", keyspace, table: name } = route();
  if (name) return loaded(query("shards", { keyspace, table: name }), shards);
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = link("tables", new FormData(event.target));
  };
  return [
    h("form.card", { onsubmit },
      h("label.wide", "Find a table or keyspace", h("input", { name: "find", value: find, placeholder: "part of a name", autocomplete: "off" })), h("button.primary", "Find"),
      h("div.note", explanation())),
    loaded(query("tables", { find }), (page) => {
      const most = peak([...page.tables, ...page.keyspaces]);
      const tableCard = h("section.card.load", { id: "tables" }, heading("Tables", `${count(page.total_tables, "table")} · busiest first · sizes include history`),
        page.tables.length ? table(["Table", "In keyspace", "Load/s", "Calls/s", "Busiest clients", "Size", "Shards", "Stored in", ""], page.tables.map((t) =>
          [shardLink(t), t.keyspace, ...rateCells(t, most), loadedBy(t), size(t.bytes), t.shards ? [!page.complete && "at least ", number(t.shards)] : "–", groupList(t.groups), browseLink(t)]))
          : empty("No tables", find ? "No table has that text in its name." : ["Create one with ", h("code", "tagma table create"), "."]),
        more(page.total_tables, page.tables.length, "Find one by its name."));
      const keyspaceCard = page.keyspaces.length > 0 && h("section.card.load", { id: "plain-keyspaces" },
        heading("Keyspaces", `${count(page.total_keyspaces, "keyspace")} · busiest first · without their tables`),
        table(["Keyspace", "Load/s", "Calls/s", "Busiest clients", "Size", "Stored in", ""], page.keyspaces.map((k) =>
          [[k.name, k.name.endsWith("/tables") && h("span.muted", " (a list of table names)")], ...rateCells(k, most), loadedBy(k), size(k.bytes), groupList(k.groups), browseLink(k)])),
        more(page.total_keyspaces, page.keyspaces.length, "Find one by its name."));
      return [
        gaps(page),
        !page.complete && h("p.advice.warn", "Some groups have not listed their keyspaces, so tables may be missing, or larger than shown."),
        page.claims > 0 && h("p.advice", `${count(page.claims, "node")} ${page.claims > 1 ? "report" : "reports"} further load that no other replica confirms. See `, h("a", { href: "#clients" }, "Clients"), "."),
        tableCard, keyspaceCard,
      ];
    }),
  ];
}

function shards(page) {
  const t = page.table;
  const most = peak(page.shards);
  const split = page.shards.some((s) => s.place.includes("/"));
  return [
    gaps(page),
    h("section.card.load", { id: "table" }, heading(`Table ${t.name}`, `in keyspace ${t.keyspace}`, browseLink(t), h("a", { href: "#tables" }, "All tables")),
      table(["Load/s", "Calls/s", "Busiest clients", "Size", "Stored in"], [[...rateCells(t, peak([t])), loadedBy(t), size(t.bytes), groupList(t.groups)]]),
      explanation()),
    h("section.card.load", { id: "shards" }, heading("Shards", `${page.complete ? "" : "at least "}${count(page.total, "shard")} · busiest first · each holds part of the keys${split ? " · when shard 3/0 splits, it becomes 3/00 and 3/01" : ""}`),
      !page.complete && h("p.advice.warn", "Some groups do not answer, so shards may be missing."),
      !page.placed && h("p.advice", "The console cannot read this table now, or with its key. So this list also has the shards that have split, which are almost empty."),
      table(["Shard", "Load/s", "Calls/s", "Size", "Group", "Internal name"], page.shards.map((s) =>
        [s.place || "–", ...rateCells(s, most), size(s.bytes), groupName(s.group), h("code.muted", s.keyspace)])),
      more(page.total, page.shards.length, ["See ", h("code", "tagma table describe"), "."])),
  ];
}

function target(d) {
  const [name, kind] = plainName(d);
  return h("p", d.table ? shardLink(d) : name, kind, h("span.muted.figure", ` · ${number(d.load)}/s`));
}

export const clients = () =>
  loaded(query("clients"), (page) => {
    const most = peak(page.clients);
    return [
      gaps(page),
      h("section.card.load", { id: "clients" }, heading("Busiest clients", "by client key · a gateway's users share its key · the console's own checks count too"),
        page.clients.length ? table(["Client", "Client key", "Load/s", "Calls/s", "Where the load goes"], page.clients.map((c) =>
          [c.name ? h("b", c.name) : h("span.muted", "unnamed"), shortKey(c.key), ...rateCells(c, most),
            c.targets.length ? [c.targets.map(target), c.others > 0 && h("p.muted", `and ${number(c.others)} more`)] : h("span.muted", "a little to many keyspaces")]))
          : page.known && empty("No client has caused any load", "New load appears here within 20 seconds."),
        more(page.total, page.clients.length, ["See ", h("code", "tagma client ls"), "."]),
        explanation()),
      page.claims.length > 0 && h("div.load", { id: "claims" }, card("Reported by one node alone", "not included in any figure above",
        h("p.muted", "Some reads, such as verified reads, go to so few replicas that the others cannot confirm them. A lying node can also invent such a report, and the names in it."),
        table(["Reported by", "Group", "Client", "Table or keyspace", "Load/s", "Calls/s", ""], page.claims.map((c) =>
          [`Node ${c.node}`, groupName(c.group), clientName(c.client), plainName(c.target), number(c.target.load), number(c.target.calls), badge("warn", "unconfirmed")])))),
    ];
  });
