package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// requireSharingRuns sends an operator's request whose shared signature is by some key.
func (w *world) requireSharingRuns(want bool, what string, by auth.Signer) {
	p, op := w.harmlessSubmit()
	q := message.NewRequest(w.first.Config, w.operators[0], message.Request{Keyspace: pbft.ClusterKeyspace, Session: w.newSession(), Number: 1}, [][]byte{op})
	w.signWithAnother(by, q.Frame())
	w.requireRuns(want, what, p, w.operators[0], func(*node) *wire.Frame { return q.Frame() })
}

// A build of protocol 7 could not read such a request from its peers or from its log.
func TestSharedSignaturesWaitForTheUpgrade(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1, version: protocol.V7})
		operator := w.operators[0]
		w.configure("max-txn-ops", "99")
		w.sleep(second)
		w.requireSharingRuns(false, "a shared signature at protocol 7", operator)

		p := w.propose(&directory.Upgrade{Upgrade: newestBuild})
		op := control.EncodeOp(0, w.consented(p))
		w.requireRuns(true, "the upgrade", p, operator, func(*node) *wire.Frame {
			return control.Packet{Body: &control.SubmitFor{Op: op}}.Frame(w.cluster())
		})
		w.awaitUpgrade()
		w.requireSharingRuns(false, "a root that another key has signed", w.users[0])
		w.requireSharingRuns(true, "a shared signature after the upgrade", operator)
	})
}

// The client knows of the upgrade before its group does, and never signs a request again.
func TestSharedSignatureGetsThroughOnceALateGroupHasTheUpgrade(t *testing.T) {
	runScript(t, func(w *world) {
		s := apart()
		s.version = protocol.V7
		w.found(s)
		k := w.truth.spaces[0]
		c := w.user(k)
		c.do(increment)
		late := w.truth.dir.Owner(k.name)
		w.require(late.ID != 0, "the keyspace is in group 0")
		w.net.drop = func(_, to *node, f *wire.Frame) bool {
			return w.truth.dir.Protocol() == protocol.Newest && carries(f, &control.DirectoryPage{}) && late.Seats.Of(to.key) >= 0
		}
		w.startUpgrade()
		w.await("group 0 to have the upgrade", func() bool { return w.truth.dir.Protocol() == protocol.Newest })
		c.table.Adopt(w.truth.dir, w.first)
		c.begin(increment)
		w.sleep(20 * second)
		w.require(w.Coverage["shared signatures"] > 0 && !c.idle(), "the request has not waited for the upgrade")
		w.net.drop = nil
		w.require(w.runUntil(5*second, c.idle), "the request waits for the next probe")
		w.requireNoViewChange()
	})
}

func TestTransactionsWithSharedSignatures(t *testing.T) {
	shared := 0
	for _, seed := range []uint64{1, 3} {
		shared += run(t, "transactions", seed, nil).Coverage["shared signatures"]
	}
	if shared == 0 {
		t.Error("no request has shared its signature")
	}
}
