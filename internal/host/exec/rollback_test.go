package exec

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// rollback returns a signer's request with statements, which are by default that of the next rollback.
func (x *table) rollback(signer int, statements ...control.Statement) *message.Request {
	if statements == nil {
		statements = []control.Statement{x.Control().RollbackStatement()}
	}
	return x.next(pbft.ClusterKeyspace, signer, control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: statements}))
}

func TestRollbackMakesEveryKeyspaceJump(t *testing.T) {
	x, put := newTable(t, 1, 1), kv.Put{Key: []byte("key")}
	x.expect(kv.CodeOK, []byte("old"), put)
	repeated := x.next([]byte("old"), 2, put.Encode())
	x.batch(repeated)

	// The second rollback has the same agreed time. It must not double the versions, which a later restore could not exceed.
	least := int64(machine.BumpTarget(x.wall))
	for range 2 {
		x.batch(x.rollback(1))
		if !x.out.Boundary || !slices.ContainsFunc(x.out.Changed, func(name []byte) bool { return string(name) == "old" }) {
			t.Errorf("the slot is a boundary: %t, and has changed %q", x.out.Boundary, x.out.Changed)
		}
		x.expect(kv.CodeCompacted, []byte("old"), kv.Range{Interval: kv.Key(put.Key), Revision: 2})
		highest := least
		for _, keyspace := range [][]byte{[]byte("old"), x.root, {'n', byte(x.state.Seq)}} {
			revision := x.expect(kv.CodeOK, keyspace, put).Revision
			if highest = max(highest, revision); revision <= least || revision > least+200_000 {
				t.Errorf("%q goes on at revision %d, after %d", keyspace, revision, least)
			}
		}
		least = highest
	}
	x.state.Replace(x.state.Record) // as a restart does
	if reply, _ := x.Answer(repeated); reply.Status != message.TooOld {
		t.Errorf("a request from before the rollback gets %+v", reply)
	}
	later := x.next([]byte("old"), 2, put.Encode())
	x.batch(later)
	if reply, _ := x.Answer(later); reply.Status != message.Done {
		t.Errorf("a later request gets %+v", reply)
	}
}

func TestRollbackNeedsAQuorum(t *testing.T) {
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	x.epoch.Config.Members = []auth.PublicKey{}
	for _, signer := range []int{1, 11, 12, 13} {
		x.epoch.Config.Members = append(x.epoch.Config.Members, directorytest.Signer(signer).Public())
	}
	x.batch()
	first := x.Control().RollbackStatement()
	for _, signer := range []int{1, 1, 11, 2} {
		if x.batch(x.rollback(signer)); x.LastRollback() != 0 {
			t.Fatalf("the statement of signer %d rolls back", signer)
		}
	}
	x.batch(x.rollback(12))
	decided := message.Seq(x.state.Seq)
	if x.batch(x.rollback(13, first)); x.LastRollback() != decided {
		t.Errorf("the last rollback is in slot %d, and not in %d", x.LastRollback(), decided)
	}
}

func TestOnlyAMembersNextRollbackCountsAsItsStatement(t *testing.T) {
	x := newTable(t, 1, 1)
	next := x.Control().RollbackStatement()
	for name, q := range map[string]*message.Request{
		"a client's":       x.rollback(2),
		"a later one":      x.rollback(1, control.NewStatement(control.TopicRollback, 0, 2, nil)),
		"with another one": x.rollback(1, next, control.NewStatement(control.TopicCheckpoints, 0, 0, nil)),
		"as a second op":   x.next(pbft.ClusterKeyspace, 1, []byte("other"), control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{next}})),
	} {
		if x.StatesRollback(q) {
			t.Errorf("%s counts", name)
		}
	}
	if !x.StatesRollback(x.rollback(1)) {
		t.Error("the true statement does not count")
	}
	if newSoloAt(t, kv.Machine{}, protocol.V6).CanRollBack() || newSolo(t, counter{}).CanRollBack() {
		t.Error("protocol 6, or a machine without versions, can roll back")
	}
}

