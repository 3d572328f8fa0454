package exec

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var tenant, tenantHash = []byte("tenant"), sha256.Sum256([]byte("tenant"))

// inSlot runs do as one slot of a protocol version.
func (h *solo) inSlot(version int, do func(*tracked)) {
	x := &tracked{store: h.state.Rows, version: version, report: &Report{}}
	do(x)
	h.saveUsage(x)
	h.state.Rows.EndSlot(0, nil)
}

// tenantBytes returns the tenant's usage row and the true size of its rows.
func (h *solo) tenantBytes() (u *usage, size int64) {
	x := &tracked{store: h.state.Rows}
	x.scope(tenant, partMachine).Scan(nil, nil, func(key, value []byte) bool {
		size += int64(len(key) + len(value))
		return true
	})
	return x.readUsage(tenantHash), size
}

func soloWithOldRows(t *testing.T, count int) *solo {
	h := newSolo(t, nil)
	h.inSlot(1, func(x *tracked) {
		rows := x.metered(tenant)
		for i := range count {
			rows.Add(fmt.Append(nil, i), make([]byte, i%7))
		}
	})
	if u, _ := h.tenantBytes(); u.stored != nil {
		t.Fatal("protocol version 1 wrote a usage row")
	}
	return h
}

func TestUsageCountsOldRowsUnderWrites(t *testing.T) {
	h, random := soloWithOldRows(t, 3*countRows), rand.New(rand.NewPCG(1, 2))
	for slot := range 6 {
		h.inSlot(2, func(x *tracked) {
			rows := x.metered(tenant)
			rows.Set(bytes.Clone(rows.usage.cursor), []byte("at the cursor"))
			for range 2000 {
				if key := fmt.Append(nil, random.IntN(4*countRows)); random.IntN(3) == 0 {
					rows.Delete(key)
				} else {
					rows.Set(key, make([]byte, random.IntN(9)))
				}
			}
		})
		u, size := h.tenantBytes()
		if slot < 2 && u.counted || slot > 3 && !u.counted || u.counted && u.bytes != size || u.bytes > size {
			t.Fatalf("slot %d: %d of %d bytes, counted: %v", slot, u.bytes, size, u.counted)
		}
	}
}

func TestKeyspaceIsDeletedInSteps(t *testing.T) {
	h := soloWithOldRows(t, 2*DeleteRows+1)
	h.inSlot(2, func(x *tracked) { x.deleteKeyspace(setter{}, tenantHash) })
	for _, want := range []message.ReplyStatus{message.Refused, message.Done} {
		h.inSlot(2, func(x *tracked) {
			if !x.deleting(tenant) {
				t.Fatal("a partly deleted keyspace is not marked")
			}
			if _, status := executeLimited(setter{}, x.metered(tenant), machine.Call{Op: []byte("a1")}); status != want {
				t.Fatalf("status %d, want %d", status, want)
			}
		})
	}
	if u, size := h.tenantBytes(); size != 2 || u.bytes != 2 || u.deleting || !u.counted {
		t.Errorf("%d bytes remain, and the account is %+v", size, u)
	}
}

func TestListKeyspaces(t *testing.T) {
	h := soloWithOldRows(t, 2)
	want := []control.KeyspaceUsage{{Hash: tenantHash, Bytes: 3, Counted: true}}
	h.inSlot(2, func(x *tracked) {
		x.metered([]byte("empty"))
		x.metered(pbft.ClusterKeyspace).Set([]byte("k"), nil)
		for i := range control.MaxKeyspacesListed + 5 {
			name := fmt.Append(nil, i)
			x.metered(name).Set([]byte("k"), name)
			want = append(want, control.KeyspaceUsage{Hash: sha256.Sum256(name), Name: string(name), Bytes: int64(1 + len(name)), Counted: true})
		}
	})
	slices.SortFunc(want, func(a, b control.KeyspaceUsage) int { return bytes.Compare(a.Hash[:], b.Hash[:]) })
	var got []control.KeyspaceUsage
	for page := (control.KeyspacePage{More: true}); page.More; got = append(got, page.Keyspaces...) {
		var err error
		if page, err = control.DecodeKeyspacePage((&tracked{store: h.state.Rows}).listKeyspaces(page.Next, func(control.KeyspaceUsage) bool { return true }).Encode()); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the %d listed keyspaces differ from the %d written", len(got), len(want))
	}
}

