package host

import (
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestOneOrderOneRoot: neither the size of the write buffer, nor restarts, nor
// checkpoints of other slots change a root [I4].
func TestOneOrderOneRoot(t *testing.T) {
	const slots = 150 // and as many results, so that nodes are cut
	run := func(journal, restart, quiet int) (roots [slots]wire.Digest) {
		l := newLone(t)
		l.cfg.Params.Interval, l.cfg.Params.Log, l.cfg.Params.Window = 4, 8, 4
		l.journal = journal
		l.open(true)
		for i := range slots {
			l.ask(l.request(byte(i%3), uint64(i/3+1), 0, fmt.Sprint(i)))
			if i%quiet == 0 || i%8 == 7 {
				roots[i] = l.root()
			}
			if i%restart == restart-1 {
				l.open(false)
			}
		}
		if saved := l.rows.Applied(); saved < slots-8 {
			t.Fatalf("saved at %d with a buffer of %d", saved, journal)
		}
		return roots
	}
	want := run(1<<30, slots+1, 1)
	for _, c := range [][3]int{{1, slots + 1, 1}, {1, 3, 5}, {1 << 30, 3, 7}, {1, 1, 2}} {
		for i, root := range run(c[0], c[1], c[2]) {
			if root != (wire.Digest{}) && root != want[i] {
				t.Fatalf("journal %d, a restart every %d, a root every %d: another root after slot %d", c[0], c[1], c[2], i+1)
			}
		}
	}
}

func TestRowKeysFit(t *testing.T) {
	if message.MaxRowKey != merkle.MaxKey {
		t.Fatalf("a fetch takes keys of %d bytes, a tree of %d", message.MaxRowKey, merkle.MaxKey)
	}
}

// TestLongKeysSaveTheTrees: long keys that begin alike take much room in the write buffer,
// which has to be saved in time [I7]. All bounds are a sixteenth
// of the real ones.
func TestLongKeysSaveTheTrees(t *testing.T) {
	testenv.FullTier(t)
	l := newLone(t)
	l.machine, l.journal = kv.Machine{}, engine.DefaultBufferBytes/16
	l.cfg.Params.IntervalSize /= 16
	l.open(true)
	number := uint64(0)
	for _, every := range []int{1, 8} { // the second time there is less to write
		for i := 0; i < 4000; {
			var ops []string
			for ; i < 4000 && len(ops) < 100; i += every {
				key := binary.BigEndian.AppendUint32(make([]byte, kv.MaxKey-4), uint32(i))
				ops = append(ops, string(kv.Put{Key: key}.Encode()))
			}
			number++
			l.ask(l.request(1, number, number-1, ops...))
		}
		for range 300 {
			l.round()
		}
	}
	if _, size := l.host.state.Rows.Buffered(); size > l.cfg.Params.IntervalSize {
		t.Errorf("%d kB stay in memory", size>>10)
	}
}