func TestSplitSurvivesARollbackInAnySlot(t *testing.T) {
	const keys = 40
	for slots := 0; ; slots++ {
		x := newTable(t, keys, 1000)
		x.order(directory.SplitShard{Levels: 1})
		for range slots {
			x.batch()
		}
		_, _, splitting := x.Control().Split()
		x.batch(x.rollback(1))
		x.finish()
		total := int64(0)
		for _, child := range (kv.Machine{}).Children(x.track().scope(x.root, partMachine)) {
			r := x.expect(kv.CodeOK, child, countAll)
			if total += r.Reply.(kv.RangeReply).Count; r.Revision < int64(machine.BumpTarget(x.wall)) {
				t.Errorf("after %d slots, %s has revision %d", slots, child, r.Revision)
			}
		}
		if total != keys {
			t.Fatalf("after a rollback in slot %d of a split, the children have %d keys", slots, total)
		}
		if !splitting {
			return
		}
	}
}

func TestPreparedPartCommitsAfterARollback(t *testing.T) {
	x := newTable(t, 1, 1)
	commit := x.lock(x.root, puts("key0", "prepared"))
	x.batch(x.rollback(1))
	commit()
	x.batch()
	pair := x.expect(kv.CodeOK, x.root, get("key0")).Reply.(kv.RangeReply).KVs[0]
	if string(pair.Value) != "prepared" || pair.Mod <= int64(machine.BumpTarget(x.wall)) {
		t.Errorf("the key is %+v", pair)
	}
}

func TestRollbackLeavesTheCopiesOfAMoveAlone(t *testing.T) {
	x := &table{solo: newSolo(t, kv.Machine{}), numbers: map[string]uint64{}}
	copied := []byte("copied")
	x.Founding.Groups[0].Ranges = directory.Ranges{{Hi: directory.Position(copied)}}
	x.batch()
	rows := x.track().scope(copied, partMachine)
	x.Machine.Execute(rows, machine.Call{Op: kv.Put{Key: []byte("key")}.Encode(), Protocol: protocol.Newest})
	x.batch(x.rollback(1))
	r, err := kv.DecodeResult(x.Machine.Execute(rows, machine.Call{Op: get("key").Encode(), Protocol: protocol.Newest}))
	if err != nil || r.Revision != 2 || x.LastRollback() == 0 {
		t.Errorf("after the rollback in slot %d, the copy has revision %d: %v", x.LastRollback(), r.Revision, err)
	}
}

func TestStagedSwitchSurvivesARollbackInEverySlot(t *testing.T) {
	l := newUploaded(t)
	for i := range 100 {
		var txn kv.Txn
		for j := range 100 {
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, i, j), Value: []byte("newer")})
		}
		l.kv(txn)
	}
	rollBack := func() {
		l.sessions++
		op := control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{l.Control().RollbackStatement()}})
		l.batch(message.NewRequest(l.epoch.Config, directorytest.Signer(1), message.Request{Session: sessionAt(l.wall, l.sessions), Number: 1, Keyspace: pbft.ClusterKeyspace}, [][]byte{op}))
	}
	l.phases(directory.RestoreChecking, directory.RestoreClosing)
	rollBack()
	if l.phases(directory.RestoreSwitching) {
		t.Fatal("the switch takes one slot")
	}
	for pending := true; pending; _, pending = l.Control().Restore() {
		rollBack()
	}
	l.require("key", "saved")
	l.require("99 99", "")
	if r, _ := l.kv(kv.Put{Key: []byte("key")}); r.Revision <= int64(l.Control().Floor()) || l.LastRollback() == 0 {
		t.Errorf("the keyspace goes on at revision %d, and the floor is %d", r.Revision, l.Control().Floor())
	}
	l.wall += 11_000
	for l.Due() != 0 && l.Due() <= l.wall {
		l.batch()
	}
	rows, usage := l.Keyspace([]byte("space"))
	rows.Scan(nil, nil, func(key, value []byte) bool {
		usage.Bytes -= int64(len(key) + len(value))
		return true
	})
	if usage.Bytes != 0 {
		t.Errorf("the size is wrong by %d bytes", usage.Bytes)
	}
}

