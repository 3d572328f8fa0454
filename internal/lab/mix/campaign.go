package mix

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/internal/lab/model"
)

// Campaign runs ascending seeds, one at a time.
type Campaign struct {
	Options                // of the first run; without Entries each seed draws its own, and each gets a directory in Dir
	Without  []string      // entries that no run has
	For      time.Duration // in which further seeds begin
	Matrices []string      // files with the pairs of other campaigns; the first gets those of this one
	Shrink   bool
	Keep     bool // the directories of runs that pass, too
}

// Run returns the seeds that have violated the model.
func (c *Campaign) Run(ctx context.Context) (failed []uint64, err error) {
	if err := checkBinary(ctx, c.Binary); err != nil {
		return nil, err
	}
	if c.dynamoCaller == nil && !servesDynamoDB(ctx, c.Binary) {
		c.Without = append(c.Without, apps.DynamoDB)
	}
	o := c.Options
	if o.Reached, err = ReadMatrix(c.Matrices...); err != nil {
		return nil, err
	}
	for began := time.Now(); o.Seed == c.Seed || time.Since(began) < c.For; o.Seed = c.next(o.Seed, o.Reached) {
		o.Entries = c.entries(o.Seed)
		report, err := c.once(ctx, o)
		if len(report.Violations) > 0 {
			failed = append(failed, o.Seed)
		}
		if err != nil {
			return failed, err
		}
		if c.Shrink && len(report.Violations) > 0 {
			c.shrink(ctx, o, report.Violations[0])
		}
		if o.Reached, err = c.record(o.Reached, report.Pairs); err != nil {
			return failed, err
		}
	}
	if c.For > 0 && c.FirstRelease == "" { // the table has only the entries of the key-value store
		c.printf("%v", o.Reached)
	}
	return failed, nil
}

// record adds a run's pairs, and returns those that all campaigns have reached by now.
func (c *Campaign) record(reached, pairs Matrix) (Matrix, error) {
	if len(c.Matrices) == 0 {
		reached.Add(pairs)
		return reached, nil
	}
	if err := pairs.AddTo(c.Matrices[0]); err != nil {
		return nil, err
	}
	return ReadMatrix(c.Matrices...)
}

func (c *Campaign) entries(seed uint64) []string {
	names := slices.Clone(c.Entries)
	if names == nil && c.FirstRelease != "" {
		names = drawForQueue(seed)
	} else if names == nil {
		names = Draw(seed)
	}
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(c.Without, name) })
}

const seedsAhead = 128

// next returns, of the seeds after this one, the first whose entries have the greatest worth.
func (c *Campaign) next(seed uint64, reached Matrix) (best uint64) {
	var most []int
	for ahead := range uint64(seedsAhead) {
		if w := worth(c.entries(seed+1+ahead), reached); slices.Compare(w, most) > 0 {
			best, most = seed+1+ahead, w
		}
	}
	return best
}

// worth counts what a run with some entries can add to a campaign, in falling order of importance:
//
//  1. Actions with a single turn that lack an exclusive fault. They meet one in each run at best, so they decide how long
//     a campaign is. With 16 such faults, and one hand in three failing, add needs 24 runs on average.
//  2. Missing pairs of actions and faults, which the dealer has to arrange.
//  3. Missing pairs with applications, which a run reaches by drawing them. They count only if there are no others,
//     so that a new application leaves the seeds of a campaign as they are until then.
func worth(names []string, reached Matrix) []int {
	single, dealt, drawn := 0, 0, 0
	actions, faults := selected(action, names), selected(fault, names)
	for i, a := range actions {
		lacks := func(e entry) bool { return reached[pair(a.name, e.name)] == 0 }
		if a.once && a.most == 1 && slices.ContainsFunc(faults, func(f entry) bool { return f.exclusive() && lacks(f) }) {
			single++
		}
		for _, e := range slices.Concat(actions[:i], faults) {
			if lacks(e) {
				dealt++
			}
		}
	}
	if dealt == 0 {
		missing, _ := reached.Missing(names)
		drawn = len(missing)
	}
	return []int{single, dealt, drawn}
}

// once makes a run in a new directory, which it keeps if the run fails.
func (c *Campaign) once(ctx context.Context, o Options) (report Report, err error) {
	if o.Dir, err = os.MkdirTemp(o.Dir, fmt.Sprintf("tagma-mix-%d-", o.Seed)); err != nil {
		return report, err
	}
	began := time.Now()
	c.printf("seed %d: %s", o.Seed, strings.Join(o.Entries, ","))
	report, err = Run(ctx, o)
	for _, v := range report.Violations {
		c.printf("seed %d: violation of %v", o.Seed, v)
	}
	if len(report.Violations) > 0 || err != nil {
		c.printf("seed %d: failed after %.0f s; operations.log and the nodes' logs are in %s", o.Seed, time.Since(began).Seconds(), o.Dir)
		return report, err
	}
	c.printf("seed %d: the model holds; %d pairs overlapped in %.0f s", o.Seed, len(report.Pairs), time.Since(began).Seconds())
	if c.Keep {
		c.printf("seed %d: the logs are in %s", o.Seed, o.Dir)
		return report, nil
	}
	return report, os.RemoveAll(o.Dir)
}

func (c *Campaign) shrink(ctx context.Context, o Options, v *model.Violation) {
	small := Shrink(o.Entries, func(rest []string) bool {
		if ctx.Err() != nil {
			return false
		}
		o.Entries = rest
		report, err := c.once(ctx, o)
		return err == nil && report.Has(v.Kind)
	})
	c.printf("seed %d: %v also fails with --entries %s", o.Seed, v.Rule, strings.Join(small, ","))
}
