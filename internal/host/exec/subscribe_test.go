package exec

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/kv"
)

func TestOnlyListedKeysSubscribeAndNotToTheCluster(t *testing.T) {
	l := newSolo(t, kv.Machine{})
	op := kv.Changes{From: kv.Position{Revision: 1}}.Encode()
	for name, c := range map[string]struct {
		key      auth.PublicKey
		keyspace []byte
		want     bool
	}{
		"a client":             {l.client.Public(), []byte("space"), true},
		"a stranger":           {auth.PublicKey{9}, []byte("space"), false},
		"the cluster keyspace": {l.client.Public(), pbft.ClusterKeyspace, false},
	} {
		if _, _, _, ok := l.SubscriptionReads(kv.Machine{}.ChangeSource()).Authorize(c.key, c.keyspace, op, nil, false); ok != c.want {
			t.Errorf("%s: authorised is %t", name, ok)
		}
	}
}

// A subscriber would see half of a deletion, or the pages of a restore before their access rules.
func TestNobodySubscribesToAHiddenKeyspace(t *testing.T) {
	x := newTable(t, 0, 0)
	op := kv.Changes{From: kv.Position{Revision: 1}}.Encode()
	reaches := func() bool {
		_, head, _, ok := x.SubscriptionReads(kv.Machine{}.ChangeSource()).Authorize(x.client.Public(), left, op, nil, false)
		return ok || head.Revision != 0
	}
	if x.fillBeyondADeletionStep(left); !reaches() {
		t.Fatal("setup: the client may not subscribe")
	}
	if x.expect(kv.CodeOK, left, kv.Drop{}); reaches() {
		t.Error("a subscription reads a keyspace that is being deleted")
	}
}

func TestRestoreStepMustBeWholeAndOfTheVersion(t *testing.T) {
	stage := control.EncodeOp(1, &control.Stage{Restore: control.Restore{Keyspace: []byte("space")}})
	for name, c := range map[string]struct {
		raw     []byte
		version int
		want    bool
	}{
		"a step":             {stage, protocol.Newest, true},
		"a truncated step":   {stage[:len(stage)-1], protocol.Newest, false},
		"an earlier version": {stage, protocol.Oldest, false},
	} {
		if op, _ := decodeRestore(1, c.raw, c.version); (op != nil) != c.want {
			t.Errorf("%s: got %+v", name, op)
		}
	}
}

func (x *table) fillBeyondADeletionStep(keyspace []byte) {
	for first := 0; first < DeleteRows+100; first += 100 {
		var txn kv.Txn
		for i := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, first+i)})
		}
		x.expect(kv.CodeOK, keyspace, txn)
	}
}