// seal takes the move of a keyspace as far as the hand-over, and returns the orders that cancel it.
func (x *table) seal(moved []byte, lossy bool) *directory.Orders {
	x.moveAway(moved)
	for page := uint64(1); x.Control().Status.Phase != directory.Sealed; page++ {
		if x.batch(x.rollback(1, control.NewStatement(control.TopicAck, 0, control.PageNumber(1, page), nil))); page > 100 {
			x.t.Fatalf("the source is still %s", x.Control().Status.Phase)
		}
	}
	orders := x.Control().Orders
	orders.Number, orders.Move.Stage, orders.Move.SourceLost = orders.Number+1, directory.Cancelled, lossy
	return &orders
}

// The target of a sealed move is lost. It may have served, and given revisions that the source's copy lacks.
func TestSourceThatServesAgainJumpsIfItsTargetLostWrites(t *testing.T) {
	moved, stayed, put := []byte("moved"), []byte("stayed"), kv.Put{Key: []byte("key")}
	for _, lossy := range []bool{false, true} {
		x := newTable(t, 1, 1)
		x.expect(kv.CodeOK, moved, put)
		x.expect(kv.CodeOK, stayed, put)
		orders := x.seal(moved, lossy)
		x.witness(control.TopicOrders, orders.Number, orders)

		if jumped := x.expect(kv.CodeOK, moved, put).Revision > 3; jumped != lossy || x.expect(kv.CodeOK, stayed, put).Revision != 3 {
			t.Errorf("writes were lost: %t; the moved keyspace has jumped: %t; or the other one has", lossy, jumped)
		}
		x.expect(kv.CodeOK, moved, kv.Range{Interval: kv.Key(put.Key), Revision: 2})
		if lossy {
			x.expect(kv.CodeCompacted, moved, kv.Range{Interval: kv.Key(put.Key), Revision: 3})
		}
	}
}

// postponed executes a batch, and returns the requests that the replica must order again.
func (x *table) postponed(requests ...*message.Request) []*message.Request {
	defer x.EndSlot()
	return slices.Clone(x.Execute(&pbft.Ordered{Seq: message.Seq(x.state.Seq + 1), Time: x.wall, Requests: requests}).Postponed)
}

func TestSourceServesNoWriteBeforeItsJump(t *testing.T) {
	for _, lossy := range []bool{false, true} {
		x, moved, stayed, put := newTable(t, 1, 1), []byte("moved"), []byte("stayed"), kv.Put{Key: []byte("key")}
		x.expect(kv.CodeOK, moved, put)
		orders := x.seal(moved, lossy)
		cancel := x.rollback(1, control.NewStatement(control.TopicOrders, 0, orders.Number, codec.Encode(orders)))
		write := x.next(moved, 2, put.Encode())
		later := x.postponed(x.next(stayed, 2, put.Encode()), cancel, write)
		if !lossy {
			if len(later) != 0 || x.version(moved) != 3 {
				t.Errorf("without a jump, %d requests are postponed, and the revision is %d", len(later), x.version(moved))
			}
			continue
		}
		if !slices.Equal(later, []*message.Request{write}) {
			t.Fatalf("the slot of the jump postpones %d requests, and not just the write", len(later))
		}
		jumped := x.version(moved)
		if p := x.ask(write); p.Status != message.Done || jumped < machine.BumpTarget(x.wall) || x.version(moved) != jumped+1 {
			t.Errorf("in the next slot, the write gets %v at revision %d", p.Status, x.version(moved))
		}
	}
}

// A group whose states differ orders nothing after its rollback, so a postponed statement would wait for ever.
func TestRollbackAlonePostponesNothing(t *testing.T) {
	for _, sealed := range []bool{false, true} {
		x := newTable(t, 1, 1)
		if sealed {
			x.seal([]byte("moved"), true)
		}
		if later := x.postponed(x.rollback(1), x.rollback(1), x.rollback(1)); len(later) != 0 || x.LastRollback() == 0 {
			t.Errorf("a move is sealed: %t; the rollback in slot %d postpones %d requests", sealed, x.LastRollback(), len(later))
		}
	}
}

