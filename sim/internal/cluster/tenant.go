package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/wideops"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	tenantStream   = variationStream + 64
	tenantPrefix   = "tenant"
	tenantRequests = 4

	// tenantRest is longer than any deadline, retention or short lease that a request can start.
	tenantRest = 75 * second
)

// Work is counted in written rows. A slot counts as slotWork, and so many bytes between nodes as
// one: 1 KiB from each member of a group to each member of another.
const (
	slotWork     = 4
	trafficBytes = 16 << 10

	// maxAmplification bounds the work that follows from requests, relative to what they pay.
	maxAmplification = 8
	// baseWork covers the bystander, and one slot a second for the checks of a lease.
	baseWork = 512
)

// tenant is a client key that is confined to its own keyspaces, and sends the requests of a
// wideops.Habit. It has one rule, which knows nothing of any operation.
//
// A node's shares hold a client to what it pays at once: the size of its requests, and the rows that
// its operations write. All other rows, slots and bytes between nodes, in any group and at any
// later time, must stay within a multiple of that. They are counted at the stores and the links.
//
// The methods of a nil tenant do nothing.
type tenant struct {
	w      *world
	signer auth.Signer

	paid               int
	rows, slots, bytes int // that it has not paid for
}

// hostileTenant runs one habit beside a correct client, in one group or in two. The seed selects the
// habit's main operation, so successive seeds cover them all.
func hostileTenant(w *world) {
	t, d, s := &tenant{w: w, signer: w.newKey()}, newDice(w.seed, tenantStream), overlapping()
	if d.oneIn(2) {
		s.nodes, s.groups = len(firstFour), s.groups[:1]
	}
	habit := wideops.New(wideops.Options{Client: t.signer.Public(), Prefix: tenantPrefix, Lead: int(w.seed % uint64(wideops.Kinds())), RequestBytes: 128 << 10, Choose: d.IntN})
	t.follow(s, habit, func() millis { return d.Int64N(2 * second) })
}

// requestSource is a wideops.Habit, or the requests of a directed test.
type requestSource interface {
	Next(now int64) wideops.Request
}

// follow founds a cluster, sends it some requests with pauses between them, and checks the rule.
func (t *tenant) follow(s setup, habit requestSource, pause func() millis) {
	w := t.w
	w.tenant = t
	w.found(s)
	bystander := w.user(w.truth.spaces[0])
	bystander.do(increment)
	t.paid, t.rows, t.slots, t.bytes = 0, 0, 0, 0
	for range tenantRequests {
		t.send(habit.Next(startWall + w.now))
		bystander.begin(increment)
		w.within(second, "a write beside the hostile tenant", bystander.idle)
		w.sleep(pause())
	}
	w.sleep(tenantRest)
	caused := t.rows + slotWork*t.slots + t.bytes/trafficBytes
	w.logf("the tenant has paid %d and caused %d: %v", t.paid, caused, habit)
	w.require(caused <= baseWork+maxAmplification*t.paid, "overload: requests that paid for %d rows caused %d more, %d slots and %d kB between nodes: %v",
		t.paid, t.rows, t.slots, t.bytes/1000, habit)
	w.require(w.Coverage["tenant requests executed"] > 0, "setup: no request of the tenant has executed")
	w.requireNoViewChange()
}

func (t *tenant) enrol(p *directory.Policy) {
	if t != nil {
		p.Put(directory.Client{Key: t.signer.Public(), Rights: directory.AdminAt(p.Protocol), Keyspaces: []string{tenantPrefix + "*"}})
		t.w.net.endpoints[t.signer.Public()] = t
	}
}

// send sends a request once, in a session of its own.
func (t *tenant) send(r wideops.Request) {
	w := t.w
	var ops [][]byte
	for _, op := range r.Ops {
		ops = append(ops, op.Encode())
	}
	q := message.NewRequest(w.first.Config, t.signer, message.Request{Keyspace: []byte(r.Keyspace), Session: w.newSession(), Number: 1}, ops)
	t.paid += r.Price()
	for _, id := range w.truth.dir.Owner(q.Keyspace).Seats.Nodes {
		w.net.send(q.Client, w.nodes[id].key, q.Frame())
	}
}

func (*tenant) receive(auth.PublicKey, *wire.Frame) bool { return true }

// owns reports whether a keyspace exists only because of the tenant. It has no reference copy, but
// the replicas must still agree on it.
func (t *tenant) owns(hash wire.Digest) bool {
	return t != nil && hash != clusterHash && !slices.ContainsFunc(t.w.truth.spaces, func(k *keyspace) bool { return k.hash == hash })
}

// executed is told of the first execution of each slot.
func (t *tenant) executed(s *slot) {
	if t == nil {
		return
	}
	t.slots, t.rows, t.paid = t.slots+1, t.rows+s.rows-s.direct, t.paid+s.direct
	if slices.ContainsFunc(s.calls, func(x execution) bool { return x.Principal == t.signer.Public() }) {
		t.w.Coverage["tenant requests executed"]++
	}
}

// sent is told of each frame of a correct node.
func (t *tenant) sent(to auth.PublicKey, f *wire.Frame) {
	if t != nil && t.w.net.node(to) != nil {
		t.bytes += len(f.Raw())
	}
}
