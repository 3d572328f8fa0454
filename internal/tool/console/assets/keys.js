// The key browser.
import { h } from "./dom.js";
import { changed, figuresAreOld, query, refresh, request, route, state } from "./state.js";
import { badge, bytes, clockTime, count, empty, heading, link, loaded, table } from "./widgets.js";

const maxEarlierPages = 20; // whose starts the URL keeps

let receipt = {}; // the last that was asked for

// mayBrowse reports whether the viewer can open a table or a keyspace. A login belongs to one keyspace, and tables have their own users.
export const mayBrowse = (d) => !state.viewer.login || (!d.table && d.address.keyspace === state.viewer.keyspace);

export function keys() {
  const { table: name = "", prefix = "", sort = "", at = "", from = "", back = "", key } = route();
  const source = { keyspace: route().keyspace || state.viewer.keyspace, table: name };
  // A page of a table reads from each of its shards, and the past does not change.
  const listed = query("keys", { ...source, prefix, sort, at, key: from }, { once: !!(name || at || source.keyspace.endsWith("/")) });
  // Paging keeps the time to which an age has resolved.
  const pinned = listed?.value?.at ?? at;
  const here = (changes) => link("keys", { ...source, prefix, sort, at: pinned, from, back, ...changes });
  const noRights = listed?.status === 403 && state.viewer.login && !prefix && !from && !name && source.keyspace === state.viewer.keyspace;
  const itemKey = listed?.value?.item_key;
  return [
    form(source, { prefix, sort, at }, itemKey),
    listed?.value?.at && h("p.advice.warn", { id: "past" }, "This is the past: the data as it was at ", h("b", pinned), ". ",
      listed.value.may_split && "That is before the last upgrade, so a transaction across shards can appear in part. ",
      h("a", { href: here({ at: "", ...(key && { key }) }) }, "Show the present")),
    h("div.halves",
      h("section.card", { id: "key-list" }, noRights ? empty("You may not read any keys", "Ask the user root for a role that may read some.")
        : loaded(listed, (page) => keyList(page, listed.askedAt, source, here))),
      h("section.card", { id: "key-history" }, key ? keyHistory({ ...source, key }, at, here)
        : empty(itemKey ? "Select an item" : "Select a key", `Its ${itemKey ? "attributes" : "value"} and its earlier versions appear here.`))),
  ];
}

function form(source, { prefix, sort, at }, itemKey) {
  const { login } = state.viewer;
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = link("keys", new FormData(event.target));
    refresh("keys", "history");
  };
  const largest = (!login && query("keyspaces")?.value?.list) || [];
  const field = (title, name, value, more) => h("label", title, h("input", { name, value, autocomplete: "off", ...more }));
  const options = (id, names) => h("datalist", { id }, [...new Set(names)].sort().map((value) => h("option", { value })));
  return h("form.card", { onsubmit },
    field("Keyspace", "keyspace", source.keyspace, { list: "keyspaces", readonly: login }),
    !login && field("Table", "table", source.table, { list: "table-names", placeholder: "none" }),
    field(itemKey ? `Partition key (${itemKey[0]})` : "Key prefix", "prefix", prefix, { placeholder: itemKey ? "all items" : "all keys" }),
    (itemKey?.[1] || sort) && field(itemKey?.[1] ? `Sort key (${itemKey[1]})` : "Sort key", "sort", sort, { placeholder: "all items" }),
    field("At a past time", "at", at, { placeholder: "10m, or 2026-03-01T14:05:00Z" }),
    h("button.primary", "Browse"),
    options("keyspaces", largest.map((k) => k.address.keyspace)),
    options("table-names", largest.filter((k) => k.table && k.address.keyspace === source.keyspace).map((k) => k.address.table)),
    shortcuts(largest));
}

const shortcuts = (datasets) =>
  h("p.shortcuts", datasets.filter((k) => !k.name.endsWith("/tables")).slice(0, 12).sort((a, b) => a.name.localeCompare(b.name)).map((k) =>
    h("a", { href: link("keys", k.address), title: k.table && `a table in keyspace ${k.keyspace}` }, k.name, k.table && h("span.muted", " (table)"))));

// showHistory scrolls to the chosen key's card, which a long list may have left above or below the window.
function showHistory() {
  const card = document.getElementById("key-history");
  const { top } = card.getBoundingClientRect();
  if (top < 0 || top > innerHeight / 2) card.scrollIntoView({ block: "center" });
}

// pageLinks keeps the starts of the earlier pages in the URL, because a table can only be read forwards.
function pageLinks(next, here) {
  const { from, back } = route();
  const earlier = back ? back.split(".") : [];
  const pageAt = (start, before) => here({ from: start, back: before.slice(-maxEarlierPages).join(".") });
  return h("p.shortcuts", from && h("a", { href: pageAt("", []) }, "First page"),
    earlier.length > 0 && h("a", { id: "previous", href: pageAt(earlier.at(-1), earlier.slice(0, -1)) }, "Previous page"),
    next && h("a", { href: pageAt(next, from ? [...earlier, from] : []) }, "Next page"));
}

