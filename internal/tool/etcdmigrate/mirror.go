package etcdmigrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

const (
	maxCatchUps     = 64
	mirrorPageBytes = 1 << 20
)

var errCompactedTooFast = advice.Refuse("compact less often or keep more history, and try again",
	"history is compacted faster than the keys can be read at one revision")

// Pages is client.Client.Pages for the present keys of one or more keyspaces, merged in key
// order, which a compaction does not interrupt. It first copies each keyspace at one revision
// to a temporary file. yield gets the revision of the last one, and is called at least once.
func (s Scratch) Pages(ctx context.Context, from []*client.Client, keys kv.Interval, yield func(kv.RangeReply, int64) error) error {
	return s.merged(ctx, yield, func(db *database) (revision int64, err error) {
		for i := 0; i < len(from) && err == nil; i++ {
			m := mirror{source: from[i], keys: keys, db: db, bucket: []byte(strconv.Itoa(i))}
			revision, err = m.fill(ctx)
		}
		return revision, err
	})
}

// merged yields in key order what fill has copied into the buckets of a temporary file.
func (s Scratch) merged(ctx context.Context, yield func(kv.RangeReply, int64) error, fill func(*database) (revision int64, _ error)) (err error) {
	db, err := s.open()
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, db.Close()) }()
	revision, err := fill(db)
	if err != nil {
		return err
	}
	return db.View(func(tx *bbolt.Tx) error {
		return mergeBuckets(tx, func(pairs []kv.KV) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return yield(kv.RangeReply{KVs: pairs, Count: int64(len(pairs))}, revision)
		})
	})
}

func mergeBuckets(tx *bbolt.Tx, yield func([]kv.KV) error) error {
	type head struct {
		cursor     *bbolt.Cursor
		key, value []byte
	}
	var heads []*head
	buckets := tx.Cursor()
	for name, _ := buckets.First(); name != nil; name, _ = buckets.Next() {
		h := &head{cursor: tx.Bucket(name).Cursor()}
		if h.key, h.value = h.cursor.First(); h.key != nil {
			heads = append(heads, h)
		}
	}
	byKey := func(a, b *head) int { return bytes.Compare(a.key, b.key) }
	slices.SortFunc(heads, byKey)
	var page []kv.KV
	for size := 0; ; {
		if len(heads) == 0 {
			return yield(page)
		}
		h := heads[0]
		var record mvccpb.KeyValue
		if err := proto.Unmarshal(h.value, &record); err != nil {
			return err
		}
		page, size = append(page, eventOf(&record, false).KV), size+len(h.value)
		if h.key, h.value = h.cursor.Next(); h.key == nil {
			heads = heads[1:]
		} else {
			i, _ := slices.BinarySearchFunc(heads[1:], h, byKey)
			copy(heads, heads[1:i+1])
			heads[i] = h
		}
		if size >= mirrorPageBytes {
			if err := yield(page); err != nil {
				return err
			}
			page, size = nil, 0
		}
	}
}

// reader is the part of a client that a mirror uses.
type reader interface {
	Pages(ctx context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error
	RevisionsOf(ctx context.Context, from, to int64, s client.Selection) ([]client.Revision, int64, error)
}

// mirror copies keys into a bucket. The replicas keep no revision for a reader, so after a
// compaction it reads on at the present, and then brings the older parts up to date.
type mirror struct {
	source reader
	keys   kv.Interval
	db     *database
	bucket []byte

	oldest, newest int64 // revisions between which the parts of the copy were read

	at client.Moment // unless zero, scan reads that and not the present, until it is compacted
}

// fill returns the revision at which the bucket holds exactly the keys.
func (m *mirror) fill(ctx context.Context) (revision int64, err error) {
	if err = m.createBucket(); err == nil {
		err = m.refresh(ctx)
	}
	if err == nil {
		err = m.catchUp(ctx)
	}
	return m.newest, err
}

func (m *mirror) createBucket() error {
	return m.db.update(0, func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket(m.bucket)
		return err
	})
}

// catchUp brings all parts of the copy to one revision.
func (m *mirror) catchUp(ctx context.Context) (err error) {
	for round := 0; err == nil && m.oldest != m.newest; round++ {
		if round == maxCatchUps {
			return errCompactedTooFast
		}
		if err = m.replay(ctx); errors.Is(err, kv.CodeCompacted) {
			err = m.refresh(ctx)
		}
	}
	return err
}

