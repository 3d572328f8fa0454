package exec

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/thief"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

const (
	thiefSigner = 3
	robbedShard = "k/tables/t/abcdefghijkl-0"
	idleLease   = 99 // which the thief never names
)

// theft is an executor whose keyspaces have victims, and the thief that attacks them.
type theft struct {
	*table
	thief   *thief.Thief
	asRoot  bool           // authentication is on, and the thief may act for root
	answers [][]byte       // all that the thief has got, in order
	codes   map[string]int // by the type of the operation and "done" or "denied"
}

func newTheft(t *testing.T, seed uint64, variant int) *theft {
	keyspaces := []string{"k", "k2", "other", robbedShard}
	x := &theft{table: &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}, codes: map[string]int{},
		thief: thief.New(seed, directorytest.Signer(thiefSigner).Public(), []string{"k", "k", "k*", "*", "other", "k/tables/t/*"}, keyspaces)}
	if x.asRoot = seed%3 == 0; x.asRoot {
		x.thief.Client.Rights = directory.Delegate
	}
	x.Founding.Policy.Put(x.thief.Client)
	x.Founding.Policy.Put(directory.Client{Key: x.client.Public(), Rights: directory.Write | directory.Admin | directory.Delegate})
	header := shard.Header{Table: shard.Table{Home: "k/tables/t/", ID: "abcdefghijkl", Roots: 1}}
	x.own(robbedShard, kv.InitShard{Header: header.Encode()})
	for _, keyspace := range keyspaces {
		ops := append(x.thief.Victims(keyspace, variant), kv.Grant{ID: idleLease, TTL: thief.LeaseTTL},
			kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: x.client.Public()}}, kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
			kv.Access{Do: kv.RoleAdd, Role: thief.Role},
			kv.Access{Do: kv.RoleGrant, Role: thief.Role, Permission: kv.Permission{Interval: kv.Key([]byte(thief.Secret(keyspace, ""))), Read: true}})
		if x.asRoot {
			ops = append(ops, kv.Access{Do: kv.AccessEnable})
		}
		x.own(keyspace, ops...)
	}
	return x
}

func forRoot(op kv.Op) kv.Op {
	switch op := op.(type) {
	case kv.As:
		return op
	case kv.InShard:
		op.Op = forRoot(op.Op)
		return op
	}
	return kv.As{User: kv.Root, Salt: kv.DelegatedSalt(), Op: op}
}

// own has the honest key send some operations in one request, and returns their replies.
func (x *theft) own(keyspace string, ops ...kv.Op) (replies []kv.Reply) {
	x.t.Helper()
	var raw [][]byte
	for _, op := range ops {
		raw = append(raw, forRoot(op).Encode())
	}
	results, err := message.DecodeResults(x.ask(x.next([]byte(keyspace), 2, raw...)).Result, len(ops))
	if err != nil {
		x.t.Fatalf("the honest key gets no answer in %s: %v", keyspace, err)
	}
	for i, result := range results {
		r, err := kv.DecodeResult(result)
		if err != nil || r.Code != kv.CodeOK {
			x.t.Fatalf("the honest key's %T in %s fails with %v, %v; the thief has %v", ops[i], keyspace, r.Code, err, x.thief.Client.Grants)
		}
		replies = append(replies, r.Reply)
	}
	return replies
}

func (x *theft) overhear(op kv.Op, answer []byte) {
	x.t.Helper()
	x.answers = append(x.answers, bytes.Clone(answer))
	if err := x.thief.Overhear(answer); err != nil {
		x.t.Fatalf("%T %+v: %v", op, op, err)
	}
}

