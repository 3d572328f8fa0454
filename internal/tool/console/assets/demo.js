// The buttons that only a demo has.
import { h } from "./dom.js";
import { changed, pause, request, state } from "./state.js";
import { prose } from "./widgets.js";

const actions = {
  kill: ["Kill", "Killing", "Stop the process with SIGKILL"],
  corrupt: ["Corrupt", "Corrupting", "Restart the node so that it signs false results"],
  restart: ["Restart", "Restarting", "Restart the node as an honest one"],
  replace: ["Replace", "Replacing", "Retire the node's key and start a new node in its place"],
  add: ["Add node", "Adding a", "Start another node, over which the data spreads"],
};

let progress = "";
let failure = "";
let traffic = null; // identifies the running loop

// button returns the button of an action. A primary one is the action that the user most likely wants.
function button(action, node = "", { primary = false, id = `${action}${node}`, label = actions[action][0] } = {}) {
  const [, doing, title] = actions[action];
  const onclick = async () => {
    [progress, failure] = [`${doing} node ${node}`.trim() + "…", ""];
    changed();
    [progress, failure] = ["", (await request(`demo/${action}`, { node }, "POST")).error];
    changed();
  };
  return h(primary ? "button.primary" : "button", { id, title, onclick, disabled: !!progress }, label);
}

async function toggleTraffic() {
  const run = (traffic = traffic ? null : Symbol());
  changed();
  for (; run && traffic === run; await pause(250)) {
    if (!document.hidden) await request("demo/traffic", {}, "POST");
  }
}

export const nodeButtons = (id, verdict) =>
  state.activity.demo && h("div.buttons", button("kill", id), verdict === "lying" ? button("replace", id, { primary: true }) : button("corrupt", id), button("restart", id));

// clusterButtons returns the banner's buttons. While a node lies, the main one replaces it.
export const clusterButtons = (liar, isReplaced) =>
  state.activity?.demo && h("div.buttons",
    h("button", { id: "traffic", title: "Write and read keys in the keyspaces tagma-sample-*", onclick: toggleTraffic }, traffic ? "Stop traffic" : "Start traffic"),
    button("add", "", { primary: liar === undefined }),
    liar !== undefined && button("replace", liar, { primary: true, id: "remedy", label: isReplaced ? `Give node ${liar} a new key` : `Replace node ${liar}` }));

// showFailure keeps an error in view until the user dismisses it.
export function showFailure(error) {
  failure = error;
  changed();
}

export function toast() {
  const onclick = () => showFailure("");
  return failure ? h("div.bad", h("p", prose(failure)), h("button", { onclick }, "Dismiss")) : progress && h("div.plain", progress);
}
