package kv_test

import (
	"bytes"
	"crypto/sha256"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func partOps() []kv.Op {
	key := []byte("k")
	part := kv.Txn{Compares: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{kv.Put{Key: key}}, Else: []kv.Op{kv.Range{Interval: kv.Key(key)}}}
	return []kv.Op{kv.Prepare{Manifest: key, Part: part}, kv.As{User: "u", Op: kv.Prepare{Part: part}}, kv.Cancel{Manifest: key}, kv.Barrier{Keys: kv.Prefix(key)}, kv.Pause{Token: 1}}
}

func TestTransactionsAcrossKeyspacesAreMalformedBeforeProtocol3(t *testing.T) {
	m := kv.Machine{}
	for _, op := range partOps() {
		r, err := kv.DecodeResult(m.Execute(&memRows{}, machine.Call{Protocol: 2, Op: op.Encode()}))
		if err != nil || r.Code != kv.CodeMalformed || m.Grows(op.Encode()) && m.FirstProtocol(op.Encode()) != 3 {
			t.Errorf("under protocol 2, %T gives %v, %v, or meets the quota", op, r.Code, err)
		}
	}
}

func TestPartsAndSnapshotsNeedPermissions(t *testing.T) {
	g := newGuarded(t)
	g.protocol = 3
	for _, op := range []kv.Op{kv.Pause{}, kv.Pause{PartsOnly: true}, kv.Barrier{Keys: interval("a", "d")},
		kv.Prepare{Part: kv.Txn{Compares: []kv.Compare{kv.Absent([]byte("d"))}}}, kv.Prepare{Part: kv.Txn{Else: []kv.Op{kv.Put{Key: []byte("a")}}}}} {
		if code := g.do("reader", op).Code; code != kv.CodeDenied {
			t.Errorf("a user who may only read some keys gets %v for %+v", code, op)
		}
	}
	g.must("reader", kv.Barrier{Keys: interval("a", "c")})
}

func TestShardRefusesAPartWithAForeignKey(t *testing.T) {
	k, _, foreign := newRoot(t, 3)
	k.answers(kv.CodeOK, kv.InitShard{Header: firstRoot.Encode()})
	put := kv.Prepare{Part: kv.Txn{Else: []kv.Op{kv.Put{Key: foreign}}}}
	compare := kv.Prepare{Part: kv.Txn{Compares: []kv.Compare{kv.Absent(foreign)}}}
	k.answers(kv.CodeForeignKey, append(inShard(put, compare), put)...)
}

// ledgerRows is a keyspace that can take part in transactions.
type ledgerRows struct {
	mendRows
	ledger *twophase.Ledger
}

func (r ledgerRows) Ledger(bool) *twophase.Ledger { return r.ledger }

// A part may read as much as an ordinary transaction, and no more [I7].
func TestPartPassesBoundedRows(t *testing.T) {
	const now = 1000
	key := []byte("k")
	compare := kv.Compare{Interval: kv.Key(key), Target: kv.TargetValue, Relation: kv.Greater}
	for compares, want := range map[int]kv.Code{19: kv.CodeOK, 20: kv.CodeTooManyRows} {
		r := ledgerRows{newMendRows(), twophase.Open(twophase.Env{Rows: newMendRows(), Keyspace: "a", Time: now, Present: now,
			Counts: new(twophase.Counts), Send: func(twophase.Notice) {}})}
		r.do(kv.Put{Key: key, Value: make([]byte, 1<<20)}, now) // each read counts as 4,109 rows
		part := kv.Txn{Compares: slices.Repeat([]kv.Compare{compare}, compares), Then: []kv.Op{kv.Put{Key: key}}}
		m := twophase.Manifest{Deadline: now + twophase.Window, Parts: []twophase.Member{{Keyspace: "a", Digest: sha256.Sum256(part.Encode())}, {Keyspace: "b"}}}
		got, err := kv.DecodeResult(kv.Machine{}.Execute(r, mendCall(kv.Prepare{Manifest: m.Encode(), Part: part}, now)))
		if prepared := r.ledger.Bytes() > 0; err != nil || got.Code != want || prepared != (want == kv.CodeOK) {
			t.Errorf("%d compares of 1 MiB give %v, %v, want %v; prepared: %t", compares, got.Code, err, want, prepared)
		}
	}
}

func tableLeaseOps() []kv.Op {
	return []kv.Op{kv.TableLease{Op: kv.Grant{ID: 1}, Route: 2}, kv.TableLease{Op: kv.Revoke{ID: 1}, Copy: true},
		kv.TableLease{Op: kv.KeepAlive{ID: 1}}, kv.TableLease{Op: kv.TimeToLive{ID: 1, Keys: true}}}
}

func TestTableLeaseNeedsTheRightsOfItsOperation(t *testing.T) {
	g, ops := newGuarded(t), tableLeaseOps()
	g.protocol = 4
	g.must("reader", ops[0])
	g.must(kv.Root, kv.Put{Key: []byte("d"), Lease: 1})
	for _, op := range ops[1:] {
		if code := g.do("reader", op).Code; code != kv.CodeDenied {
			t.Errorf("a user without rights to the lease's key gets %v for %+v", code, op)
		}
	}
	if !(kv.Machine{}).Grows(ops[0].Encode()) {
		t.Error("a grant passes the quota")
	}
}

func FuzzPartEncodings(f *testing.F) {
	f.Add(kv.Result{Reply: kv.TableLeaseReply{Lease: kv.LeaseReply{Keys: [][]byte{{1}}}, Depth: 64}}.Encode())
	for _, op := range slices.Concat(partOps(), queueOps(), inTurnOps(), tableLeaseOps()) {
		f.Add(op.Encode())
	}
	for _, reply := range []kv.Reply{kv.PrepareReply{Holds: true, Then: []kv.Reply{kv.PutReply{}}, Else: []kv.Reply{kv.RangeReply{}}}, kv.CancelReply{Aborted: true}, kv.PauseReply{Millis: 1},
		kv.QueueReply{Ahead: 1}, kv.RefusalReply{Silent: "a"}} {
		f.Add(kv.Result{Reply: reply}.Encode())
	}
	f.Add(kv.Result{Reply: kv.ScanReply{Ticket: 1}}.Encode())
	for _, op := range lightReads([]byte("k")) {
		f.Add(op.Encode())
	}
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) {
			_, _ = kv.DecodeOp(b)
			_, _ = kv.DecodeResult(b)
		})
		mutation.Around(t, seed, func(raw []byte) {
			if op, err := kv.DecodeOp(raw); err == nil && !bytes.Equal(op.Encode(), raw) {
				t.Errorf("%x is a second encoding of %+v", raw, op)
			}
			if r, err := kv.DecodeResult(raw); err == nil && !bytes.Equal(r.Encode(), raw) {
				t.Errorf("%x is a second encoding of %+v", raw, r)
			}
		})
	})
}