func TestListingCursorHidesOtherKeyspaces(t *testing.T) {
	const count = 3000
	for _, oneBucket := range []bool{false, true} {
		h, hashes := newSolo(t, nil), map[wire.Digest]bool{} // true if visible
		h.inSlot(1, func(x *tracked) {
			for i := range count {
				hash := sha256.Sum256(fmt.Append(nil, i))
				if oneBucket {
					hash[0], hash[1] = 7, 7
				}
				x.scopeOf(hash, partMachine).Set([]byte("k"), nil)
				hashes[hash] = i%10 == 0
			}
		})
		list := func(from wire.Digest) control.KeyspacePage {
			return (&tracked{store: h.state.Rows}).listKeyspaces(from, func(k control.KeyspaceUsage) bool { return hashes[k.Hash] })
		}
		listed, pages := 0, 0
		for page := (control.KeyspacePage{More: true}); page.More && pages < count; pages++ {
			from := page.Next
			page = list(from)
			listed += len(page.Keyspaces)
			if _, exact := hashes[page.Next]; exact || !oneBucket && page.Next != bucketOf(page.Next) {
				t.Errorf("the cursor %x reveals a hash", page.Next[:])
			}
			if from[2], from[3] = 0xff, 0xff; !oneBucket && list(from).Next != page.Next {
				t.Error("the cursor reveals where a hash lies within its bucket")
			}
		}
		if listed != count/10 || pages < 2 || pages == count {
			t.Errorf("listed %d keyspaces in %d pages", listed, pages)
		}
	}
}

// setter stores the rest of an operation under its first byte, or deletes that row.
type setter struct{}

func (setter) Execute(rows machine.Rows, call machine.Call) []byte {
	if rows.Delete(call.Op[:1]); len(call.Op) > 1 {
		rows.Add(call.Op[:1], call.Op[1:])
	}
	return nil
}

func TestLimitsOfAnyMachine(t *testing.T) {
	h := newSolo(t, nil)
	for _, step := range []struct {
		op     string
		status message.ReplyStatus
		bytes  int64
	}{
		{"a123456", message.TooLarge, 0}, {"a12345", message.Done, 6}, {"b1234", message.Done, 11}, {"c1", message.OverQuota, 11},
		{"b12345", message.OverQuota, 11}, {"b4321", message.Done, 11}, {"a", message.Done, 5}, {"c1", message.Done, 7},
	} {
		var status message.ReplyStatus
		h.inSlot(2, func(x *tracked) {
			_, status = executeLimited(setter{}, x.metered(tenant), machine.Call{Op: []byte(step.op), Limits: machine.Limits{OperationBytes: 6, QuotaBytes: 10}})
		})
		if u, size := h.tenantBytes(); status != step.status || size != step.bytes || u.bytes != size {
			t.Errorf("%+v: status %d, %d bytes stored, %d accounted", step, status, size, u.bytes)
		}
	}
}

