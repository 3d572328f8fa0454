// What the page knows of the cluster, and the requests that keep it current.
import { percent, sum } from "./widgets.js";

export const hashSpace = 2 ** 32;
const chartMillis = 120_000;
const maxEvents = 100;
// With these, the page says within 10 s that its figures are old.
const maxAgeMillis = 9000;
const heartbeatMillis = 2000;
const heartbeatTimeoutMillis = 5000;

const noAnswer = "the console's process does not answer; check that `tagma console` or `tagma demo` still runs";

export const state = {
  viewer: null, // who is logged in, and what they may see
  needsLogin: false,
  activity: null,
  health: null,
  failures: new Map(), // by path: why the last request of a poll has failed
  askedAt: new Map(), // by path: when the requests began that have brought the two above
  heardAt: Date.now(), // when the console's process last answered
  verdicts: new Map(), // by node ID: its worst replica
  liars: new Map(), // by node ID: the key with which it has lied, and when the page saw it replaced
  samples: [],
  events: [], // newest first
  transfers: [], // ranges and replicas that have moved, newest first
};

export const changed = () => dispatchEvent(new Event("statechange"));
export const pause = (millis) => new Promise((resolve) => setTimeout(resolve, millis));

// failure returns why the page is not connected, if it is not.
export const failure = () => [...state.failures.values()].find(Boolean);

// oldSince returns the time of the figures, if that is not recent. A request that hangs gives no error for a long time.
// With a path, it considers only the figures of that poll.
export function oldSince(path) {
  const oldest = Math.min(state.heardAt, ...(path ? [state.askedAt.get(path)] : state.askedAt.values()));
  return failure() || Date.now() - oldest > maxAgeMillis ? oldest : undefined;
}

export function route() {
  const [view, query] = location.hash.slice(1).split("?");
  return { ...Object.fromEntries(new URLSearchParams(query)), view };
}

// request resolves to {value} or {error, status}. When a session ends, it reloads the page, which
// then holds nothing of the cluster.
export async function request(path, parameters = {}, method = "GET", body = undefined) {
  try {
    const response = await fetch(`api/${path}?${new URLSearchParams(parameters)}`, { method, body });
    if (response.status === 401 && state.viewer) location.reload();
    else if (response.status === 401) state.needsLogin = true;
    return response.ok ? { value: await response.json() } : { error: (await response.text()).trim(), status: response.status };
  } catch {
    return { error: noAnswer };
  }
}

const queries = new Map(); // by path

// query returns the last outcome of a request, and repeats the request in the background
// when that is a few seconds old. So only what the current view shows is fetched.
// A request that is too expensive to repeat is sent once for each visit to its view, unless the cluster fails it.
export function query(path, parameters = {}, { once = false } = {}) {
  const id = JSON.stringify(parameters);
  const outdated = queries.get(path)?.used < performance.now() - 8000; // from an earlier visit to the view
  if (queries.get(path)?.id !== id || outdated) queries.set(path, { id, expires: 0 });
  const q = queries.get(path);
  q.used = performance.now();
  if (q.expires <= performance.now()) {
    const [began, askedAt] = [performance.now(), Date.now()];
    q.expires = Infinity;
    request(path, parameters).then((result) => {
      const now = performance.now();
      const final = once && (result.value || result.status < 500);
      Object.assign(q, { result: { ...result, askedAt }, used: now, expires: final ? Infinity : now + Math.max(3000, now - began) });
      changed();
    });
  }
  return q.result;
}

// refresh makes the next queries of some paths ask again.
export function refresh(...paths) {
  for (const path of paths) queries.delete(path);
  changed();
}

async function poll(path, interval, take) {
  for (; ; await pause(interval)) {
    if (document.hidden) continue;
    const began = Date.now();
    const { value, error } = await request(path);
    state.failures.set(path, error);
    if (value) take(value, began);
    changed();
  }
}

// watchProcess asks for a file, because that needs no answer from the cluster.
async function watchProcess() {
  for (; ; await pause(heartbeatMillis)) {
    if (document.hidden) continue;
    const answered = await fetch("icon.svg", { method: "HEAD", cache: "no-store", signal: AbortSignal.timeout(heartbeatTimeoutMillis) }).then(() => true, () => false);
    if (answered) state.heardAt = Date.now();
    state.failures.set("process", !answered && noAnswer);
  }
}

// watchAge redraws the page when its figures become old, which no answer announces.
async function watchAge() {
  for (let shown; ; await pause(250)) {
    const now = [oldSince(), failure()].join();
    if (now !== shown) changed();
    shown = now;
  }
}

export async function startPolling() {
  watchProcess();
  watchAge();
  for (; ; await pause(1000)) {
    const { value, error } = await request("session");
    state.viewer = value;
    state.failures.set("session", error);
    changed();
    if (state.needsLogin) return;
    if (value) break;
  }
  if (state.viewer.login) poll("session", state.viewer.cluster ? 5000 : 2000, takeSession);
  if (!state.viewer.cluster) return;
  state.askedAt.set("activity", Date.now()).set("health", Date.now());
  poll("activity", 1000, takeActivity);
  poll("health", 2000, takeHealth);
}

function record(list, entry) {
  list.unshift({ time: new Date().toLocaleTimeString("en-GB"), ...entry });
  list.splice(maxEvents);
}

const note = (text, verdict) => record(state.events, { text, verdict });