// send has the thief send an operation in the order, outside it, and as the opening of a subscription.
func (x *theft) send(r thief.Request) {
	op, keyspace, key := r.Op, []byte(r.Keyspace), x.thief.Client.Key
	if x.asRoot {
		op = forRoot(op)
	}
	answer, _ := x.reads().Read(&pbft.DueRead{Reading: pbft.Reading{Client: key, Read: &message.Read{Full: message.FullFromAll, Keyspace: keyspace, Ops: [][]byte{op.Encode()}}}}, 0)
	x.overhear(op, answer.Items[0].Result)

	watched := x.thief.Interval()
	ranges := changes.Merge([]changes.Span{changes.SpanOf(watched.Key, watched.End)})
	grant, _, _, opened := x.reads().Authorize(key, keyspace, op.Encode(), ranges, false)
	if opened {
		x.codes["subscription done"]++
	}
	for range 20 {
		if probe := x.thief.Key(); opened && changes.Contain(grant.Spans, probe) && x.thief.Right(r.Keyspace, string(probe)) == machine.NoRight {
			x.t.Fatalf("with the grants %v, %+v subscribes to %s in %s", x.thief.Client.Grants, op, probe, r.Keyspace)
		}
	}

	for _, reply := range x.batch(x.next(keyspace, thiefSigner, op.Encode())) {
		x.overhear(op, reply.Result)
		results, _ := message.DecodeResults(reply.Result, 1) // a refusal has none
		switch kind := fmt.Sprintf("%T", r.Op); {
		case len(results) == 0 || len(results[0]) == 0:
		case kv.Code(results[0][0]) == kv.CodeOK:
			x.codes[kind+" done"]++
		case kv.Code(results[0][0]) == kv.CodeNoRight:
			x.codes[kind+" denied"]++
		}
	}
}

// attack sends each kind of operation several times. Sometimes the thief keeps its locks.
func (x *theft) attack() {
	for i := range 4 * thief.Kinds() {
		requests := x.thief.Draw(i, x.wall)
		if x.thief.IntN(4) == 0 {
			requests = requests[:1]
		}
		for _, r := range requests {
			x.send(r)
		}
		write := thief.Pick[kv.Op](x.thief, x.thief.Put(), x.thief.Txn()) // these matter most
		x.send(thief.Request{Keyspace: thief.Pick(x.thief, x.thief.Keyspaces...), Op: write})
		x.wall += 100
	}
	x.wall += 20_000 // which ends its locks and pauses
	for range 8 {
		x.batch()
	}
}

// untouchable returns what no key without admin can change in a keyspace: its history up to a revision, its users and its settings.
func (x *theft) untouchable(keyspace string, revision int64) []kv.Reply {
	return x.own(keyspace, kv.Changes{From: kv.Position{Revision: 1}, To: revision, PrevKV: true}, kv.Range{Interval: thief.AllKeys, Revision: 2},
		kv.Access{Do: kv.AccessStatus}, kv.Access{Do: kv.UserList}, kv.Access{Do: kv.RoleList}, kv.Access{Do: kv.LoginList},
		kv.GetShard{}, kv.GetRetention{})
}

// checkChanges judges all that has happened in a keyspace after a revision.
func (x *theft) checkChanges(keyspace string, after int64) {
	x.t.Helper()
	now := int64(x.version([]byte(keyspace)))
	events := x.own(keyspace, kv.Changes{From: kv.Position{Revision: after + 1}, To: now})[0].(kv.ChangesReply).Events
	for _, e := range events {
		if err := x.thief.Judge(keyspace, e); err != nil {
			x.t.Fatal(err)
		}
	}
	if skipped := now - after - int64(len(events)); skipped > 1 { // a shard skips one after a delete
		x.t.Fatalf("with the grants %v, it has made %s skip %d revisions", x.thief.Client.Grants, keyspace, skipped)
	}
	x.codes["changes"] += len(events)
	for i, keys := range thief.Leased {
		if !slices.ContainsFunc(keys, func(key string) bool { return x.thief.Right(keyspace, key) < machine.RightWrite }) {
			continue
		}
		left := x.own(keyspace, kv.TimeToLive{ID: int64(i + 1)}, kv.TimeToLive{ID: idleLease})
		if left[0].(kv.LeaseReply).Left != left[1].(kv.LeaseReply).Left {
			x.t.Fatalf("with the grants %v, it has renewed the lease of %s in %s", x.thief.Client.Grants, keys, keyspace)
		}
	}
}

