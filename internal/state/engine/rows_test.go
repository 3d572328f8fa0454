package engine

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// machine.Rows forbids writes during a scan, but changing the current row works in the first
// release. The outcome must not depend on when a replica took its last checkpoint.
func TestWritingDuringAScan(t *testing.T) {
	slots := history(1, 10, 900)
	for _, back := range []bool{false, true} {
		for seq := 4; seq <= 8; seq++ {
			r := must(start(t, slots, Options{Store: storage.NewMemRows()}))
			r.advance(seq)
			rows, seen := slots[seq].rows, 0
			r.Scan(rowStart, rowEnd, back, func(key []byte, _ int, value func() []byte) bool {
				if want, ok := rows[string(key)]; !ok || !bytes.Equal(value(), want) {
					t.Fatalf("slot %d, back %v: wrong row %x", seq, back, key)
				}
				r.Write([]Op{Set, Delete}[seen%2], key, nil)
				seen++
				return true
			})
			if seen != len(rows) {
				t.Errorf("slot %d, back %v: saw %d of %d rows", seq, back, seen, len(rows))
			}
		}
	}
}

// A row is in a write buffer on one replica and saved on another, and both must give the same answer.
func TestCompareKnowsSavedAndBufferedValues(t *testing.T) {
	slots := history(1, 10, 200)
	for saved := range len(slots) {
		r := must(start(t, slots, Options{Store: storage.NewMemRows()}))
		for r.advance(saved); r.seq < 10; {
			r.execute()
		}
		rows, seen := slots[10].rows, 0
		r.Compare(rowStart, rowEnd, func(key []byte, length int, has func([]byte) bool) bool {
			if !has(rows[string(key)]) || has(bytes.Repeat([]byte{0xff}, max(1, length))) {
				t.Fatalf("with %d saved slots, row %x compares wrongly", saved, key)
			}
			seen++
			return true
		})
		if seen != len(rows) {
			t.Errorf("with %d saved slots, it saw %d of %d rows", saved, seen, len(rows))
		}
	}
}

// compareVersionScan scans between two of a version's keys, of which only the lower belongs to the range.
func (r *replica) compareVersionScan(v *Version, keys [][]byte) {
	if len(keys) == 0 {
		return
	}
	lo := len(keys) / 2
	hi := min(lo+10, len(keys)-1)
	for _, back := range []bool{false, true} {
		var got [][]byte
		v.Scan(keys[lo], keys[hi], back, func(key []byte, exists bool) bool {
			if exists {
				got = append(got, bytes.Clone(key))
			}
			return true
		})
		if back {
			slices.Reverse(got)
		}
		if !slices.EqualFunc(got, keys[lo:hi], bytes.Equal) {
			r.t.Fatalf("version %d, back %t: a scan yields %x, want %x", v.seq, back, got, keys[lo:hi])
		}
	}
}
