package stream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// Start says where an iterator begins, in the words of the API.
type Start string

// The starts. The last two need a sequence number, and AtTime a time.
const (
	TrimHorizon Start = "TRIM_HORIZON"
	Latest      Start = "LATEST"
	AtTime      Start = "AT_TIMESTAMP"
	AtNumber    Start = "AT_SEQUENCE_NUMBER"
	AfterNumber Start = "AFTER_SEQUENCE_NUMBER"
)

// Iterator returns an iterator for one of the stream's shards. second counts from 1970.
func (s *Stream) Iterator(ctx context.Context, shardID string, start Start, number string, second int64) (string, error) {
	x, err := s.find(ctx, shardID)
	if err != nil {
		return "", err
	}
	from := kv.Position{Revision: x.last + 1}
	switch start {
	case TrimHorizon:
		from, err = s.horizon(ctx, x, x.after+1)
	case AtTime:
		from, err = s.firstFrom(ctx, x, second)
	case AtNumber:
		from, err = s.resume(ctx, x, number, 0)
	case AfterNumber:
		from, err = s.resume(ctx, x, number, 1)
	}
	if err != nil {
		return "", err
	}
	return iterator{s.Name, x.place, sequence{from, x.generation}}.String(), nil
}

// firstFrom returns the position of a shard's first record from a second on. Every leaf has the timestamps of its ancestors.
// A time that the history cannot resolve gives the oldest position, so that no later record is skipped.
func (s *Stream) firstFrom(ctx context.Context, x span, second int64) (kv.Position, error) {
	second = max(second, 1)
	_, result, err := s.readFirstLeaf(ctx, x.place, kv.GetHistory{At: second})
	if err != nil {
		return kv.Position{}, err
	}
	before := x.after // the last revision to skip
	if history := result.Reply.(kv.HistoryReply); history.Next == second {
		before = min(max(cmp.Or(history.Revision, x.last), x.after), x.last)
	}
	return s.horizon(ctx, x, before+1)
}

// horizon returns the oldest position of a shard from a revision on. It skips what a leaf has compacted, unless a recovery has done that.
func (s *Stream) horizon(ctx context.Context, x span, revision int64) (kv.Position, error) {
	first := kv.Position{Revision: revision}
	oldest, compacted, err := s.oldest(ctx, x, first)
	if err == nil && oldest != first {
		_, _, err = s.lineageOf(ctx, compacted)
	}
	return oldest, err
}

// resume returns the position that is so many changes after a sequence number.
func (s *Stream) resume(ctx context.Context, x span, number string, changes uint32) (kv.Position, error) {
	given, ok := parseSequence(number)
	if ok && given.generation != x.generation {
		return kv.Position{}, errRestored
	}
	from := skip(given.Position, changes)
	if !ok || from.Revision <= x.after || given.Revision > x.last {
		return kv.Position{}, apierr.Invalid("Invalid SequenceNumber %.64q for this shard. Use one of its records', or one from DescribeStream.", number)
	}
	oldest, compacted, err := s.oldest(ctx, x, from)
	if err == nil && oldest != from {
		err = s.explainCompaction(ctx, compacted)
	}
	return from, err
}

// Record is a change of an item.
type Record struct {
	ID, Number string
	Event      string // INSERT, MODIFY or REMOVE
	Time       int64  // seconds since 1970
	View       schema.StreamView
	Keys       attr.Map
	Old, New   attr.Item // nil if there is no such item, or the view does not show it
	// Expired says that the change has removed an item because its TTL had passed.
	Expired bool
}

// Read yields the next records of an iterator, at most limit. It returns the iterator to go on with, or
// "" at the end of a closed shard. If there is no memory for a further record, it ends before that one.
func Read(ctx context.Context, tables *store.Store, text string, limit int, yield func(Record) error) (string, error) {
	it, err := parseIterator(text)
	if err != nil {
		return "", err
	}
	s, x, err := locate(ctx, tables, it)
	if err != nil {
		return "", err
	}
	if it.next.Revision <= x.after {
		return "", errBadIterator
	}
	if it.next.Revision <= x.last && s.State != schema.StreamDisabling {
		p, err := s.readPage(ctx, x, it.next.Position, limit)
		if err != nil {
			return "", err
		}
		defer p.held.Release()
		if it.next.Position, err = s.yieldRecords(ctx, tables, x, p, yield); err != nil {
			return "", err
		}
	}
	if x.closed && it.next.Revision > x.last {
		return "", nil
	}
	return it.String(), nil
}

// locate returns an iterator's stream and shard. It looks at the schema again once it has the
// shard's revision. If the stream is still enabled then, it cannot end before that revision.
func locate(ctx context.Context, tables *store.Store, it iterator) (*Stream, span, error) {
	s, err := openRecent(ctx, tables, it.stream)
	if err != nil {
		return nil, span{}, err
	}
	l, exists, err := s.lineageOf(ctx, it.place)
	if !exists {
		return nil, span{}, cmp.Or(err, error(errNoShard))
	}
	if l.generation != it.next.generation {
		return nil, span{}, errRestored
	}
	if s, err = openRecent(ctx, tables, it.stream); err != nil {
		return nil, span{}, err
	}
	x, ok := s.spanAt(l, it.place.Depth)
	if !ok {
		return nil, span{}, errNoShard
	}
	// The end may have been stored after the leaf was read, and then the leaf has more than l says.
	if end, _ := s.end.At(x.place); s.end != nil && x.place == l.leaf && l.revision < end {
		x.closed = false
	}
	return s, x, nil
}

// yieldRecords returns the position after the last change that it has handled.
func (s *Stream) yieldRecords(ctx context.Context, tables *store.Store, x span, p *page, yield func(Record) error) (kv.Position, error) {
	held := memory.NewHold(ctx)
	defer held.Release()
	for i, c := range p.changes {
		held.Release()
		before, after, err := tables.Images(s.table, &held, c.Event)
		if err == nil && !before.Equal(after) {
			err = yield(s.record(x, c, before, after))
		}
		if i > 0 && apierr.LacksMemory(err) {
			return positionOf(c), nil
		}
		if err != nil {
			return kv.Position{}, err
		}
	}
	return p.end, nil
}

// expired reports whether a gateway has removed an item for its TTL. A delete from before the upgrade to protocol
// version 9 does not say so, and counts if the item had expired by the present schema.
func (s *Stream) expired(c kv.LoggedChange, item attr.Item) bool {
	if c.Writer != nil && c.Writer.Client != (kv.WriterKey{}) {
		return c.Writer.Cause == kv.CauseTTL
	}
	return s.Schema.HasExpired(attr.Map{s.Schema.TTL: item.Key(s.Schema.TTL)}, time.Unix(c.Second+1, 0))
}

func (s *Stream) record(x span, c kv.LoggedChange, before, after store.Image) Record {
	r := Record{Number: sequence{positionOf(c), x.generation}.String(), Event: "MODIFY", Time: c.Second, View: s.View, Keys: after.Key}
	sum := sha256.Sum256([]byte(s.ID + x.place.String() + " " + r.Number))
	r.ID = hex.EncodeToString(sum[:16])
	switch {
	case before.Item == nil:
		r.Event = "INSERT"
	case after.Item == nil:
		r.Event, r.Keys, r.Expired = "REMOVE", before.Key, s.expired(c, before.Item)
	}
	if s.View == schema.OldImage || s.View == schema.BothImages {
		r.Old = before.Item
	}
	if s.View == schema.NewImage || s.View == schema.BothImages {
		r.New = after.Item
	}
	return r
}
