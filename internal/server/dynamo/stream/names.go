package stream

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// Consumers store labels, shard IDs and sequence numbers for as long as they run, so all these are stored formats.

// generation stands for a shard's generation, which is a revision, in ten digits. It is only compared for equality.
type generation uint64

const generations = 9_999_999_967 // a prime, because revisions jump to round numbers

func shorten(full int64) generation { return generation(full) % generations }

// Name names a stream, as the last parts of its ARN do.
type Name struct{ Table, Label string }

// NameOf returns the name of one of a table's streams. The label is a time, whose fraction goes on with the generation.
func NameOf(t *schema.Table, s *schema.Stream) Name {
	label := time.UnixMilli(s.Created).UTC().Format("2006-01-02T15:04:05.000")
	if t.Generation != 0 {
		label += fmt.Sprintf("%010d", shorten(t.Generation))
	}
	return Name{t.Name, label}
}

// shardID sorts by the shard's time of creation in milliseconds, which consumers read from it. Among equal times it
// sorts by place, and a shard before its descendants.
func shardID(created int64, p shard.Place) string {
	return fmt.Sprintf("shardId-%020d-%02x%016x%02x", created, p.Root, p.Prefix, p.Depth)
}

// placeOfShard returns the only place at which a shard could have an ID.
func placeOfShard(id string) (shard.Place, bool) {
	const digits = 2 + 16 + 2
	if len(id) < digits {
		return shard.Place{}, false
	}
	text := id[len(id)-digits:]
	root, _ := strconv.ParseUint(text[:2], 16, 8) // what does not parse is no shard's ID
	prefix, _ := strconv.ParseUint(text[2:18], 16, 64)
	depth, _ := strconv.ParseUint(text[18:], 16, 8)
	p := shard.Place{Root: int(root), Depth: int(depth), Prefix: prefix}
	return p, validPlace(p)
}

func validPlace(p shard.Place) bool { return p.Depth <= shard.MaxDepth && p.Prefix<<p.Depth == 0 }

// sequence is a position in a shard's history. Revisions also rise from one generation to the next, so
// the position comes first, and the numbers rise along every lineage.
type sequence struct {
	kv.Position
	generation generation
}

const (
	// afterChanges and the higher values of Sub follow all changes of a revision. The first and last numbers of shards have them.
	afterChanges = 1 << 31
	// maxRevision leaves room for the next one.
	maxRevision = math.MaxInt64 - 1

	sequenceDigits = 40
)

// String begins with a 1, so that a consumer that converts the number keeps its width.
func (s sequence) String() string {
	return fmt.Sprintf("1%019d%010d%010d", s.Revision, s.Sub, s.generation)
}

func parseSequence(text string) (sequence, bool) {
	if len(text) != sequenceDigits {
		return sequence{}, false
	}
	revision, _ := strconv.ParseUint(text[1:20], 10, 63) // what does not parse fails the comparison below
	sub, _ := strconv.ParseUint(text[20:30], 10, 32)
	shortened, _ := strconv.ParseUint(text[30:], 10, 64)
	s := sequence{kv.Position{Revision: int64(revision), Sub: uint32(sub)}, generation(shortened)}
	return s, s.Revision < maxRevision && s.String() == text
}

// skip returns the first position that a change can have, from so many after p on.
func skip(p kv.Position, changes uint32) kv.Position {
	if p.Sub >= afterChanges-changes {
		return kv.Position{Revision: p.Revision + 1}
	}
	return kv.Position{Revision: p.Revision, Sub: p.Sub + changes}
}

func comparePositions(a, b kv.Position) int {
	return cmp.Or(cmp.Compare(a.Revision, b.Revision), cmp.Compare(a.Sub, b.Sub))
}

// iterator is all that a gateway needs to go on reading. It does not expire.
type iterator struct {
	stream Name
	place  shard.Place
	next   sequence
}

const (
	iteratorFormat = 1
	maxIterator    = 2048 // bytes of its text, as in DynamoDB
	maxTableName   = 255
	maxLabel       = 64
)

func (it iterator) String() string {
	var w wire.Writer
	w.U8(iteratorFormat)
	w.Bytes([]byte(it.stream.Table))
	w.Bytes([]byte(it.stream.Label))
	w.U8(uint8(it.place.Root))
	w.U8(uint8(it.place.Depth))
	w.U64(it.place.Prefix)
	w.I64(it.next.Revision)
	w.U32(it.next.Sub)
	w.U64(uint64(it.next.generation))
	return base64.RawURLEncoding.EncodeToString(w.B)
}

var errBadIterator = apierr.Invalid("Invalid ShardIterator. Use one from GetShardIterator or GetRecords, unchanged.")

func parseIterator(text string) (iterator, error) {
	if len(text) > maxIterator {
		return iterator{}, errBadIterator
	}
	raw, _ := base64.RawURLEncoding.DecodeString(text) // what does not parse fails the comparison below
	r := wire.NewReader(raw)
	r.U8()
	var it iterator
	it.stream = Name{string(r.Bytes(maxTableName)), string(r.Bytes(maxLabel))}
	it.place = shard.Place{Root: int(r.U8()), Depth: int(r.U8()), Prefix: r.U64()}
	it.next = sequence{kv.Position{Revision: r.I64(), Sub: r.U32()}, generation(r.U64())}
	inRange := validPlace(it.place) && it.next.Revision > 0 && it.next.Revision <= maxRevision && it.next.Sub < afterChanges
	if r.Done() != nil || !inRange || it.String() != text {
		return iterator{}, errBadIterator
	}
	return it, nil
}
