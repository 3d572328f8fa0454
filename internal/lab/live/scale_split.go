package live

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/async"
)

// slowWrite is the latency from which the log says when it occurred.
const slowWrite = 250 * time.Millisecond

// splitPause measures what one split does to the writes of its shard.
type splitPause struct {
	mebibytes int
	rate      float64
}

func splitCmd(s *scale) *cobra.Command {
	x := &splitPause{}
	cmd := &cobra.Command{
		Use:   "split",
		Short: "Measure the longest write while a shard splits",
		Long: `Split fills a table's only shard with random values of 1 KiB, and then puts values of
128 bytes under new keys at a fixed rate. After ten seconds it lowers shard-bytes so that
the shard splits once. A write's latency counts from when it was due. The measurement
ends five seconds after the cluster has deleted the old shard's data.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if x.mebibytes < 16 || x.mebibytes > 1<<16 || !(x.rate >= 1 && x.rate <= 1e6) {
				return errors.New("--mib must be from 16 to 65536, and --rate from 1 to 1000000")
			}
			return s.on(cmd.Context(), -1, nil, func(e *elastic) error { return x.run(cmd.Context(), e) })
		},
	}
	cmd.Flags().IntVar(&x.mebibytes, "mib", 128, "`MiB` of values in the shard")
	cmd.Flags().Float64Var(&x.rate, "rate", 2000, "`number` of writes per second")
	return cmd
}

func (x *splitPause) run(ctx context.Context, e *elastic) error {
	items := x.mebibytes << 10
	if err := e.fill(ctx, items, 1<<10); err != nil {
		return err
	}
	async.Sleep(ctx, 5*time.Second) // for the checkpoints and compactions of that load
	began := time.Now()
	stop := openLoop(ctx, x.rate, func(n int) error { return e.putItem(ctx, items+n, 128) })
	async.Sleep(ctx, 10*time.Second)
	asked := time.Now()
	shards, splitTime, err := x.split(ctx, e)
	timings, failure := stop()
	if err = errors.Join(failure, err); err != nil {
		return err
	}
	for from := began; from.Before(time.Now()); from = from.Add(time.Second) {
		if longest, _ := pauses(timings, from, from.Add(time.Second)); longest > slowWrite {
			e.logf("a write that ended at %s took %v", logTime(from), longest.Round(time.Millisecond))
		}
	}
	before, _ := pauses(timings, began, asked)
	longest, gap := pauses(timings, asked, time.Now())
	return e.printf("split mib=%d writes_per_s=%.0f shards=%d split_s=%.0f longest_write_before_ms=%d longest_write_ms=%d longest_gap_ms=%d", x.mebibytes,
		float64(len(timings))/time.Since(began).Seconds(), shards, splitTime.Seconds(), before.Milliseconds(), longest.Milliseconds(), gap.Milliseconds())
}

// split lowers shard-bytes to just below the shard's size, and waits for the effect.
func (x *splitPause) split(ctx context.Context, e *elastic) (shards int, took time.Duration, err error) {
	began := time.Now()
	if _, err := e.Tagma(ctx, nil, "config", "set", "shard-bytes", fmt.Sprint(x.mebibytes, "MiB"), "--timeout", "1m"); err != nil {
		return 0, 0, err
	}
	for shards < 2 {
		if !async.Sleep(ctx, time.Second) {
			return 0, 0, ctx.Err()
		} else if time.Since(began) > e.options.settle {
			return 0, 0, e.Require(false, "the shard has not split in %v", e.options.settle)
		}
		all, err := e.table.Shards(ctx)
		if err != nil {
			return 0, 0, err
		}
		shards = len(all)
	}
	switched := time.Since(began)
	e.logf("the shard has split")
	_, cleanup, err := e.rest(ctx, 5*time.Second)
	return shards, switched + cleanup, err
}
