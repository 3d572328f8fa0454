package cluster

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

// requirePuts requires that the keyspaces of some clients take a small put, or that all refuse it.
func (w *world) requirePuts(accepted bool, when string, users ...*client) {
	w.settle()
	w.await("the policy", w.caughtUp())
	for _, c := range users {
		o := c.begin(increment)
		w.await("a put", c.idle)
		w.require(o.refused != accepted, "quota: a put to %s is refused: %t, %s", c.space.name, o.refused, when)
	}
}

func (w *world) awaitVerdict(reached bool) {
	w.within(40*second, fmt.Sprint("a quota to be reached: ", reached), func() bool { return w.truth.dir.Policy.Quotas[0].Reached == reached })
}

// requireVerdictStays has a liar in group 0 state the opposite verdict, and send reports that support it.
func (w *world) requireVerdictStays(a *liar, why string, change func()) {
	p := w.truth.dir.Policy
	opposite := []byte{1 - p.Quotas.Verdict()[0]}
	change()
	for range 8 {
		r := a.n.replica(0)
		a.state(r, &control.Witness{Epoch: r.cfg.Epoch, Statements: []control.Statement{control.NewStatement(control.TopicQuotas, 0, p.Number+1, opposite)}})
		for _, g := range w.truth.dir.LiveGroups() {
			report := w.truth.ledger(g.ID).state().Report
			report.Number, report.Quotas = report.Number+1, nil
			report.Quotas.Add(p.Quotas, w.truth.spaces[0].name, int64(opposite[0])<<40)
			for _, id := range firstFour {
				w.net.send(a.n.key, w.nodes[id].key, control.Packet{Group: g.ID, Body: &control.Report{LoadReport: report}}.Frame(w.cluster()))
			}
		}
		w.sleep(2 * second)
	}
	w.net.drop = nil
	w.sleep(4 * second)
	w.require(w.truth.dir.Policy.Number == p.Number, "quota: the verdict has changed %s", why)
}

// moveUnreported moves a keyspace, and keeps the reports of one of its groups from group 0.
func (w *world) moveUnreported(k *keyspace, target, silent uint64) {
	w.net.drop = func(_, _ *node, f *wire.Frame) bool { return f.Group == silent && carries(f, &control.Report{}) }
	w.move(k, target)
	w.await("the move", func() bool { return w.truth.dir.Owner(k.name).ID == target })
}

// sharedQuota: keyspaces in two groups share a quota, through moves, restarts and a liar in every group.
func sharedQuota(w *world) {
	s := overlapping("move-page-bytes", "8KiB")
	s.nodes, s.groups = 7, [][]int{firstFour, {3, 4, 5, 6}, {4, 5, 6, 3}}
	w.found(s)
	faulty := &liar{n: w.nodes[3]}
	faulty.n.liar = faulty
	a, b, name := w.user(w.truth.spaces[0]), w.user(w.truth.spaces[1]), []byte("bystander")
	bystander := w.user(w.truth.addNamed(name, w.truth.ledger(w.truth.dir.Owner(name).ID)))
	fill := slices.Repeat([]workload{kibibyte}, 10)
	a.do(fill...)
	bystander.do(fill...)
	w.configure("quota:space-*", "16KiB")
	w.await("the first reports", func() bool { return len(w.truth.loads) == 3 })
	w.requireVerdictStays(faulty, "while two reports had the same keyspace", func() { w.moveUnreported(a.space, 2, 1) })
	w.requirePuts(true, "below the quota", a, b)

	b.do(fill...)
	w.awaitVerdict(true)
	w.requireVerdictStays(faulty, "while no report had a keyspace", func() { w.moveUnreported(a.space, 1, 1) })
	w.hold(0, 1, 2, 4, 5, 6)
	w.release()
	w.requirePuts(false, "above the quota", a, b)
	w.requirePuts(true, "outside the quota", bystander)

	w.configure("quota:space-*", "1MiB")
	w.requirePuts(true, "after the quota has risen", a, b)
	w.configure("quota:space-*", "16KiB")
	w.awaitVerdict(true)
	w.requirePuts(false, "after the quota has fallen", a, b)
	b.do(readAll, func(*client, int64) kv.Op { return kv.DeleteRange{Interval: kv.Prefix([]byte("row"))} })
	b.do(func(*client, int64) kv.Op { return kv.DeleteRange{Interval: kv.Key(counterKey)} })
	b.do(compaction)
	w.awaitVerdict(false)
	w.requirePuts(true, "after a compaction", a, b)
}

