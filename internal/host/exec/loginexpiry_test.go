package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func (x *table) enableAccess() {
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: directorytest.Signer(7).Public()}}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		x.expect(kv.CodeOK, x.root, op)
	}
}

func (x *table) setLoginTTL(millis int64) {
	p := *x.Control().Policy
	p.Number, p.Logins = p.Number+1, machine.LoginPolicy{TTLMillis: millis, Generation: 1}
	x.witness(control.TopicPolicy, p.Number, &p)
}

func (x *table) logInAsRoot() {
	challenge := x.expect(kv.CodeOK, x.root, kv.LoginChallenge{}).Reply.(kv.AccessReply).Salt
	op := kv.SingleUseLogin{User: kv.Root, Challenge: challenge, Hash: kv.HashLogin(rootSecret)}
	copy(op.Signature[:], directorytest.Signer(7).Sign(op.Statement(x.epoch.Config.Cluster, x.root, directorytest.Signer(2).Public())))
	x.expect(kv.CodeOK, x.root, op)
}

var rootSecret = [16]byte{1}

func (x *table) expectRootRead(want kv.Code, keyspaces ...[]byte) {
	x.t.Helper()
	op := kv.InShard{EvenIfSplit: true, Op: kv.As{User: kv.Root, Salt: rootSecret, Op: kv.Access{Do: kv.UserList}}}
	for _, keyspace := range keyspaces {
		a, _ := x.reads().Read(&pbft.DueRead{Reading: pbft.Reading{Client: directorytest.Signer(2).Public(), Read: &message.Read{Keyspace: keyspace, Ops: [][]byte{op.Encode()}}}}, 0)
		if r, err := kv.DecodeResult(a.Items[0].Result); err != nil || r.Code != want {
			x.t.Fatalf("an unordered read of %s gets %v, %v; want %v", keyspace, r.Code, err, want)
		}
	}
}

func TestLoginsExpireInAnIdleGroupAfterASplit(t *testing.T) {
	x := newTable(t, 5, 1)
	x.enableAccess()
	x.logInAsRoot()
	query := &control.Query{Keyspace: x.root, Principal: directorytest.Signer(2).Public(), Op: kv.As{User: kv.Root, Salt: rootSecret, Op: kv.Range{Interval: kv.Key([]byte("key0"))}}.Encode()}
	before, _ := x.reads().GuardProof(query)
	x.setLoginTTL(60_000)
	x.expectRootRead(kv.CodeNotLoggedIn, x.root)
	if after, _ := x.reads().GuardProof(query); before != nil || after == nil {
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
	x.expect(kv.CodeNotLoggedIn, all[0], kv.As{User: kv.Root, Salt: rootSecret, Op: kv.Access{Do: kv.UserList}})
}

// newExpiringTable has a login of root that ends in a second.
func newExpiringTable(t *testing.T, keys int) *table {
	x := newTable(t, keys, 100)
	x.enableAccess()
	x.setLoginTTL(1000)
	x.logInAsRoot()
	return x
}

func TestLoginsExpireAtEachStepOfASplit(t *testing.T) {
	for steps, ended := 0, false; !ended; steps++ {
		x := newExpiringTable(t, 2)
		x.Control().Policy.Settings.PageBytes = 4 // a row in each step
		x.order(directory.SplitShard{Levels: 2})
		for range steps {
			x.batch()
		}
		if ended = x.Due() > x.wall; ended && steps < 8 {
			t.Fatalf("the split takes only %d steps", steps)
		}
		x.wall += 1000
		x.finish()
		leaves := x.leaves(x.root)
		if len(leaves) != 4 {
			t.Fatalf("an expiry after %d steps leaves the shards %q", steps, leaves)
		}
		x.expectRootRead(kv.CodeNotLoggedIn, append(leaves, x.root)...)
		x.expectRootRead(kv.CodeNotLoggedIn, kv.Machine{}.Children(x.track().scope(x.root, partMachine))...)
	}
}

func TestLoginsExpireBetweenThePartsOfATransaction(t *testing.T) {
	x := newExpiringTable(t, 0)
	asRoot := func(op kv.Op) kv.Op { return kv.As{User: kv.Root, Salt: rootSecret, Op: op} }
	_, early := x.transaction(x.root, right, puts("key1", "new"), puts("key1", "new"))
	x.expect(kv.CodeOK, x.root, asRoot(early[0]))
	_, late := x.transaction(x.root, right, puts("key2", "new"), puts("key2", "new"))
	x.expect(kv.CodeOK, right, late[1])
	x.wall += 1000
	x.finish()
	x.expectRootRead(kv.CodeNotLoggedIn, x.root)

	x.expect(kv.CodeOK, right, early[1])
	x.expect(kv.CodeNotLoggedIn, x.root, asRoot(late[0]))
	x.expect(kv.CodeOK, x.root, asRoot(kv.Cancel{Manifest: late[0].Manifest}))
	x.requireValue(right, "key1", "new")
	x.requireValue(right, "key2", "")
	x.logInAsRoot()
	if found := x.expect(kv.CodeOK, x.root, asRoot(kv.Range{Interval: kv.Prefix([]byte("key"))})).Reply.(kv.RangeReply).KVs; len(found) != 1 || string(found[0].Key) != "key1" {
		t.Errorf("I20: the shard has %+v", found)
	}
}