// replay applies the changes between the oldest and the newest part.
func (m *mirror) replay(ctx context.Context) error {
	for m.oldest < m.newest {
		list, next, err := m.source.RevisionsOf(ctx, m.oldest+1, m.newest, client.Selection{Keys: m.keys})
		if err != nil {
			return err
		}
		var events []kv.Event
		for _, r := range list {
			events = append(events, r.Events...)
		}
		// If the replay is cut short, a key may have gone back to an older version. It has a
		// later change then, which the next refresh finds.
		if err := m.apply(events); err != nil {
			return err
		}
		m.oldest = next - 1
	}
	return nil
}

// refresh needs no history: it reads the keys that were modified after the oldest part, and
// finds deletions by the number of keys.
func (m *mirror) refresh(ctx context.Context) error {
	op := kv.Range{Interval: m.keys}
	if m.oldest > 0 {
		op.MinMod = m.oldest + 1
	}
	m.oldest = 0
	return m.scan(ctx, op, func(part kv.Interval, page kv.RangeReply) error {
		events := make([]kv.Event, len(page.KVs))
		for i := range events {
			events[i].KV = page.KVs[i]
		}
		if err := m.apply(events); err != nil || op.MinMod == 0 {
			return err
		}
		if stored, err := m.storedKeys(part); err != nil || int64(len(stored)) == page.Count {
			return err
		}
		return m.scan(ctx, kv.Range{Interval: part, KeysOnly: true}, m.dropMissing)
	})
}

// scan reads a range at the present, and moves to a newer revision whenever its own is compacted.
func (m *mirror) scan(ctx context.Context, op kv.Range, yield func(part kv.Interval, page kv.RangeReply) error) error {
	for {
		op.Revision, op.Before = m.at.Revision, m.at.Before
		err := m.source.Pages(ctx, op, func(page kv.RangeReply, present int64) error {
			revision := cmp.Or(op.Revision, present)
			m.oldest, m.newest = cmp.Or(m.oldest, revision), max(m.newest, revision)
			part := op.Interval
			if len(page.Rest) > 0 {
				part.End, op.Key = page.Rest, page.Rest
			}
			return yield(part, page)
		})
		if !errors.Is(err, kv.CodeCompacted) { // the first page at the present never is
			return err
		}
		m.at = client.Moment{}
	}
}

// dropMissing deletes the stored keys of a part that its page does not list.
func (m *mirror) dropMissing(part kv.Interval, page kv.RangeReply) error {
	stored, err := m.storedKeys(part)
	var gone []kv.Event
	for _, key := range stored {
		if _, found := slices.BinarySearchFunc(page.KVs, key, func(p kv.KV, key []byte) int { return bytes.Compare(p.Key, key) }); !found {
			gone = append(gone, kv.Event{Deleted: true, KV: kv.KV{Key: key}})
		}
	}
	return cmp.Or(err, m.apply(gone))
}

func (m *mirror) storedKeys(part kv.Interval) (keys [][]byte, err error) {
	err = m.db.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(m.bucket).Cursor()
		for key, _ := c.Seek(part.Key); key != nil && part.Contains(key); key, _ = c.Next() {
			keys = append(keys, bytes.Clone(key))
		}
		return nil
	})
	return keys, err
}

func (m *mirror) apply(events []kv.Event) error {
	if len(events) == 0 {
		return nil
	}
	return m.db.update(replaySize(events...), func(tx *bbolt.Tx) (err error) {
		tx.Bucket(m.bucket).FillPercent = 1 // most keys arrive in order
		for i := 0; i < len(events) && err == nil; i++ {
			if p := events[i].KV; events[i].Deleted {
				err = tx.Bucket(m.bucket).Delete(p.Key)
			} else {
				err = putRecord(tx, string(m.bucket), p.Key, recordOf(p))
			}
		}
		return err
	})
}

func recordOf(p kv.KV) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: p.Key, Value: p.Value, CreateRevision: p.Create, ModRevision: p.Mod, Version: p.Version, Lease: p.Lease}
}
