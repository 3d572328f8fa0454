package host

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// Beside writes no checkpoint can be retaken, and the next one is seconds away.
func TestDefragmentationNeedsOnlyItsOwnCheckpoint(t *testing.T) {
	l, run := storeAt(t, protocol.Newest)
	put := kv.Put{Key: []byte("k")}
	run(kv.Compact{Revision: run(put).Revision})
	run(kv.Sweep{Defragment: true})
	if !l.host.defrag.busy() {
		t.Fatal("no defragmentation has started")
	}
	own := l.host.Stable()
	for range 3 {
		run(put)
	}
	if l.host.defrag.busy() || l.host.Stable() != own {
		t.Errorf("still defragmenting: %v; checkpoint %d has followed %d", l.host.defrag.busy(), l.host.Stable(), own)
	}
}

// rest gives the host the rounds that it asks for, and counts those in which it was only cleaning.
func (l *lone) rest() (cleaning int) {
	l.t.Helper()
	for rounds := 0; l.host.Wakes(); rounds++ {
		if rounds == 4*askedFor {
			l.t.Fatal("the idle replica does not fall silent")
		}
		if l.host.state.cleansIdly() {
			cleaning++
		}
		l.round()
	}
	return cleaning
}

func TestIdleReplicaFinishesCleaning(t *testing.T) {
	l, run := storeAt(t, protocol.Newest)
	for batch := range 64 {
		var puts kv.Txn
		for i := range kv.MaxTxnOps {
			puts.Then = append(puts.Then, kv.Put{Key: fmt.Append(nil, batch, "/", i)})
		}
		l.wall += 3000 // each slot is a boundary
		run(puts)
	}
	l.rest()
	l.machine, l.journal = kv.Machine{}, 32<<10 // for short steps
	for _, pinned := range []bool{false, true} {
		l.open(true) // a start begins a cycle
		s := l.host.state
		if pinned {
			s.checkpoints.pin(s.checkpoints.at(s.Seq), 0, l.now)
			run(kv.Put{Key: []byte("k")})
		}
		seq, root := s.Seq, l.root()
		if steps := l.rest(); steps < 2 || s.Rows.Cleaning() {
			t.Errorf("pinned %t: after %d idle rounds, cleaning is unfinished: %t", pinned, steps, s.Rows.Cleaning())
		}
		if s.Seq != seq || s.checkpoints.at(seq).version.Head().Root() != root || s.Err() != nil {
			t.Errorf("pinned %t: cleaning has changed the state; error: %v", pinned, s.Err())
		}
	}
}

func TestOnlyTheLastDefragmentationCounts(t *testing.T) {
	var d defragmenter
	freed, full := wire.Digest{1}, wire.Digest{2}
	for _, d.current = range []wire.Digest{freed, full} {
		d.noteOutcome(true)
	}
	d.current = freed
	d.noteOutcome(false)
	if string(d.outcome(freed)) != control.DefragHadSpace || string(d.outcome(full)) != control.DefragNoSpace {
		t.Errorf("the outcomes are %q and %q", d.outcome(freed), d.outcome(full))
	}
}