function keyList(page, askedAt, source, here) {
  const { prefix, key } = route();
  const choose = (k, text) => h("a.key", { href: here({ key: k.id }), "aria-current": k.id === key, onclick: showHistory }, text);
  const noun = page.item_key ? "items" : "keys";
  const inTable = page.revision === "0";
  const age = figuresAreOld() && !page.at ? `as of ${clockTime(askedAt)}, and may be old` : `confirmed by a quorum at ${clockTime(askedAt)}`;
  return [
    heading(page.item_key ? "Items" : "Keys", `${!inTable ? `at revision ${page.revision}` : page.item_key ? "of a DynamoDB table, in scan order" : "of all shards"}, ${age}`,
      inTable && !page.at && h("button", { id: "refresh", onclick: () => refresh("keys", "history") }, "Refresh")),
    page.limited && h("p.muted", `This list has only the keys that user ${state.viewer.user} may read.`),
    !page.keys.length ? empty(page.next ? `No ${noun} on this page` : `No ${noun}`, prefix && (page.item_key ? "Enter a whole partition key." : "Try a shorter prefix."))
      : page.item_key ? table([...page.item_key, "Other attributes"], page.keys.map((k) => itemRow(k, page.item_key.length, choose)))
        : table(["Key", inTable ? "Revision in its shard" : "Revision"], page.keys.map((k) => [choose(k, k.key.text), k.revision])),
    !page.keys.length && !inTable && !prefix && !page.next && !page.limited && !state.viewer.login && relatedTables(source.keyspace),
    page.skipped > 0 && h("p.muted", `This page leaves out ${count(page.skipped, "row")} without a valid item.`),
    pageLinks(page.next, here),
  ];
}

// relatedTables helps who has opened an empty keyspace, and meant a table of that name or in that keyspace.
function relatedTables(keyspace) {
  const found = query("tables", { find: keyspace })?.value?.tables ?? [];
  return found.length ? h("div", { id: "related" }, h("p.muted", "A table keeps its keys apart from its keyspace. Open one of these tables:"), shortcuts(found))
    : h("p.muted", "Write a key with ", h("code", "tagma put"), ", or choose another keyspace.");
}

const valueText = ({ text, cut }) => (cut ? `${text}…` : text);
const omittedAttributes = (item) => item.others > 0 && h("span.muted", `and ${count(item.others, "more attribute")}`);

const itemRow = (k, keyLength, choose) => [
  ...k.item.attributes.slice(0, keyLength).map((a) => h(a.value.bytes <= 20 ? "span.short" : "span", choose(k, valueText(a.value)))),
  [k.item.attributes.slice(keyLength).map((a) => h("span.attribute", h("span.muted", `${a.name}: `), valueText(a.value))), omittedAttributes(k.item)],
];

function keyHistory(subject, at, here) {
  const { key, revision = "" } = route();
  const id = JSON.stringify(subject);
  return [
    heading("History", "newest first", !state.viewer.login && !at && h("button", { id: "receipt", onclick: () => fetchReceipt(id, subject) }, "Get a receipt")),
    receipt.id === id && !at && loaded(receipt.result, receiptBlock),
    loaded(query("history", { ...subject, at, revision }, { once: !!at }), (history) => [
      !history.versions[0]?.item && h("p.key", h("b", history.key.text)),
      history.versions.map(versionBlock),
      history.restored && h("p.muted", `A restore or a recovery at revision ${history.restored} may have lost versions from before it.`),
      history.compacted ? h("p.muted", history.complete_from ? `Versions before revision ${history.complete_from} may have been compacted.` : "Older versions have been compacted.")
        : history.versions.length === 0 && h("p.muted", at ? "This key did not exist then." : "This key does not exist."),
      h("p.shortcuts", revision && h("a", { href: here({ key }) }, "Newest versions"), history.older && h("a", { href: here({ key, revision: history.older }) }, "Older versions")),
    ]),
  ];
}

async function fetchReceipt(id, subject) {
  const asked = (receipt = { id });
  changed();
  asked.result = await request("receipt", subject);
  changed();
}

const receiptBlock = ({ group, revision, exists, file }) =>
  h("p.advice.good", `A quorum of group ${group} certified this key's ${exists ? "value" : "absence"} at revision ${revision}. `,
    h("a", { download: "receipt.json", href: `data:application/json,${encodeURIComponent(file)}` }, "Download the receipt"),
    ", and check it offline with ", h("code", "tagma receipt verify"), ".");

const causes = { ttl: "for its TTL, by", "lease-revoked": "with its lease, by", "lease-expired": "when its lease expired; put by", recovery: "in a recovery, from a put by" };

const writerLine = (w) =>
  h("p.muted.writer", !w ? "Writer unknown" : [`${w.time} · ${causes[w.cause] ?? "by"} `, w.name && h("b", `${w.name} `), w.client ? h("code", w.client) : "an unknown client",
    w.user && [w.delegated ? " on behalf of user " : " as user ", h("b", w.user)]]);

const versionBlock = (v) => (v.version ? putBlock(v) : [h("h3", "Deleted", h("span.muted", ` · revision ${v.revision}`)), writerLine(v.writer)]);

const putBlock = ({ version, revision, lease, value, item, writer }) => [
  h("h3", `Version ${version}`, h("span.muted", ` · revision ${revision} · ${bytes(value.bytes)}`, lease && ` · lease ${lease}`, " "),
    value.escaped && badge("plain", "shown with escapes"), value.cut && badge("warn", "first 64 KiB")),
  writerLine(writer),
  item ? itemBlock(item) : h("pre", value.text),
];

const typeNames = { S: "string", N: "number", B: "binary, base64", BOOL: "boolean", NULL: "null", L: "list", M: "map", SS: "string set", NS: "number set", BS: "binary set" };

const itemBlock = (item) =>
  h("div.item", table(["Attribute", "Type", "Value"], item.attributes.map((a) =>
    [a.name, h("span.muted", typeNames[a.type]), [h("p.key.lines", valueText(a.value)), a.value.escaped && badge("plain", "shown with escapes")]])), omittedAttributes(item));
