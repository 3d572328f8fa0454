package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

func (x *table) logInAsRoot() {
	op := kv.Access{Do: kv.Login, User: kv.Root}
	copy(op.Signature[:], directorytest.Signer(7).Sign(kv.LoginStatement(x.root, directorytest.Signer(2).Public(), kv.Root)))
	x.expect(kv.CodeOK, x.root, op)
}

func (x *table) expectRootRead(want kv.Code, keyspaces ...[]byte) {
	x.t.Helper()
	op := kv.InShard{EvenIfSplit: true, Op: kv.As{User: kv.Root, Op: kv.Access{Do: kv.UserList}}}
	for _, keyspace := range keyspaces {
		x.BeginRound()
		a, _ := x.Read(&pbft.DueRead{Reading: pbft.Reading{Client: directorytest.Signer(2).Public(), Read: &pbft.Read{Keyspace: keyspace, Ops: [][]byte{op.Encode()}}}}, 0)
		if r, err := kv.DecodeResult(a.Items[0].Result); err != nil || r.Code != want {
			x.t.Fatalf("an unordered read of %s gets %v, %v; want %v", keyspace, r.Code, err, want)
		}
	}
}

func TestLoginsExpireInAnIdleGroupAfterASplit(t *testing.T) {
	x := newTable(t, 5, 1)
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: directorytest.Signer(7).Public()}}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		x.expect(kv.CodeOK, x.root, op)
	}
	x.logInAsRoot()
	query := &control.Query{Keyspace: x.root, Principal: directorytest.Signer(2).Public(), Op: kv.As{User: kv.Root, Op: kv.Range{Interval: kv.Key([]byte("key0"))}}.Encode()}
	before, _ := x.GuardProof(query)
	p := *x.Control().Policy
	p.Number, p.Logins = p.Number+1, machine.LoginPolicy{TTLMillis: 60_000, Generation: 1}
	x.witness(control.TopicPolicy, p.Number, &p)
	x.expectRootRead(kv.CodeNotLoggedIn, x.root)
	if after, _ := x.GuardProof(query); before != nil || after == nil {
		t.Errorf("a verified read is refused with %v before the login ends, and with %v afterwards", before, after)
	}

	x.logInAsRoot()
	x.order(directory.SplitShard{Levels: 1})
	x.finish()
	all := append(x.leaves(x.root), x.root)
	if len(all) != 3 || x.Due() > x.wall+60_000 {
		t.Fatalf("the split has left %q, and the next slot is due in %d ms", all, x.Due()-x.wall)
	}
	x.expectRootRead(kv.CodeOK, all...)
	x.wall += 60_000
	x.finish()
	x.expectRootRead(kv.CodeNotLoggedIn, all...)
	x.wall -= 30_000 // as a lying primary would date a batch
	x.expect(kv.CodeNotLoggedIn, all[0], kv.As{User: kv.Root, Op: kv.Access{Do: kv.UserList}})
}
