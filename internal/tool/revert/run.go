package revert

import (
	"context"

	"github.com/tagma-db/tagma/internal/base/async"
)

// A batch of entries is in memory at once, and so are the present values of the keys in flight.
const (
	batchKeys    = 2048
	batchBytes   = 8 << 20
	keysInFlight = 128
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
	if r.guarding = o.Write && !o.Partial; r.guarding {
		if err := r.writeTogether(ctx, p); err != nil {
			return Counts{}, err
		}
	}
	if err := r.pass(ctx, p, Put); err != nil {
		return r.counts, err
	}
	err := r.pass(ctx, p, Delete)
	return r.counts, err
}

// runner is one run of a plan.
type runner struct {
	Options
	target *Target
	writer writer
	counts Counts

	ofClient bool // the plan has an Author
	first    bool // no earlier run can have written a key of the plan

	guarding bool              // a MultiKey entry that was written since the plan ends the run
	settled  map[string]Result // by key, the entries that writeTogether has dealt with; at most one batch
}

// pass settles the entries that need one kind of write.
func (r *runner) pass(ctx context.Context, p *Plan, kind Action) error {
	return eachBatch(p, func(e *entry) bool { return e.action() == kind }, func(batch []*entry) error { return r.settleAll(ctx, batch) })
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
	failure := async.Each(len(batch), keysInFlight, func(i int) error {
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
	for _, result := range results {
		if result.Action == "" {
			continue
		}
		r.counts.add(result)
		if err := r.Report(result); err != nil {
			return err
		}
	}
	return failure
}