// Deleting everything and compacting at that revision frees the quota without another request.
func TestCompactionFreesTheQuota(t *testing.T) {
	h, m := newSolo(t, nil), kv.Machine{}
	run := func(op kv.Op) (status message.ReplyStatus) {
		h.inSlot(2, func(x *tracked) {
			_, status = executeLimited(m, x.metered(tenant), machine.Call{Protocol: 2, Time: 1, Op: op.Encode(), Limits: machine.Limits{QuotaBytes: 3 << 20}})
		})
		return status
	}
	revision := int64(1)
	for revision < 3000 && run(kv.Put{Key: fmt.Append(nil, "k", revision), Value: make([]byte, 2000)}) == message.Done {
		revision++
	}
	if revision < 1400 || revision > 1600 {
		t.Fatalf("the quota admitted %d puts", revision-1)
	}
	for _, step := range []struct {
		op   kv.Op
		left int64
	}{{kv.DeleteRange{Interval: kv.Prefix([]byte("k"))}, 100_000}, {kv.Put{Key: []byte("k")}, 200}} {
		if revision++; run(step.op) != message.Done || run(kv.Compact{Revision: revision}) != message.Done {
			t.Fatalf("%T or its compaction was rejected", step.op)
		}
		for range 10 {
			h.inSlot(2, func(x *tracked) {
				if rows := x.metered(tenant); m.Due(rows) != 0 {
					m.Expire(rows, 1)
				}
			})
		}
		if u, size := h.tenantBytes(); size > step.left || u.bytes != size {
			t.Errorf("after %T: %d bytes stored, %d accounted", step.op, size, u.bytes)
		}
	}
}

func TestDropIgnoresTheQuota(t *testing.T) {
	h := newSolo(t, nil)
	for _, x := range []struct {
		op   kv.Op
		want message.ReplyStatus
	}{{kv.Put{Key: []byte("k")}, message.Done}, {kv.Put{Key: []byte("k")}, message.OverQuota}, {kv.Drop{}, message.Done}, {kv.Put{Key: []byte("k")}, message.Done}} {
		h.inSlot(protocol.Newest, func(slot *tracked) {
			slot.continueDeletions(kv.Machine{}, [][]byte{tenant})
			call := machine.Call{Protocol: protocol.Newest, Op: x.op.Encode(), Limits: machine.Limits{QuotaBytes: 20}}
			if _, status := executeLimited(kv.Machine{}, slot.metered(tenant), call); status != x.want {
				t.Fatalf("%T: status %d, want %d", x.op, status, x.want)
			}
		})
	}
}

// A restore can leave a keyspace partly deleted, without the task that would finish it.
func TestProtocol2LeavesADeletionToRequests(t *testing.T) {
	h, m, keyspace := newSolo(t, nil), kv.Machine{}, []byte("space")
	x := &tracked{store: h.state.Rows, version: protocol.V2}
	rows := x.metered(keyspace)
	for i := range 2*DeleteRows + 1 { // three steps
		rows.Set(fmt.Append(nil, "row", i), nil)
	}
	x.deleteKeyspace(m, sha256.Sum256(keyspace))
	h.saveUsage(x)

	x = &tracked{store: h.state.Rows, version: protocol.V2}
	x.continueDeletions(m, [][]byte{keyspace})
	rows = x.metered(keyspace)
	for i, want := range []message.ReplyStatus{message.Refused, message.Done} {
		if _, status := executeLimited(m, rows, machine.Call{Protocol: protocol.V2, Op: kv.Put{Key: []byte("k")}.Encode()}); status != want {
			t.Fatalf("request %d has status %d, not %d", i+1, status, want)
		}
	}
	if rows.usage.defragment {
		t.Error("the last step asks for a defragmentation, which moves a checkpoint")
	}
}

// Offline work saves several times with one tracker, and ends its slots by what it has written.
func TestUsageIsSavedOnceForEachChange(t *testing.T) {
	h := newSolo(t, counter{})
	h.inSlot(protocol.Newest, func(x *tracked) { x.metered(tenant).Set([]byte("kept"), nil) })
	h.inSlot(protocol.Newest, func(x *tracked) {
		x.metered(tenant).Set([]byte("passing"), nil)
		h.saveUsage(x)
		written := x.written()
		if h.saveUsage(x); x.written() != written {
			t.Errorf("a save without changes writes %d bytes", x.written()-written)
		}
		x.metered(tenant).Delete([]byte("passing"))
	})
	if u, size := h.tenantBytes(); u.bytes != size {
		t.Errorf("the usage is %d, and the rows have %d bytes", u.bytes, size)
	}
}
