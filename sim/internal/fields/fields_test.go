package fields

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

type seeded struct{ *rand.Rand }

func (s seeded) Choose(n int) int { return s.IntN(n) }

type entry struct{ Slot int16 }

type sample struct {
	Flag   bool
	Text   string
	Bytes  []byte
	Digest wire.Digest
	List   []*entry
	Absent *entry
	hidden int
}

func TestEveryExportedFieldChangesAlone(t *testing.T) {
	c, shared, other := seeded{rand.New(rand.NewPCG(1, 2))}, []byte("bytes"), wire.Digest{7, 7}
	fresh := func() *sample { return &sample{Text: "text", Bytes: shared, List: []*entry{{1}, {2}}, hidden: 1} }
	var m Mutator
	m.Observe(&sample{Digest: other})
	changed, borrowed := map[string]bool{}, false
	for range 500 {
		was, is := fresh(), fresh()
		name := m.Mutate(c, is)
		same := []bool{is.Flag == was.Flag, is.Text == was.Text, slices.Equal(is.Bytes, was.Bytes), is.Digest == was.Digest, reflect.DeepEqual(is.List, was.List)}
		differences := len(slices.DeleteFunc(same, func(same bool) bool { return same }))
		if differences > 1 || is.hidden != 1 || string(shared) != "bytes" {
			t.Fatalf("changing %s gave %+v, and left %q of the old bytes", name, is, shared)
		}
		if differences == 1 {
			changed[name] = true
		}
		borrowed = borrowed || is.Digest == other
	}
	want := []string{".Bytes", ".Digest", ".Flag", ".List", ".List[].Slot", ".Text"}
	if got := slices.Sorted(maps.Keys(changed)); !slices.Equal(got, want) || !borrowed {
		t.Errorf("%q changed, want %q; the observed digest was used: %t", got, want, borrowed)
	}
}
