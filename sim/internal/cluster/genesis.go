package cluster

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// setup describes the cluster that a scenario starts with.
type setup struct {
	nodes     int
	groups    [][]int // their nodes; they own equal shares
	large     bool    // it has the planner's groups, and only the nodes of group 0 start before release
	keyspaces int
	clients   int         // keys; 0: founderClients
	delegates int         // further keys, which may act for any user
	settings  []string    // names and values, alternating
	version   int         // of the protocol in the genesis, which only an upgrade may follow; 0: the newest
	skew      millis      // between clocks, at most
	expiry    millis      // of sessions; 0: the default
	interval  message.Seq // slots between checkpoints; 0: 16
	custom    *custom     // nil: the key-value machine

	machineVersion int // in the genesis, and the only one that the first program has; 0: 1
}

// genesis is what all participants know from the start.
type genesis struct {
	founding  *directory.Founding
	first     *directory.Epoch // of group 0
	version   int              // of the protocol
	custom    *custom          // may be nil
	sessions  host.SessionLimits
	skew      millis
	operators []auth.Signer // the founder, then those that may be added
	users     []auth.Signer // that no client has taken yet
	delegates []auth.Signer // likewise
}

const founderClients = 12

func (w *world) found(s setup) {
	w.events, w.net = eventQueue{}, newNetwork(w)
	w.tenures, w.memory, w.custom = tenures{}, newMemoryAudit(), s.custom
	w.version, w.sessions, w.skew = cmp.Or(s.version, protocol.Newest), host.DefaultSessions(), s.skew
	w.sessions.Expiry = cmp.Or(s.expiry, w.sessions.Expiry)
	w.operators = []auth.Signer{w.newKey(), w.newKey(), w.newKey()}
	f := &directory.Founding{Operators: []directory.Operator{{Key: w.operators[0].Public()}}, Threshold: 1, Renewal: true,
		Policy: directory.FirstPolicy(w.version)}
	f.Policy.RaiseMachineVersion(s.machineVersion)
	w.build.program = programOf(f.Policy.MachineVersion(), f.Policy.MachineVersion())
	for pair := range slices.Chunk(append([]string{"rebalance", "off", "move-page-bytes", "1KiB"}, s.settings...), 2) {
		w.check(f.Policy.Set(pair[0], pair[1]))
	}
	for i := range cmp.Or(s.clients, founderClients) {
		w.users = append(w.users, w.newKey())
		f.Policy.Put(directory.Client{Key: w.users[i].Public(), Rights: directory.AdminAt(w.version)})
	}
	for i := range s.delegates {
		w.delegates = append(w.delegates, w.newKey())
		f.Policy.Put(directory.Client{Key: w.delegates[i].Public(), Rights: directory.AdminAt(w.version) | directory.Delegate})
	}
	f.Policy.SetOperators(f.Operators)
	w.hostile.enrol(&f.Policy)
	w.tenant.enrol(&f.Policy)
	for id := range s.nodes {
		f.Nodes = append(f.Nodes, w.newNode(id, w.newKey()).identity())
	}
	for i, nodes := range s.groups {
		id, count := uint64(i), uint64(len(s.groups))
		f.Groups = append(f.Groups, directory.FoundingGroup{ID: id, Nodes: nodes, Ranges: directory.Ranges{{Lo: id * directory.Space / count, Hi: (id + 1) * directory.Space / count}}})
	}
	if s.large {
		f.Groups = planner.Layout(f.Nodes, len(firstFour))
	}
	w.check(f.Check())
	params := message.Defaults()
	params.Window, params.Interval = 8, cmp.Or(s.interval, 16)
	params.Log = 2 * params.Interval
	w.variation.varyParams(&params)
	w.founding = f
	w.first = directory.Origin{Members: f.FirstEpoch().Members}.Epoch(&message.Config{Cluster: wire.Digest(w.newKey().Key), Params: params}, 0)
	w.truth = newTruth(w)
	for i := range s.keyspaces {
		w.truth.addKeyspace(f.Groups[(i+1)%len(f.Groups)])
	}
	w.admin = w.newClient(&keyspace{name: pbft.ClusterKeyspace}, w.requestKey(w.operators[0]))
	for _, n := range w.nodes {
		n.held = s.large && n.id >= len(firstFour)
		w.after(0, n.start)
	}
}

// check fails on an error, since the modelled disks never return one.
func (w *world) check(err error) {
	if err != nil {
		w.fail("error: %v", err)
	}
}

func (w *world) cluster() wire.Digest { return w.first.Config.Cluster }

// plan is the planner of a correct node.
func (w *world) plan(s *directory.Snapshot, now int64) (p directory.Plan, settled bool) {
	if !w.removesLiars && s.Removals.Current != 0 {
		lenient := *s
		lenient.Removals.Current, s = 0, &lenient
	}
	if w.intent != nil {
		p = w.intent(s)
	}
	if p == nil {
		p = planner.Next(s, now)
	}
	w.truth.notePlan(s, p)
	w.checkPlannedHosts(s, p)
	return p, len(p) == 0 && planner.Settled(s)
}
