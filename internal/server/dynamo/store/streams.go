package store

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// A stream's records are the table's history (package stream). That history has a record of each write only if no writer
// combines writes (queue.go), and it must not be compacted early. So a stream is switched in steps, which the task for indexes takes:
//
//  1. UpdateTable adds the stream as ENABLING. Writers who know that commit each write by itself.
//  2. The task clears the fences, after which all writers know.
//  3. It holds the history for StreamRetention, and stores the revision and the generation of each shard as the beginning. The stream is ENABLED.
//  4. UpdateTable makes it DISABLING. Readers who know that wait, because they might pass the end.
//  5. Once all readers know, the task stores the revision of each shard as the end. The stream is DISABLED, and writers combine again.
//  6. After StreamRetention it is EXPIRED. The task removes it, and releases the history if no other stream is left.
//
// A stream that is created with its table has had no writers, so CreateTable only holds the history, and enables it at once.
//
// A restore or a lossy recovery gives a shard a new generation, and the stream then starts again at step 2, with a new label. Whoever reads
// the schema sees that of the schema's shard. That of another shard is found by the first consumer that reads it (see NoteLoss).

const (
	// StreamRetention is how long a stream's records are kept at least.
	StreamRetention = 24 * time.Hour
	// maxStreams bounds those of a table that can be read. A further one makes the oldest expire early.
	maxStreams = 8
)

// AddStream adds a stream to a schema that is about to be stored.
func AddStream(t *schema.Table, view schema.StreamView) error {
	if latest := t.LatestStream(); latest != nil && latest.IsOn() {
		return apierr.Invalid("Table already has an enabled stream: %s. To change its view, disable it first.", t.Name)
	}
	if t.PendingStream() != nil {
		return apierr.New(apierr.InUse, "The previous stream of table %s is still being disabled. Wait until the table is ACTIVE.", t.Name)
	}
	added := schema.Stream{ID: rand.Text()[:schema.IDLength], Created: nextCreation(t), View: view, State: schema.StreamEnabling}
	if len(t.Streams) >= maxStreams {
		t.Streams[0].State = schema.StreamExpired
	}
	t.SetStreams(append(t.Streams, added))
	t.Settling = true
	return nil
}

// nextCreation returns the time for a new label, which follows those of all the table's streams.
func nextCreation(t *schema.Table) int64 {
	created := time.Now().UnixMilli()
	for _, older := range t.Streams {
		created = max(created, older.ShardsCreated()+1)
	}
	return created
}

// reportEviction follows a change of a schema, in which AddStream may have made room.
func (s *Store) reportEviction(before, after *schema.Table) {
	if len(before.Streams) >= maxStreams && len(after.Streams) > len(before.Streams) {
		s.Counts.EvictedStreams.Add(1)
		s.Log.Warn("a DynamoDB table has reached its limit of streams, so its oldest disabled one has expired early", "table", after.Name, "limit", maxStreams)
	}
}

// EndStream disables the stream of a schema that is about to be stored, if that has one.
func EndStream(t *schema.Table) {
	switch latest := t.LatestStream(); {
	case latest == nil:
	case latest.State == schema.StreamEnabling:
		latest.State = schema.StreamExpired
	case latest.State == schema.StreamEnabled:
		latest.State = schema.StreamDisabling
	}
}

func generationOf(ctx context.Context, c *client.Client) (int64, error) {
	result, err := c.Execute(ctx, kv.GetHistory{})
	history, _ := result.Reply.(kv.HistoryReply)
	return history.Generation, err
}

// bindStreams completes the streams of a schema that was read from some rows, or is about to be stored there.
func bindStreams(ctx context.Context, rows *client.Table, t *schema.Table) error {
	t.SetStreams(slices.DeleteFunc(t.Streams, func(s schema.Stream) bool { return s.Table != "" && s.Table != rows.ID() }))
	if len(t.Streams) == 0 {
		return nil
	}
	route, err := rows.Route(schemaKey)
	if err != nil {
		return err
	}
	if t.Generation, err = generationOf(ctx, route); err != nil {
		return err
	}
	for i := range t.Streams {
		if t.Streams[i].Table == "" {
			t.Streams[i].Table = rows.ID()
			t.Streams[i].Generation = t.Generation
		}
	}
	if slices.ContainsFunc(t.Streams, func(s schema.Stream) bool { return s.Generation != t.Generation }) {
		t.RestartStreams()
	}
	return nil
}

