package store

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// To read the generations of a table costs a call for each shard, and a query must not. But every recovery changes the cluster's
// directory. So a survey
//
//  1. reads the directory's version, and takes over the last result if that is the same;
//  2. also does so while the last reading of a large table is recent, because a busy cluster's directory changes all the time;
//  3. otherwise reads the shards.
//
// The readers of a table share a survey for one tick. For example, the queries of a table with 3,200 shards cost one
// further read a second. While the cluster moves data, they cost 3,200 every 100 s.

const (
	// shardsPerTick is how many shards of a table are read in a tick, on average and at most.
	shardsPerTick = 32
	// directoryPatience bounds the read of the directory's version. Group 0 may be down while the table's groups are not.
	directoryPatience = time.Second
)

// directoryVersion is zero if it is not known.
type directoryVersion struct {
	genesis *client.Genesis // of the cluster that the client has followed to
	number  uint64
}

func (s *Store) readDirectoryVersion(ctx context.Context) directoryVersion {
	ctx, cancel := context.WithTimeout(ctx, directoryPatience)
	defer cancel()
	root := s.client.ControlPlane().Group(0)
	raw, err := root.ControlPlane().Read(ctx, control.EncodeOp(0, &control.Version{}))
	var result control.Result
	if err != nil || codec.Decode(raw, &result) != nil || result.Refusal != "" {
		return directoryVersion{}
	}
	return directoryVersion{s.client.Genesis(), result.Version}
}

// survey is what is known of the generations of a table's shards; see rebuild.go. It does not change once done is closed.
type survey struct {
	done    chan struct{}
	version string // of the schema that was known before it began

	ended time.Time
	err   error // why the stored generations were not read; nothing else counts then
	shardReading
}

// shardReading is the result of step 3.
type shardReading struct {
	directory   directoryVersion      // from before it began
	generations map[shard.Place]int64 // of the shards that have answered
	unanswered  error                 // of one that has not; nil if all have
	changed     bool                  // one of the generations is not the stored one
	at          time.Time             // of its end
	took        time.Duration
}

// runSurvey fills in v. last may be nil.
func (s *Store) runSurvey(ctx context.Context, t *Table, v, last *survey) {
	now := s.readDirectoryVersion(ctx)
	reusable := last != nil && last.unanswered == nil && !last.changed
	sameDirectory := reusable && now == last.directory && now != directoryVersion{}
	if sameDirectory || reusable && time.Since(last.at) < s.Tick*time.Duration(len(last.generations)/shardsPerTick) {
		v.shardReading = last.shardReading
	} else {
		v.directory = now
		v.readShards(ctx, t.rows)
	}
	v.ended = time.Now()
}

// readShards reads the stored generations and the present ones concurrently.
func (v *survey) readShards(ctx context.Context, rows *client.Table) {
	began := time.Now()
	var stored schema.Cut
	var row sync.WaitGroup
	row.Go(func() {
		var pair kv.KV
		pair, _, v.err = rows.Get(ctx, schema.IndexGenerationsRow)
		stored, _ = schema.DecodeCut(pair.Value) // a missing or damaged row vouches only for generation 0
	})
	v.generations, v.unanswered = readGenerations(ctx, rows)
	row.Wait()
	for place, generation := range v.generations {
		known, _ := stored.At(place)
		v.changed = v.changed || generation != known
	}
	v.at = time.Now()
	v.took = v.at.Sub(began)
}

// readGenerations also returns a result with an error.
func readGenerations(ctx context.Context, rows *client.Table) (map[shard.Place]int64, error) {
	var mu sync.Mutex
	generations := map[shard.Place]int64{}
	err := rows.ControlPlane().Leaves(ctx, nil, func() { clear(generations) }, func(leaf shard.Place, c *client.Client) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		generation, err := generationOf(ctx, c)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		generations[leaf] = generation
		return nil
	})
	return generations, err
}

// surveys lets the readers of one table share their surveys.
type surveys struct {
	mu      sync.Mutex
	last    *survey // that has ended without an err; may be nil
	running *survey // may be nil
}

// latest returns the last survey that applies to a schema, or nil. Whoever acts on a change also replaces the schema.
func (q *surveys) latest(t *schema.Table) *survey {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.last != nil && q.last.changed && q.last.version != t.Version {
		return nil
	}
	return q.last
}

// startSurvey returns the running survey, and begins one if there is none. It outlasts its caller, because others wait for it too.
func (s *Store) startSurvey(t *Table, last *survey) *survey {
	q := &t.surveys
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.running != nil {
		return q.running
	}
	v := &survey{done: make(chan struct{}), version: t.Schema.Version}
	q.running = v
	go func() {
		defer close(v.done)
		s.runSurvey(context.Background(), t, v, last) // each read has a timeout, and ends with the client
		q.mu.Lock()
		defer q.mu.Unlock()
		q.running = nil
		if v.err == nil {
			q.last = v
		}
	}()
	return v
}

// note takes a survey that a task has run.
func (q *surveys) note(v *survey) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = v
}

// refreshSurvey starts a survey for a reader if one is due. It returns the last one, or nil if that is too old
// to go by, and the running one, or nil if the reader need not wait.
func (s *Store) refreshSurvey(t *Table) (last, running *survey) {
	last = t.surveys.latest(t.Schema)
	if last == nil {
		return nil, s.startSurvey(t, nil)
	}
	age := time.Since(last.ended)
	if last.changed || age <= s.Tick && last.unanswered == nil {
		return last, nil
	}
	running = s.startSurvey(t, last)
	switch {
	case age > s.Tick+2*last.took: // otherwise steady readers would wait for each survey of a large table
		return nil, running
	case last.unanswered == nil:
		return last, nil
	}
	return last, running
}

var errSurveyRuns = errors.New("the gateway is still checking whether a recovery has affected the table's indexes")

// awaitSurvey returns a survey that is recent enough for a reader.
//
// A shard that does not answer serves no state that could contradict an index. So while it is down,
// readers wait only one tick for the survey that keeps asking it.
func (s *Store) awaitSurvey(ctx context.Context, t *Table) (*survey, error) {
	for end := time.Now().Add(patience + s.Tick); ; {
		last, running := s.refreshSurvey(t)
		if running == nil {
			return last, nil
		}
		wait := time.Until(end)
		if last != nil {
			wait = s.Tick
		}
		select {
		case <-running.done:
			if !running.changed || running.version == t.Schema.Version || running.err != nil {
				return running, running.err
			}
		case <-time.After(wait):
			if last == nil {
				return nil, errSurveyRuns
			}
			return last, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