function takeSession(now) {
  if (now.cluster !== state.viewer.cluster) location.reload();
  state.viewer = now;
}

function takeActivity(now, askedAt) {
  state.askedAt.set("activity", askedAt);
  const before = state.activity ?? now;
  if (before.cluster !== now.cluster) location.reload();
  state.activity = now;
  if ((now.measured || state.samples.length) && now.time !== state.samples.at(-1)?.time) {
    const total = (field) => (now.measured ? sum(now.groups, (g) => g[field]) : null);
    const lost = new Set(state.health?.groups.filter(unavailable).map((g) => g.group)); // their latencies are from before that
    const slowest = (field) => Math.max(0, ...now.groups.filter((g) => !lost.has(g.group)).map((g) => g[field])) / 1000 || null;
    state.samples = state.samples.filter((s) => s.time > now.time - chartMillis);
    state.samples.push({ time: now.time, writes: total("writes"), reads: total("reads"), latency: slowest("p99_us"), p50: slowest("p50_us") });
  }
  const known = new Map(before.nodes.map((n) => [n.id, n]));
  for (const n of now.nodes) {
    if (!known.has(n.id)) note(`Node ${n.id} was added`);
    else if (known.get(n.id).key !== n.key) note(`Node ${n.id} has a new key`);
    if (n.convicted && !known.get(n.id)?.convicted) note(`Node ${n.id} was convicted of lying`, "lying");
    noteLiar(n);
    if (n.convicted && n.groups.length < known.get(n.id)?.groups.length) note(`Node ${n.id} lost a replica, and has ${n.groups.length || "none"} left`, "ok");
  }
  noteTransfers(ownership(before), ownership(now));
  noteNewReplicas(before, now);
}

// noteLiar follows a node from its lie to its replacement, after which the cluster's state has no trace of it.
function noteLiar(n) {
  const liar = state.liars.get(n.id);
  if (n.convicted || (!liar && state.verdicts.get(n.id)?.verdict === "lying")) state.liars.set(n.id, { key: n.key });
  else if (liar && liar.key !== n.key) liar.replacedAt ??= Date.now();
}

function noteNewReplicas(before, now) {
  const members = new Map(before.groups.map((g) => [g.group, g.nodes]));
  for (const { group, nodes, share } of now.groups) {
    for (const node of nodes.filter((id) => members.has(group) && !members.get(group).includes(id))) {
      record(state.transfers, { source: group, node, share });
      note(`Node ${node} received a replica of group ${group}`);
    }
  }
}

// ownership lists the ranges of the hash space in order, each with its group.
export const ownership = (activity) =>
  activity.groups.flatMap(({ group, ranges }) => (ranges ?? []).map((r) => ({ ...r, group }))).sort((a, b) => a.lo - b.lo);

function noteTransfers(before, now) {
  for (let i = 0, j = 0; i < before.length && j < now.length; ) {
    const [a, b] = [before[i], now[j]];
    const share = (Math.min(a.hi, b.hi) - Math.max(a.lo, b.lo)) / hashSpace;
    if (share > 0 && a.group !== b.group) {
      record(state.transfers, { source: a.group, target: b.group, share });
      note(`${percent(share)} of the hash space moved from group ${a.group} to group ${b.group}`);
    }
    if (a.hi <= b.hi) i++;
    else j++;
  }
}

export const severity = (replica) => ["unknown", "ok", "slow", "repairing", "diverged", "silent", "down", "lying"].indexOf(replica?.verdict);

// unseen reports whether the console reaches too little of a group to judge it. The trouble may be its own.
export const unseen = (g) => g.state === "unknown" || !!g.unconfirmed;

// unavailable reports whether a group cannot order requests.
export const unavailable = (g) => ["no quorum", "not answering", "states differ"].includes(g.state) && !unseen(g);

// lacksQuorum reports whether some group cannot confirm its figures to the console.
export const lacksQuorum = () =>
  state.health ? state.health.groups.some((g) => unavailable(g) || unseen(g)) : !!state.viewer?.unconfirmed;

// figuresAreOld reports whether the page says that some or all of its figures are old.
export const figuresAreOld = () => !!oldSince() || lacksQuorum();

function takeHealth(now, askedAt) {
  state.askedAt.set("health", askedAt);
  const verdicts = new Map();
  for (const r of now.groups.flatMap((g) => g.replicas)) if (severity(r) > severity(verdicts.get(r.id))) verdicts.set(r.id, r);
  for (const l of now.liars) if (l.standing !== "alleged" && !verdicts.has(l.node)) verdicts.set(l.node, { id: l.node, verdict: "lying", reason: l.reason });
  for (const [id, { verdict }] of verdicts) {
    if (verdict !== (state.verdicts.get(id)?.verdict ?? "ok") && verdict !== "unknown") note(`Node ${id} is ${verdict}`, verdict);
  }
  const known = new Map(state.health?.groups.map((g) => [g.group, g]));
  for (const g of now.groups) {
    const before = known.get(g.group) ?? g;
    if (unavailable(g) && !unavailable(before)) note(`Group ${g.group} lost its quorum`, "down");
    if (!unavailable(g) && !unseen(g) && unavailable(before)) note(`Group ${g.group} has a quorum again`, "ok");
    if (!unavailable(g) && g.primary >= 0 && g.primary !== before.primary) note(`Node ${g.primary} became the primary of group ${g.group}`);
  }
  Object.assign(state, { health: now, verdicts });
}
