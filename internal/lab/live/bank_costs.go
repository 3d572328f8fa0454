package live

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

// hotKey has all callers pay from one account, each into an account of its own.
func (t *fairnessTrial) hotKey(ctx context.Context) error {
	paying := func(route string) workload {
		return workload{callers: 16, timeout: 10 * time.Second, call: func(ctx context.Context, caller, _ int) error {
			return t.payOne(ctx, t.home+"hot", fmt.Sprint(route, caller))
		}}
	}
	within := paying(t.home).run(ctx, 8*time.Second)
	across := paying(t.away).run(ctx, 12*time.Second)
	return errors.Join(within.check("the callers within a route"), across.check("the callers across routes"),
		t.printf("%s two_groups_per_s=%.1f one_route_per_s=%.1f ratio=%.2f target_min=0.4 failed=%d longest_s=%.2f",
			t.name, across.rate(), within.rate(), across.rate()/within.rate(), across.failed, across.longest.Seconds()))
}

// uncontended is the phase throughput of `bank bench`.
func (t *fairnessTrial) uncontended(ctx context.Context) error {
	across, within, err := newPairs(ctx, t.bankClient)
	if err != nil {
		return err
	}
	return (&bankBench{bank: t.bank, rounds: 2, time: 2 * time.Second}).throughput(ctx, t.cluster, across, within, 256)
}

// slots counts what both groups order for one caller, who pauses so that transactions share no batch.
func (t *fairnessTrial) slots(ctx context.Context) error {
	const warmUp, count = 3, 12
	executed := regexp.MustCompile(fmt.Sprintf(`^tagma_executed_slot\{group="(%d|%d)"\}`, t.shards[0].Group, t.shards[1].Group))
	var slots, frames [2]float64
	for i, transactions := range []int{warmUp, count} {
		for range transactions {
			if err := t.putBoth(ctx, t.newKey(t.home), t.newKey(t.away)); err != nil {
				return err
			}
			async.Sleep(ctx, time.Second)
		}
		var err error
		if slots[i], err = t.cluster.Metric(ctx, executed); err != nil {
			return err
		}
		if frames[i], err = t.cluster.Metric(ctx, framesSent); err != nil {
			return err
		}
	}
	return t.printf("%s per_transaction=%.2f target_max=4.5 frames=%.0f", t.name, (slots[1]-slots[0])/replicas/count, (frames[1]-frames[0])/count)
}
