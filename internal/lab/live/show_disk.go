package live

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/lab/testbed"
)

// showSync delays the syncs of no node (twice, to warm up), of one backup, and of all.
func showSync(ctx context.Context, c *testbed.Cluster) (string, error) {
	var runs []benchmark
	for _, ids := range [][]int{nil, nil, {2}, {0, 1, 3}, nil} { // the last run starts after the view changes
		for _, id := range ids {
			end, err := delaySyncs(c.Nodes[id], 500*time.Millisecond)
			if err != nil {
				return "", err
			}
			defer end()
		}
		async.Sleep(ctx, time.Second) // strace attaches
		b, err := runBench(ctx, c, 1, 5*time.Second)
		if err != nil {
			return "", err
		}
		runs = append(runs, b)
	}
	plain, one, all := runs[1].P50, runs[2].P50, min(runs[3].Min, runs[4].Min)
	return fmt.Sprintf("sync plain_p50_ms=%.2f one_delayed_p50_ms=%.2f all_delayed_min_ms=%.0f\n", plain, one, all), cmp.Or(
		c.Require(all >= 500, "a write was acknowledged before its sync"),
		c.Require(one <= 1.5*plain, "one slow disk raised the median latency by more than half"))
}

func fillDisk(ctx context.Context, c *testbed.Cluster) (string, error) {
	puts := 0
	if err := c.Disk.Fill(200 << 20); err != nil {
		return "", err
	}
	for err := error(nil); !noSpace(err); puts++ { // on a busy machine a put may also end as unknown
		if err := cmp.Or(ctx.Err(), c.Require(puts < 200, "240 MB were put into less space")); err != nil {
			return "", err
		}
		_, err = c.Tagma(ctx, io.LimitReader(rand.Reader, 1_200_000), "put", fmt.Sprint("big", puts), "--timeout", "30s")
	}
	if err := c.Disk.Fill(90 << 20); err != nil { // compactions may have freed some
		return "", err
	}
	async.Sleep(ctx, time.Second) // nodes check the free space periodically
	_, put := c.Tagma(ctx, nil, "put", "small", "v")
	kept, get := c.Tagma(ctx, nil, "get", "ready", "--keyspace", "ready")
	_, del := c.Tagma(ctx, nil, "del", "big0")
	verdicts, err := statusVerdicts(ctx, c)
	failed := slices.ContainsFunc(verdicts, func(v string) bool { return v == "down" || v == "silent" || v == "lying" })
	if err := cmp.Or(err, c.Require(noSpace(put) && string(kept) == "ready\nyes\n" && del == nil && !failed,
		"on a full disk: put: %v; get: %q, %v; del: %v; status: %v", put, kept, get, del, verdicts), c.Disk.Enlarge()); err != nil {
		return "", err
	}
	for tries := 0; put != nil && tries < 20 && async.Sleep(ctx, 100*time.Millisecond); tries++ {
		_, put = c.Tagma(ctx, nil, "put", "small", "v")
	}
	small, err := c.Tagma(ctx, nil, "get", "small")
	return fmt.Sprintf("full refused_after_puts=%d\n", puts), cmp.Or(err,
		c.Require(put == nil && string(small) == "small\nv\n", "with free space again: put: %v; get: %q", put, small))
}

// noSpace reports whether a command was definitely refused for lack of disk space.
func noSpace(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	return ok && exit.ExitCode() == 1 && strings.Contains(err.Error(), "no space")
}