// startWithTable prepares the stream of a table's first schema, if that has one. Its shards are in generation 0, unless they were restored without a schema.
func startWithTable(ctx context.Context, rows *client.Table, definition *schema.Table) error {
	for i := range definition.Streams {
		definition.Streams[i].Table = rows.ID() // an earlier attempt may have had another
		definition.Streams[i].Generation = 0
		definition.Streams[i].FromStart = true
		definition.Settling = false
	}
	return bindStreams(ctx, rows, definition)
}

// enableFirstStream follows the publication of a table's first schema, and updates that. The history is not held any earlier, because
// another creator might win with a schema that has no stream, and nobody would release it. If this fails, the task takes the step.
func (s *Store) enableFirstStream(ctx context.Context, rows *client.Table, definition *schema.Table) {
	if len(definition.Streams) == 0 {
		return
	}
	first := definition.Streams[0]
	if first.FromStart && rows.ControlPlane().HoldHistory(ctx, StreamRetention) == nil {
		t, err := s.alter(ctx, definition.Name, func(next *schema.Table) error {
			if latest := next.LatestStream(); latest != nil && *latest == first {
				latest.State = schema.StreamEnabled
			}
			return nil
		})
		if err == nil {
			*definition = *t.Schema
		}
	}
	if definition.Changing() {
		s.tasks.request(storedName(definition.Name))
	}
}

// NoteLoss reports that a shard has another generation than at the beginning of the table's enabled stream.
// The consumer that has found it may not be allowed to write, so a task restarts the stream.
func (s *Store) NoteLoss(t *Table) {
	t.lossUnder.Store(t.Schema)
	s.tasks.request(t.stored)
}

// restartAfterLoss acts on NoteLoss of any key of the gateway. A note about another schema than the present one may be outdated.
func (s *Store) restartAfterLoss(ctx context.Context, t *Table) error {
	noted := slices.ContainsFunc(s.tasks.peers, func(peer *Store) bool {
		known := peer.cached(t.stored)
		if known == nil {
			return false
		}
		under := known.lossUnder.Load()
		return under != nil && under.Version == t.Schema.Version && under.Generation == t.Schema.Generation
	})
	if !noted {
		return nil
	}
	next := t.Schema.Clone()
	next.Generation = t.Schema.Generation
	next.LatestStream().Created = nextCreation(next)
	next.RestartStreams()
	stored, err := s.transact(ctx, t.rows.Part(t.replacement(next)))
	if stored {
		s.Log.Warn("a shard of a DynamoDB table may have lost writes in a recovery, so its stream begins again with a new ARN", "table", t.stored)
		s.tasks.request(t.stored)
	}
	return err
}

// switchStream takes the next step of a stream in next, and returns the transaction that records it.
func (k *task) switchStream(ctx context.Context, next *schema.Table, s *schema.Stream) (kv.Txn, error) {
	step := k.removeStream
	switch s.State {
	case schema.StreamEnabling:
		step = k.beginStream
	case schema.StreamDisabling:
		step = k.endStream
	}
	writes, err := step(ctx, next, s)
	record := k.table.replacement(next)
	record.Then = append(record.Then, writes...)
	return record, err
}

func (k *task) beginStream(ctx context.Context, _ *schema.Table, s *schema.Stream) ([]kv.Op, error) {
	if err := k.table.rows.ControlPlane().HoldHistory(ctx, StreamRetention); err != nil {
		return nil, err
	}
	s.State = schema.StreamEnabled
	if s.FromStart {
		return nil, nil
	}
	if s.Generation != 0 {
		s.Resumed = max(time.Now().UnixMilli(), s.ShardsCreated()+2) // the shards of earlier splits have that time plus 1
	}
	revisions, err := k.table.revisions(ctx)
	if err != nil {
		return nil, err
	}
	generations, err := k.generations(ctx, slices.Collect(maps.Keys(revisions)))
	return []kv.Op{putCut(s.BeginRow(), revisions), putCut(s.GenerationsRow(), generations)}, err
}