// A commit cannot be refused, so a part pays in advance for the versions that it will read.
func TestPartPaysForTheKeysThatItOverwrites(t *testing.T) {
	const now, each = 1000, 850
	var part kv.Txn
	for i := range each {
		part.Compares = append(part.Compares, kv.Absent(numbered(2*each+i)))
		part.Then, part.Else = append(part.Then, kv.Put{Key: numbered(i)}), append(part.Else, kv.Put{Key: numbered(each + i)})
	}
	for stored, want := range map[int]kv.Code{each: kv.CodeOK, 2 * each: kv.CodeTooManyRows} {
		r := ledgerRows{newMendRows(), twophase.Open(twophase.Env{Rows: newMendRows(), Keyspace: "a", Time: now, Present: now,
			Counts: new(twophase.Counts), Send: func(twophase.Notice) {}})}
		for i := range stored {
			r.do(kv.Put{Key: numbered(i)}, now)
		}
		m := twophase.Manifest{Deadline: now + twophase.Window, Parts: []twophase.Member{{Keyspace: "a", Digest: sha256.Sum256(part.Encode())}, {Keyspace: "b"}}}
		call := mendCall(kv.Prepare{Manifest: m.Encode(), Part: part}, now)
		call.Limits.TxnOps = each
		if got, err := kv.DecodeResult(kv.Machine{}.Execute(r, call)); err != nil || got.Code != want {
			t.Errorf("with %d keys stored, it gives %v, %v; want %v", stored, got.Code, err, want)
		}
	}
}
