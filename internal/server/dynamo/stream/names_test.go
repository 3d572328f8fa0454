package stream

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/kv"
)

var (
	someStream   = &schema.Stream{Created: 1_800_000_000_123, State: schema.StreamEnabled}
	somePlace    = shard.Place{Root: 17, Depth: 2, Prefix: 1 << 62}
	someSequence = sequence{kv.Position{Revision: 900, Sub: 4}, shorten(6_400_000_000_000)}
)

func TestNamesThatConsumersStore(t *testing.T) {
	for got, want := range map[string]string{
		NameOf(&schema.Table{}, someStream).Label:               "2027-01-15T08:00:00.123",
		NameOf(&schema.Table{Generation: 77}, someStream).Label: "2027-01-15T08:00:00.1230000000077",
		shardID(someStream.Created, somePlace):                  "shardId-00000001800000000123-11400000000000000002",
		someSequence.String():                                   "1" + "0000000000000000900" + "0000000004" + "0000021120",

		iterator{Name{"items", "label"}, somePlace, someSequence}.String(): "AQAAAAVpdGVtcwAAAAVsYWJlbBECQAAAAAAAAAAAAAAAAAADhAAAAAQAAAAAAABSgA",
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLongestIteratorIsAccepted(t *testing.T) {
	it := iterator{Name{strings.Repeat("n", maxTableName), strings.Repeat("l", maxLabel)}, somePlace, someSequence}
	if got, err := parseIterator(it.String()); got != it || err != nil {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzNames(f *testing.F) {
	f.Add(iterator{Name{"items", "label"}, somePlace, someSequence}.String())
	f.Add(shardID(someStream.Created, somePlace))
	f.Add(someSequence.String())
	f.Add("1" + strings.Repeat("9", sequenceDigits-1))
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Default, text, func(text string) {
			_, _ = parseIterator(text)
			placeOfShard(text)
			parseSequence(text)
		})
		if it, err := parseIterator(text); err == nil {
			if it.String() != text || it.next.Revision+1 <= 1 || !it.place.Within(ancestor(it.place, 0)) || len(following(it.place, ancestor(it.place, 0))) > shard.MaxDepth {
				t.Errorf("the iterator is %+v", it)
			}
		}
		if p, ok := placeOfShard(text); ok && ancestor(p, p.Depth) != p {
			t.Errorf("the shard is %+v", p)
		}
		if s, ok := parseSequence(text); ok && (s.String() != text || comparePositions(skip(s.Position, 1), s.Position) <= 0) {
			t.Errorf("the number is %+v", s)
		}
	})
}