// generations reads those of some shards. If one has split meanwhile, its leaves have inherited it.
func (k *task) generations(ctx context.Context, places []shard.Place) (map[shard.Place]int64, error) {
	var mu sync.Mutex
	generations := make(map[shard.Place]int64, len(places))
	err := async.Each(len(places), readsAtOnce, func(i int) error {
		_, result, err := k.table.ReadFirstLeaf(ctx, places[i], kv.GetHistory{})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		generations[places[i]] = result.Reply.(kv.HistoryReply).Generation
		return nil
	})
	return generations, err
}

// endStream first waits until no reader goes by an older schema (see RecentOwner). If the clocks' rates
// differ by more than that allows, a reader only gets some records from after the end.
func (k *task) endStream(ctx context.Context, _ *schema.Table, s *schema.Stream) ([]kv.Op, error) {
	if !async.Sleep(ctx, 2*k.store.Tick) {
		return nil, ctx.Err()
	}
	return k.store.storeEnd(ctx, k.table, s)
}

// storeEnd disables a stream of a schema that is about to be stored, and returns the write of its end.
func (s *Store) storeEnd(ctx context.Context, t *Table, stream *schema.Stream) ([]kv.Op, error) {
	now, err := s.now(ctx, t)
	if err != nil {
		return nil, err
	}
	stream.State = schema.StreamDisabled
	stream.Ended = now.UnixMilli()
	revisions, err := t.revisions(ctx)
	return []kv.Op{putCut(stream.EndRow(), revisions)}, err
}

// revisions returns the present ones, which include every acknowledged write.
func (t *Table) revisions(ctx context.Context) (map[shard.Place]int64, error) {
	return t.rows.ControlPlane().Revisions(ctx, schema.Items)
}

func putCut(row []byte, byShard map[shard.Place]int64) kv.Op {
	return kv.Put{Key: row, Value: schema.NewCut(byShard).Encode()}
}

func (k *task) removeStream(ctx context.Context, next *schema.Table, s *schema.Stream) ([]kv.Op, error) {
	removed := *s
	next.SetStreams(slices.DeleteFunc(next.Streams, func(other schema.Stream) bool { return other.ID == removed.ID }))
	var writes []kv.Op
	for _, row := range [][]byte{removed.BeginRow(), removed.GenerationsRow(), removed.EndRow()} {
		writes = append(writes, kv.DeleteRange{Interval: kv.Key(row)})
	}
	if len(next.Streams) > 0 {
		return writes, nil
	}
	if err := k.table.rows.ControlPlane().HoldHistory(ctx, 0); err != nil {
		return nil, err
	}
	// This gateway may have been paused while another has removed the stream, and enabled the next.
	now, err := k.store.reload(ctx, k.table.handle)
	if err == nil && now.Schema.LatestStream() != nil {
		err = k.table.rows.ControlPlane().HoldHistory(ctx, StreamRetention)
	}
	return writes, err
}

// expireStream marks a table's oldest stream if that has been disabled for StreamRetention.
func (s *Store) expireStream(ctx context.Context, t *Table) error {
	if len(t.Schema.Streams) == 0 || t.Schema.Streams[0].State != schema.StreamDisabled {
		return nil
	}
	now, err := s.now(ctx, t)
	if err != nil || now.Sub(time.UnixMilli(t.Schema.Streams[0].Ended)) < StreamRetention {
		return err
	}
	next := t.Schema.Clone()
	next.Streams[0].State = schema.StreamExpired
	stored, err := s.transact(ctx, t.rows.Part(t.replacement(next)))
	if stored {
		s.tasks.request(t.stored)
	}
	return err
}
