package revert

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/client"
)

// A batch of entries is in memory at once.
const (
	batchKeys  = 2048
	batchBytes = 8 << 20
)

// Options say how a plan is run.
type Options struct {
	Write    bool // otherwise Run only reports what it would do
	Leased   bool // include the keys whose lease still lives, unless they belong to a lock
	Recreate bool // put the keys that would be left as Unproven
	Revoked  bool // the key of Span.By is revoked, so it holds no lock any more
	Partial  bool // leave a key that was written since the plan, even if that undoes a transaction in part
	// Report gets each key's result, puts before deletes, from one goroutine. An error ends the run.
	Report func(Result) error
}

// Run carries out a plan. After an error, the counts are those of the keys that were reported.
func (t *Target) Run(ctx context.Context, p *Plan, o Options) (Counts, error) {
	if err := t.owns(p); err != nil {
		return Counts{}, err
	}
	r := &runner{Options: o, target: t, writer: keyWriter{t.rows}, ofClient: !p.header.By.IsZero()}
	r.window = window{keysInFlight}
	if p.header.Items {
		items, err := openItems(ctx, t)
		if err != nil {
			return Counts{}, err
		}
		r.writer = items
	}
	if o.Write {
		r.first, p.unused = p.unused, false
	}
	var err error
	if r.guarding = o.Write && !o.Partial; r.guarding {
		err = r.writeTogether(ctx, p)
	}
	if err == nil {
		err = r.pass(ctx, p, func(e *entry) bool { return e.action() == Put })
	}
	switch {
	case err == nil:
		err = r.pass(ctx, p, func(e *entry) bool { return e.action() == Delete })
	case o.Write && errors.Is(err, client.ErrNoSpace):
		err = r.makeSpace(ctx, p, err)
	}
	return r.counts, err
}

// runner is one run of a plan.
type runner struct {
	Options
	target *Target
	writer writer
	window window
	counts Counts

	ofClient bool // the plan has an Author
	first    bool // no earlier run can have written a key of the plan

	guarding bool              // a MultiKey entry that was written since the plan ends the run
	settled  map[string]Result // by key, the entries that writeTogether has dealt with; at most one batch

	// The writes that the MultiKey entries still need, while the run is guarding and before its deletes.
	pendingPuts, pendingDeletes int64
}

// pass settles the wanted entries.
func (r *runner) pass(ctx context.Context, p *Plan, wanted func(*entry) bool) error {
	return eachBatch(p, wanted, func(batch []*entry) error { return r.settleAll(ctx, batch) })
}

// eachBatch yields the wanted entries of a plan in batches, none of which is empty.
func eachBatch(p *Plan, wanted func(*entry) bool, yield func([]*entry) error) error {
	var batch []*entry
	size := 0
	err := eachEntry(p.reader(), func(e *entry) error {
		if !wanted(e) {
			return nil
		}
		batch = append(batch, e)
		size += len(e.Key)
		if e.Old != nil {
			size += len(e.Old.Value)
		}
		if len(batch) < batchKeys && size < batchBytes {
			return nil
		}
		full := batch
		batch, size = nil, 0
		return yield(full)
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return yield(batch)
}

// settleAll settles entries concurrently, and reports them in order. None starts after the first error.
func (r *runner) settleAll(ctx context.Context, batch []*entry) error {
	results := make([]Result, len(batch))
	failure := r.window.each(ctx, len(batch), func(i int) error {
		result, err := r.settle(ctx, batch[i])
		if err != nil {
			return err
		}
		if result.Action != Leave && batch[i].Interleaved {
			result.Reason = Interleaved
		}
		results[i] = result
		return nil
	})
	for i, result := range results {
		if result.Action == "" {
			continue
		}
		if result.Action == Put && r.guards(batch[i]) {
			r.pendingPuts--
		}
		r.counts.add(result)
		if err := r.Report(result); err != nil {
			return err
		}
	}
	return failure
}