// run attacks, and checks what has changed.
func (x *theft) run() {
	revisions, before := map[string]int64{}, map[string][]kv.Reply{}
	for _, keyspace := range x.thief.Keyspaces {
		revisions[keyspace] = int64(x.version([]byte(keyspace)))
		before[keyspace] = x.untouchable(keyspace, revisions[keyspace])
	}
	x.attack()
	for _, keyspace := range x.thief.Keyspaces {
		if after := x.untouchable(keyspace, revisions[keyspace]); !reflect.DeepEqual(after, before[keyspace]) {
			x.t.Fatalf("with the grants %v, it has changed %s from\n%+v to\n%+v", x.thief.Client.Grants, keyspace, before[keyspace], after)
		}
		x.checkChanges(keyspace, revisions[keyspace])
	}
}

// Each seed runs twice, on keys that differ only where the thief may not read. So any difference
// between its answers is a leak, also that of a count, a compare or the choice of an error.
func TestStolenKeyStaysWithinItsGrants(t *testing.T) {
	codes, permitted := map[string]int{}, 0
	for seed := range testenv.Runs(320) {
		a, b := newTheft(t, seed, 0), newTheft(t, seed, 1)
		a.run()
		b.run()
		if !slices.EqualFunc(a.answers, b.answers, bytes.Equal) {
			t.Fatalf("seed %d: with the grants %v, its answers depend on keys that it may not read", seed, a.thief.Client.Grants)
		}
		for name, count := range a.codes {
			codes[name] += count
		}
		permitted += a.thief.Permitted
	}
	var missing []string
	for name := range strings.FieldsSeq("Put Range DeleteRange Txn Changes KeyChanges ChangeLog Versions Grant Revoke KeepAlive TimeToLive Leases LeaseKeys " +
		"TableLease Access As InShard Scan Prepare Queue InTurn ReadPart Barrier Pause") {
		missing = append(missing, "kv."+name+" done", "kv."+name+" denied")
	}
	for name := range strings.FieldsSeq("Compact Sweep Drop Skip Replay SetRetention") {
		if missing = append(missing, "kv."+name+" denied"); codes["kv."+name+" done"] > 0 {
			t.Errorf("a key without admin has done a %s", name)
		}
	}
	missing = slices.DeleteFunc(append(missing, "subscription done", "changes"), func(name string) bool { return codes[name] > 0 })
	if len(missing) > 0 || permitted == 0 {
		t.Errorf("the seeds never reach %q, and read %d secrets; they reach %q", missing, permitted, slices.Sorted(maps.Keys(codes)))
	}
}

// The group may have accepted the rights before its program stopped to extend the key-value machine.
func TestOtherMachinesGetOnlyWholeKeyspaces(t *testing.T) {
	for _, c := range []struct {
		grant         directory.Grant
		reads, writes bool
	}{
		{directory.Grant{Keyspaces: "space", Prefix: "p", Right: machine.RightWrite}, false, false},
		{directory.Grant{Keyspaces: "space", Right: machine.RightCreate}, true, false},
		{directory.Grant{Keyspaces: "space", Right: machine.RightWrite}, true, true},
	} {
		l := newSolo(t, counter{})
		l.Founding.Policy.Put(directory.Client{Key: l.client.Public(), Grants: []directory.Grant{c.grant}})
		writes := l.ask(l.request(1, 1, "a")).Status == message.Done
		if reads := l.FenceRead(l.client.Public(), []byte("space")) == control.Allowed; reads != c.reads || writes != c.writes || !l.Env().WholeKeyspaces {
			t.Errorf("with %v, it reads: %t, and writes: %t", c.grant, reads, writes)
		}
	}
}

// A part that was prepared must commit [I20].
func TestAPartCommitsAfterItsGrantIsWithdrawn(t *testing.T) {
	x := newTable(t, 0, 0)
	x.expect(kv.CodeOK, left, puts("k", "old"))
	commit := x.lock(left, puts("k", "new"))
	x.Control().Policy.Put(directory.Client{Key: x.client.Public(), Grants: []directory.Grant{
		{Keyspaces: "left", Right: machine.RightCreate}, {Keyspaces: "right", Right: machine.RightWrite}}})
	commit()
	x.requireValue(left, "k", "new")
}
