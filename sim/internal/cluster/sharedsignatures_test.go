package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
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

func TestSharedSignatureMustBeTheClients(t *testing.T) {
	runScript(t, func(w *world) {
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		operator := w.operators[0]
		w.configure("max-txn-ops", "99")
		w.sleep(second)
		w.requireSharingRuns(false, "a root that another key has signed", w.users[0])
		w.requireSharingRuns(true, "a shared signature", operator)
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
