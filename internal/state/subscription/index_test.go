package subscription

import (
	"cmp"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/changes"
)

func TestIndexFindsWhatAScanFinds(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	span := func() changes.Span {
		lo := byte(1 + random.IntN(60))
		return changes.SpanOf([]byte{lo}, [][]byte{nil, {lo + 1 + byte(random.IntN(9))}, {lo + 1}, {0}}[random.IntN(4)])
	}
	byNumber := func(a, b *stream) int { return cmp.Compare(a.number, b.number) }
	var tree *index
	var all []*stream
	for number := range uint64(3000) {
		if at := random.IntN(len(all) + 40); at < len(all) && number%2 == 0 {
			tree, all = tree.remove(all[at].ranges[0], all[at]), slices.Delete(all, at, at+1)
		} else if len(all) < 100 {
			s := &stream{number: number, ranges: []changes.Span{span()}}
			tree, all = tree.insert(s.ranges[0], s), append(all, s)
		}
		keys := span()
		overlap := slices.DeleteFunc(slices.Clone(all), func(s *stream) bool { return changes.Intersect(s.ranges, []changes.Span{keys}) == nil })
		contain := slices.DeleteFunc(slices.Clone(all), func(s *stream) bool { return !changes.Contain(s.ranges, keys.Lo) })
		if !slices.Equal(slices.SortedFunc(slices.Values(tree.overlapping(keys, nil)), byNumber), overlap) ||
			!slices.Equal(slices.SortedFunc(slices.Values(tree.containing(keys.Lo, nil)), byNumber), contain) {
			t.Fatalf("step %d: the index is wrong about %x", number, keys)
		}
	}
}

func TestASearchVisitsFewSpansWhateverTheirOrder(t *testing.T) {
	const count = 1 << 12
	for name, position := range map[string]func(i int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return count - i },
		"zigzag":     func(i int) int { return count + (count-i)*(1-i%2*2) },
	} {
		var tree *index
		for i := range count {
			tree = tree.insert(changes.SpanOf(fmt.Appendf(nil, "%05d", position(i)), nil), &stream{number: uint64(i)})
		}
		key, visited := fmt.Appendf(nil, "%05d", position(count/3)), 0
		found := tree.search(key, func(lo []byte) bool { visited++; return string(lo) <= string(key) }, nil)
		if most := 3 * bits.Len(count) / 2; len(found) != 1 || tree.height > most || visited > 2*most {
			t.Errorf("%s: %d found in a tree of height %d, with %d visits", name, len(found), tree.height, visited)
		}
	}
}