// tableQuota: a table reaches its quota after a split. It compacts itself later, which releases
// the quota without any request.
func tableQuota(w *world) {
	w.found(withTable(overlapping(), "table-history", "50s"))
	t := w.newTable(1, 1, nil)
	w.configure(directory.QuotaSetting+t.header.Home+"*", "16KiB")
	t.fill(10, 1000)
	w.sleep(10 * second)
	t.order(t.root(), 1)
	policy := w.truth.dir.Policy.Number
	w.awaitStep("split recorded")
	w.move(t.leaves()[0], 0)
	w.sleep(15 * second)
	w.require(w.truth.dir.Policy.Number == policy, "quota: a split has counted a shard twice")
	put := func(valueBytes int, accepted bool) {
		w.await("the policy", w.caughtUp())
		t.put([]byte("history"), valueBytes, 0, func(r kv.Result) {
			w.require((r.Code == kv.CodeOK) == accepted, "quota: a put to the table ends with %v", r.Code)
		})
		w.await("a put", t.idle)
	}
	put(8000, true)
	w.awaitVerdict(true)
	put(0, false)
	key := []byte("history")
	t.route(key, func(*client, int64) kv.Op { return kv.DeleteRange{Interval: kv.Key(key)} }, func(kv.Result) {})
	w.await("the deletion", t.idle)
	k := t.shardOf(key)
	t.route(key, func(*client, int64) kv.Op { return kv.DeleteRange{Interval: kv.Prefix([]byte("row"))} }, func(kv.Result) {})
	full := k.owner.bytesOf(k)
	w.await("the compaction", func() bool { return k.owner.bytesOf(k) < full-7000 })
	w.within(5*second, "the release of the quota", func() bool { return !w.truth.dir.Policy.Quotas[0].Reached })
	put(0, true)
}

// hasSessions reports whether the keyspace's owner has a session's record or result.
func (k *keyspace) hasSessions() bool {
	return slices.ContainsFunc(slices.Sorted(maps.Keys(k.owner.rows[k])), func(key string) bool {
		return key[sha256.Size] != partMachine && (key[keyHead] == 1 || key[keyHead] == 2)
	})
}

// sweptSessions: the sessions of an idle key and of a revoked one expire while a sealed move waits.
// They are deleted after it, no replayed request executes again, and all groups come to rest.
func sweptSessions(w *world) {
	s := apart()
	s.expiry = 12 * second
	w.found(s)
	k := w.truth.spaces[0]
	signer := w.users[0]
	idle, revoked := w.user(k), w.user(k)
	first := idle.begin(increment)
	revoked.do(increment)
	w.command(&directory.RevokeClient{Key: revoked.key})
	w.await("the first put", idle.idle)
	idle.close()
	revoked.close()
	w.move(k, 2)
	w.await("the seal", func() bool { return k.owner == nil })
	w.hold(8, 9)
	w.sleep(2 * s.expiry)
	w.release()
	w.settle()
	w.await("the sessions to be deleted", func() bool { return !k.hasSessions() })
	w.sleep(3 * s.expiry)
	slots := w.Coverage["slots"]
	w.sleep(3 * s.expiry)
	w.require(w.Coverage["slots"] == slots, "I10: groups without sessions still order slots")

	w.restartWithClocks(func(*node) millis { return -w.now }) // the first request is recent again
	cfg := w.truth.dir.Groups[2].Config(w.first.Config)
	replay := message.NewRequest(cfg, signer, message.Request{Keyspace: k.name, Session: idle.session, Number: 1}, [][]byte{first.bytes})
	for _, member := range cfg.Members {
		w.net.send(idle.key, member, replay.Frame())
	}
	w.sleep(2 * second)
	w.require(!k.hasSessions(), "I3: a deleted session was opened again")
	w.restartWithClocks(func(*node) millis { return 0 })
	w.newClient(k, signer).do(increment)
}
