package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
)

func TestABackupsHoldWithinOneSlot(t *testing.T) {
	const archiver = 3
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	x.Founding.Policy.Put(directory.Client{Key: directorytest.Signer(archiver).Public(), Rights: directory.Backup})
	hold := func() *message.Request {
		return x.next(pbft.ClusterKeyspace, archiver, control.EncodeOp(1, &control.HoldParts{Token: 1, Millis: 1000}))
	}
	result := func(p Reply) []byte {
		results, err := message.DecodeResults(p.Result, 1)
		if err != nil {
			t.Fatal(p.Status, err)
		}
		return results[0]
	}
	held := func(p Reply) (r control.Held) {
		codec.MustDecode(result(p), &r)
		return r
	}
	m, first := x.transaction(left, right, puts("a", ""), kv.Txn{})
	_, second := x.transaction(left, right, puts("b", ""), kv.Txn{})
	replies := x.batch(x.next(left, 2, first[0].Encode()), hold(), x.next(left, 2, second[0].Encode()))
	slot := x.state.Seq
	if r := held(replies[1]); !r.Locked || r.LastPart != slot {
		t.Errorf("a part earlier in the slot is missed: %+v", r)
	}
	if r, err := kv.DecodeResult(result(replies[2])); err != nil || r.Code != kv.CodeConflict {
		t.Errorf("a part later in the slot gets %v, %v", r.Code, err)
	}
	x.expect(kv.CodeConflict, right, first[1])
	x.expect(kv.CodeOK, right, puts("ordinary", ""))
	if r := held(x.ask(hold())); !r.Locked || r.Keyspace != string(left) || r.Awaited != string(right) {
		t.Errorf("the lock is reported as %+v", r)
	}
	x.expect(kv.CodeOK, left, kv.Cancel{Manifest: m.Encode()})
	if r := held(x.ask(hold())); r.Locked || r.LastPart != slot {
		t.Errorf("without locks, the group reports %+v", r)
	}
	x.wall += 1000
	x.lock(left, puts("a", ""))()
	if got := x.Control().LastPart(); got != x.state.Seq {
		t.Errorf("after the hold has lapsed, the last part is of slot %d; want %d", got, x.state.Seq)
	}
}

func askHold(t *testing.T, version int, phase directory.Phase) []byte {
	t.Helper()
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	x.Founded, x.Founding.Policy = version, directory.FirstPolicy(version)
	x.Founding.Policy.Put(directory.Client{Key: x.client.Public(), Rights: directory.Backup})
	x.batch()
	x.Control().Status.Phase = phase
	results, err := message.DecodeResults(x.ask(x.next(pbft.ClusterKeyspace, 2, control.EncodeOp(1, &control.HoldParts{}))).Result, 1)
	if err != nil {
		t.Fatal(err)
	}
	return results[0]
}

func TestAMovingGroupMayHaveLocks(t *testing.T) {
	for phase, want := range map[directory.Phase]bool{directory.Clean: false, directory.Receiving: true} {
		var r control.Held
		if codec.MustDecode(askHold(t, protocol.V3, phase), &r); r.Locked != want {
			t.Errorf("a group that is %v reports %+v", phase, r)
		}
	}
}

func TestAHoldIsMalformedUnderProtocol2(t *testing.T) {
	var r control.Result
	if err := codec.Decode(askHold(t, protocol.V2, directory.Clean), &r); err != nil || r.Refusal != wire.ErrMalformed.Error() {
		t.Errorf("got %+v, %v", r, err)
	}
}
