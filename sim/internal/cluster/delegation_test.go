package cluster

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// fixedDelegation signs requests with a temporary key, whatever the delegation says.
type fixedDelegation struct {
	auth.Signer
	delegation *auth.Delegation
}

func (d fixedDelegation) Delegate(wire.Digest) (auth.Signer, *auth.Delegation) {
	return temporaryKeyOf(d), d.delegation
}

// delegate returns a signer for owner whose delegation is signed by a key, for a cluster.
func (w *world) delegate(owner, by auth.Signer, cluster wire.Digest, lifetime millis) auth.Signer {
	return fixedDelegation{owner, auth.Delegate(by, cluster, temporaryKeyOf(owner).Public(), startWall+w.now+lifetime)}
}

func (w *world) validDelegate(owner auth.Signer) auth.Signer {
	return w.delegate(owner, owner, w.cluster(), 60*second)
}

func (w *world) harmlessSubmit() (*directory.Proposal, []byte) {
	p := w.propose(&directory.Configure{Name: "max-txn-ops", Value: "100"})
	return p, control.EncodeOp(0, &control.Submit{Proposal: *p})
}

// requireRuns sends a frame to all nodes, and requires whether a proposal then runs.
func (w *world) requireRuns(want bool, what string, p *directory.Proposal, from auth.Signer, frame func(*node) *wire.Frame) {
	for _, n := range w.nodes {
		w.net.send(from.Public(), n.key, frame(n))
	}
	w.sleep(2 * second)
	w.require((w.truth.dir.Head.LastCommand == p.Digest()) == want, "access: %s: it should run: %v", what, want)
}

func (w *world) requireRequestRuns(want bool, what string, s auth.Signer) {
	p, op := w.harmlessSubmit()
	q := message.NewRequest(w.first.Config, s, message.Request{Keyspace: pbft.ClusterKeyspace, Session: w.newSession(), Number: 1}, [][]byte{op})
	w.requireRuns(want, "a request with "+what, p, s, func(*node) *wire.Frame { return q.Frame() })
}

// requireForwardRuns has s sign only the envelope for a coordinator, around a request of its owner.
func (w *world) requireForwardRuns(want bool, what string, s auth.Signer) {
	p, op := w.harmlessSubmit()
	q := message.NewRequest(w.first.Config, s.(fixedDelegation).Signer, message.Request{Keyspace: pbft.ClusterKeyspace, Session: w.newSession(), Number: 1}, [][]byte{op})
	w.requireRuns(want, "a forwarded frame with "+what, p, s, func(n *node) *wire.Frame {
		return control.Packet{Body: control.NewForward(s, n.key, q.Frame())}.Frame(w.cluster())
	})
}

func TestDelegationsEndWithTheirTimeAndTheirOperator(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		operator, client := w.operators[1], w.users[0]
		w.command(&directory.ChangeOperators{Threshold: 1, Add: []directory.Operator{{Key: operator.Public()}}})
		w.sleep(second)
		for _, try := range []func(bool, string, auth.Signer){w.requireRequestRuns, w.requireForwardRuns} {
			try(true, "a valid delegation", w.validDelegate(operator))
			try(false, "an expired delegation", w.delegate(operator, operator, w.cluster(), -10*second))
			try(false, "a delegation for two days", w.delegate(operator, operator, w.cluster(), 2*auth.MaxDelegationMillis))
			try(false, "a delegation for another cluster", w.delegate(operator, operator, wire.Digest{1}, 60*second))
			try(false, "a forged delegation", w.delegate(operator, client, w.cluster(), 60*second))
			seen := auth.Delegate(operator, w.cluster(), client.Public(), startWall+w.now+60*second)
			try(false, "a delegation to another temporary key", fixedDelegation{operator, seen})
			try(false, "a client's delegation", w.validDelegate(client))
		}
		earlier := w.validDelegate(operator)
		w.command(&directory.ChangeOperators{Threshold: 1, Remove: []directory.Operator{{Key: operator.Public()}}})
		w.requireRequestRuns(false, "the delegation of a removed operator", earlier)
	})
}

func TestRestoreWithATemporaryKey(t *testing.T) {
	if !slices.ContainsFunc([]uint64{1, 3}, func(seed uint64) bool {
		covered := run(t, "restores", seed, nil).Coverage
		return covered["delegated requests"] > 0 && covered["restore finished"] > 0
	}) {
		t.Error("no run has finished a restore with delegated requests")
	}
}
