package host

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// coldBackend notes how many lookups each ReadAhead has.
type coldBackend struct {
	rowstore.Backend
	slow  bool
	ahead []int
}

func (b *coldBackend) ReadsAreSlow() bool { return b.slow }

func (b *coldBackend) ReadAhead(count int, read func(int)) {
	b.ahead = append(b.ahead, count)
	for i := range count {
		read(i)
	}
}

type coldStore struct {
	*storage.PebbleRows
	disk *coldBackend
}

func (s coldStore) Backend(_ rowstore.Store, minSegment int) rowstore.Backend {
	s.disk.Backend = s.PebbleRows.Backend(s.PebbleRows, minSegment)
	return s.disk
}

// newCold is storeAt on a slow disk.
func newCold(t *testing.T) (*lone, func(kv.Op) kv.Result, *coldBackend) {
	rows, err := storage.OpenPebble(vfs.NewMem(), "rows", storage.PebbleOptions{})
	if err != nil {
		t.Fatal(err)
	}
	l, run := storeAt(t, protocol.Newest)
	disk := &coldBackend{slow: true}
	l.store, l.machine, l.changes = coldStore{rows, disk}, kv.Machine{}, kv.Machine{}.ChangeSource()
	l.open(true)
	t.Cleanup(func() {
		l.host.state.close()
		if err := rows.Close(); err != nil {
			t.Error(err)
		}
	})
	l.host.state.Rows.SetBufferBytes(0) // the row caches then keep no row, so every lookup is read ahead
	run(kv.Put{Key: []byte("k")})
	disk.ahead = nil
	return l, run, disk
}

func TestReadsOfASlowDiskWaitForEachOther(t *testing.T) {
	l, _, disk := newCold(t)
	get, scan := kv.Range{Interval: kv.Interval{Key: []byte("k")}}, kv.Range{Interval: kv.Prefix([]byte("k"))}
	one, half := []kv.Op{get}, slices.Repeat([]kv.Op{get}, 32)
	huge := slices.Repeat([]kv.Op{kv.Txn{Else: half}}, 64)
	for _, c := range []struct {
		name           string
		warm, stranger bool
		reads          [][]kv.Op
		early          int // answers before the round ends
		ahead          []int
	}{
		{name: "a warm cache", warm: true, reads: [][]kv.Op{one, one}, early: 2},
		{name: "a few gets", reads: [][]kv.Op{one, one, one}, ahead: []int{3}},
		{name: "many gets", reads: slices.Repeat([][]kv.Op{one}, 66), early: 64, ahead: []int{64, 2}},
		{name: "long reads", reads: [][]kv.Op{half, half, half}, early: 2, ahead: []int{64, 32}},
		{name: "scans", reads: [][]kv.Op{one, one, {scan}, {get, get, scan}}, early: 4, ahead: []int{2, 2}},
		{name: "branches that are not taken", reads: [][]kv.Op{huge}, early: 1, ahead: []int{1024}},
		{name: "a key without rights", stranger: true, reads: [][]kv.Op{half}},
	} {
		l.reads, disk.ahead, disk.slow = nil, nil, !c.warm
		from := Source{Replica: pbft.FromClient, Client: l.client.Public()}
		if c.stranger {
			from.Client = auth.PublicKey{9}
		}
		l.host.Begin(l.now, l.wall)
		for i, ops := range c.reads {
			q := message.Read{Nonce: uint64(i), Keyspace: []byte("space")}
			for _, op := range ops {
				q.Ops = append(q.Ops, op.Encode())
			}
			l.host.Receive(from, q.Frame(l.cfg))
		}
		early := len(l.reads)
		l.host.End()
		if early != c.early || len(l.reads) != len(c.reads) || !slices.Equal(disk.ahead, c.ahead) {
			t.Errorf("%s: %d answers before the end of the round, and %d in all; lookups ahead: %v", c.name, early, len(l.reads), disk.ahead)
		}
		for i, a := range l.reads {
			if a.Nonce != uint64(i) || (a.Items[0].Kind == message.ReadRows) == c.stranger {
				t.Errorf("%s: answer %d is for read %d, and of kind %v", c.name, i, a.Nonce, a.Items[0].Kind)
			}
		}
	}
}

func TestWritesAndCompactionsAreReadAhead(t *testing.T) {
	_, run, disk := newCold(t)
	var puts kv.Txn
	for i := range 10 {
		puts.Then = append(puts.Then, kv.Put{Key: fmt.Append(nil, i)})
	}
	run(puts)
	run(puts)
	run(kv.Compact{Revision: run(kv.Put{Key: []byte("last")}).Revision})
	if !slices.Equal(disk.ahead, []int{10, 10, 10}) {
		t.Errorf("two batches and a compaction of 10 keys have made %v lookups ahead", disk.ahead)
	}
}
