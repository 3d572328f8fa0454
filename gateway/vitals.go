package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
)

const (
	reportGrace   = 100 * time.Millisecond // for disk reports, once a quorum has reported its usage
	trialWriteAge = time.Second            // for which the result of a trial write is reused
)

// vitals are the facts about the cluster that anybody may ask for. They need no write right.
type vitals struct {
	access     sharedRead[kv.Result] // of kv.AccessStatus
	space      sharedRead[spaceReport]
	trialWrite sharedRead[bool] // true if it was refused for lack of space
}

type spaceReport struct {
	client.Usage
	disksFull bool // f+1 replicas say so, so a single one neither raises the alarm nor hides it
}

func newVitals(c *client.Client) *vitals {
	v := &vitals{}
	v.access.ask = func(ctx context.Context) (kv.Result, error) { return c.Execute(ctx, kv.Access{Do: kv.AccessStatus}) }
	v.space.ask = func(ctx context.Context) (spaceReport, error) { return readSpace(ctx, c) }
	v.trialWrite.ask = func(ctx context.Context) (bool, error) { return tryWrite(ctx, c) }
	return v
}

func readSpace(ctx context.Context, c *client.Client) (spaceReport, error) {
	probing, cancel := context.WithCancel(ctx)
	defer cancel()
	probes := make(chan []client.Probe, 1)
	go func() { probes <- c.Probe(probing) }()
	usage, err := c.Usage(ctx)
	defer time.AfterFunc(reportGrace, cancel).Stop()
	return spaceReport{usage, disksFull(<-probes, c.Config().Size())}, err
}

func disksFull(probes []client.Probe, n quorum.Size) bool {
	full := 0
	for _, p := range probes {
		if p.Report != nil && p.Report.State == control.DiskFull {
			full++
		}
	}
	return full >= n.Weak()
}

// tryWrite sends a put whose condition never holds.
func tryWrite(ctx context.Context, c *client.Client) (noSpace bool, err error) {
	key := []byte{0}
	_, err = c.Execute(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: key}},
		Compares: []kv.Compare{{Interval: kv.Interval{Key: key}, Target: kv.TargetVersion, Relation: kv.Less}}})
	if noSpace = errors.Is(err, client.ErrNoSpace); noSpace || refused(err) {
		return noSpace, nil
	}
	return false, err
}

// outOfSpace reports whether the quota or the disks leave no room for a put. It orders
// nothing, unless the replicas do not report, as behind a coordinator.
func (v *vitals) outOfSpace(ctx context.Context) (bool, error) {
	r, err := v.space.get(ctx, 0)
	if err != nil && ctx.Err() == nil {
		return v.trialWrite.get(ctx, trialWriteAge)
	}
	return r.disksFull || r.QuotaBytes > 0 && r.Bytes >= r.QuotaBytes, err
}
