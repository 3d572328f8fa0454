package mix

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/tool/model"
)

// Campaign runs consecutive seeds, one at a time.
type Campaign struct {
	Options               // of the first run; without Entries each seed draws its own, and each gets a directory in Dir
	Without []string      // entries that no run has
	For     time.Duration // in which further seeds begin
	Matrix  string        // file that accumulates the pairs; may be empty
	Shrink  bool
	Keep    bool // the directories of runs that pass, too
	Out     io.Writer
}

func (c *Campaign) printf(format string, args ...any) {
	_, _ = fmt.Fprintf(c.Out, format+"\n", args...) // the exit code and the kept logs have the result too
}

// Run returns the seeds that have violated the model.
func (c *Campaign) Run(ctx context.Context) (failed []uint64, _ error) {
	pairs, err := ReadMatrix(c.Matrix)
	if err != nil {
		return nil, err
	}
	if previous, err := previousProtocol(ctx, c.Binary); err != nil {
		return nil, err
	} else if previous == 0 {
		c.Without = append(c.Without, entryUpgrade)
	}
	for o, began := c.Options, time.Now(); o.Seed == c.Seed || time.Since(began) < c.For; o.Seed++ {
		if c.Entries == nil {
			o.Entries = Draw(o.Seed)
		}
		o.Entries = slices.DeleteFunc(slices.Clone(o.Entries), func(name string) bool { return slices.Contains(c.Without, name) })
		report, err := c.once(ctx, o)
		if len(report.Violations) > 0 {
			failed = append(failed, o.Seed)
		}
		pairs.Add(report.Pairs)
		if err == nil && c.Matrix != "" {
			err = pairs.Save(c.Matrix)
		}
		if err != nil {
			return failed, err
		}
		if c.Shrink && len(report.Violations) > 0 {
			c.shrink(ctx, o, report.Violations[0])
		}
	}
	if c.For > 0 {
		c.printf("%v", pairs)
	}
	return failed, nil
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
