// The key browser.
import { h } from "./dom.js";
import { changed, query, request, route, state } from "./state.js";
import { badge, bytes, empty, heading, link, loaded, table } from "./widgets.js";

const prefixHint = "If you may read only some keys, enter their prefix.";

let receipt = {}; // the last that was asked for

export function keys() {
  const { prefix = "", from = "", key, revision = "" } = route();
  const keyspace = route().keyspace || state.viewer.keyspace;
  const { login } = state.viewer;
  const here = (changes) => link("keys", { keyspace, prefix, from, ...changes });
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = link("keys", new FormData(event.target));
  };
  const largest = ((!login && query("keyspaces")?.value?.list) || []).filter((k) => !k.groups); // a table is no keyspace
  const listed = query("keys", { keyspace, prefix, key: from });
  const denied = listed?.status === 403 && state.viewer.user;
  const needsPrefix = denied && login && !prefix && keyspace === state.viewer.keyspace;
  return [
    h("form.card", { onsubmit },
      h("label", "Keyspace", h("input", { name: "keyspace", value: keyspace, list: "keyspaces", readonly: login, autocomplete: "off" })),
      h("label.wide", "Key prefix", h("input", { name: "prefix", value: prefix, placeholder: "all keys", autocomplete: "off" })),
      h("button.primary", "Browse"),
      h("datalist", { id: "keyspaces" }, largest.map((k) => k.name).sort().map((value) => h("option", { value }))),
      h("p.shortcuts", largest.slice(0, 12).map((k) => k.name).sort().map((name) => h("a", { href: link("keys", { keyspace: name }) }, name)))),
    h("div.halves",
      h("section.card", { id: "key-list" }, needsPrefix ? empty("You may not list all keys", prefixHint) : loaded(listed, (page) => [
        heading("Keys", `at revision ${page.revision}, confirmed by a quorum`),
        page.keys.length
          ? table(["Key", "Revision"], page.keys.map((k) => [h("a.key", { href: here({ key: k.id }), "aria-current": k.id === key }, k.key.text), k.revision]))
          : empty(page.next ? "No keys on this page" : "No keys", prefix ? "Try a shorter prefix." : ["Write one with ", h("code", "tagma put"), ", or choose another keyspace."]),
        h("p.shortcuts", from && h("a", { href: here({ from: "" }) }, "First page"), page.next && h("a", { href: here({ from: page.next }) }, "Next page")),
      ]), denied && !needsPrefix && h("p.muted", prefixHint)),
      h("section.card", { id: "key-history" }, !key ? empty("Select a key", "Its value and its earlier versions appear here.") : [
        heading("History", "newest first", !login && h("button", { id: "receipt", onclick: () => fetchReceipt(keyspace, key) }, "Get a receipt")),
        receipt.keyspace === keyspace && receipt.key === key && loaded(receipt.result, receiptBlock),
        loaded(query("history", { keyspace, key, revision }), (history) => [
          h("p.key", h("b", history.key.text)),
          history.versions.map(versionBlock),
          history.compacted ? h("p.muted", "Older versions have been compacted.") : history.versions.length === 0 && h("p.muted", "This key does not exist."),
          h("p.shortcuts", revision && h("a", { href: here({ key }) }, "Newest versions"), history.older && h("a", { href: here({ key, revision: history.older }) }, "Older versions")),
        ]),
      ])),
  ];
}

async function fetchReceipt(keyspace, key) {
  const asked = (receipt = { keyspace, key });
  changed();
  asked.result = await request("receipt", { keyspace, key });
  changed();
}

const receiptBlock = ({ group, revision, exists, file }) =>
  h("p.advice.good", `A quorum of group ${group} certified this key's ${exists ? "value" : "absence"} at revision ${revision}. `,
    h("a", { download: "receipt.json", href: `data:application/json,${encodeURIComponent(file)}` }, "Download the receipt"),
    ", and check it offline with ", h("code", "tagma receipt verify"), ".");

const versionBlock = ({ version, revision, lease, value }) => [
  h("h3", `Version ${version}`, h("span.muted", ` · revision ${revision} · ${bytes(value.bytes)}`, lease && ` · lease ${lease}`, " "),
    value.escaped && badge("plain", "shown with escapes"), value.cut && badge("warn", "first 64 KiB")),
  h("pre", value.text),
];