// A part that was prepared before the move commits by a notice, and not by a request to its keyspace.
func TestSourceCommitsNoPartBeforeItsJump(t *testing.T) {
	moved, stayed := []byte("moved"), []byte("stayed")
	for name, slot := range map[string]func(x *table, cancel, vote []byte){
		"a vote in the same slot": func(x *table, cancel, vote []byte) {
			x.batch(x.next(stayed, 2, vote), x.next(pbft.ClusterKeyspace, 1, cancel))
		},
		"a notice in a later request": func(x *table, cancel, vote []byte) {
			x.batch(x.next(stayed, 2, vote))
			x.batch(x.next(pbft.ClusterKeyspace, 1, cancel), x.next(pbft.ClusterKeyspace, 1, x.notices(stayed)))
		},
		"a notice in the same request": func(x *table, cancel, vote []byte) {
			x.batch(x.next(stayed, 2, vote))
			x.batch(x.next(pbft.ClusterKeyspace, 1, cancel, x.notices(stayed)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := newTable(t, 1, 1)
			x.expect(kv.CodeOK, moved, puts("key", "old")) // an empty keyspace would start at the floor
			_, parts := x.transaction(moved, stayed, puts("key", "new"), puts("key", "new"))
			x.expect(kv.CodeOK, moved, parts[0])
			orders := x.seal(moved, true)
			cancel := control.NewStatement(control.TopicOrders, 0, orders.Number, codec.Encode(orders))
			slot(x, control.EncodeOp(1, &control.Witness{Epoch: 1, Statements: []control.Statement{cancel}}), parts[1].Encode())
			x.batch(x.next(pbft.ClusterKeyspace, 1, x.notices(stayed)))
			x.requireValue(stayed, "key", "new")
			x.requireValue(moved, "key", "new")
			if pair := x.expect(kv.CodeOK, moved, get("key")).Reply.(kv.RangeReply).KVs[0]; pair.Mod <= int64(machine.BumpTarget(x.wall)) {
				t.Errorf("the part has committed at revision %d", pair.Mod)
			}
		})
	}
}

// notices returns the operation with which a member repeats what a keyspace's open transactions have to say.
func (x *table) notices(keyspace []byte) []byte {
	var op control.Notify
	for l := x.NextOpenLedger(""); l != nil; l = x.NextOpenLedger(l.Keyspace) {
		for p := range l.Pending {
			if l.Keyspace == string(keyspace) {
				op.List = append(op.List, p.Notices...)
			}
		}
	}
	return control.EncodeOp(1, &op)
}

func TestRollbackInTheSameSlotLetsNoWritePrecedeTheJump(t *testing.T) {
	for _, at := range []int{0, 1} {
		x, moved := newTable(t, 1, 1), []byte("moved")
		x.expect(kv.CodeOK, moved, puts("key", "old"))
		orders := x.seal(moved, true)
		statements := []control.Statement{control.NewStatement(control.TopicOrders, 0, orders.Number, codec.Encode(orders))}
		both := x.rollback(1, slices.Insert(statements, at, x.Control().RollbackStatement())...)
		if x.batch(both, x.next(moved, 2, puts("key", "new").Encode())); x.LastRollback() == 0 {
			t.Fatal("the slot has no rollback")
		}
		x.requireValue(moved, "key", "old")
	}
}

func TestTimesOfALostTargetAreRefused(t *testing.T) {
	for _, lossy := range []bool{false, true} {
		x, moved, put := newTable(t, 1, 1), []byte("moved"), kv.Put{Key: []byte("key")}
		x.expect(kv.CodeOK, moved, put)
		before := x.wall/1000 + 1
		x.wall += 2000
		x.expect(kv.CodeOK, moved, put)
		orders := x.seal(moved, lossy)
		away := x.wall/1000 + 2
		x.wall += 4000
		x.witness(control.TopicOrders, orders.Number, orders)
		after := x.wall/1000 + 1
		x.wall += 2000
		for second, want := range map[int64]bool{before: true, away: !lossy, after: true} {
			reply := x.expect(kv.CodeOK, moved, kv.GetHistory{At: second}).Reply.(kv.HistoryReply)
			if works := reply.Next == second; works != want {
				t.Errorf("writes were lost: %t; the target had the keyspace at %d; second %d gives %+v", lossy, away, second, reply)
			}
		}
	}
}
