package client

import (
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
)

// ErrQuota is within the Error of an operation that a quota has rejected.
// It is also an ErrNoSpace.
var ErrQuota = conn.ErrQuota

// ErrTooLarge is within the Error of a custom machine's operation that exceeds the
// cluster's max-request-bytes.
var ErrTooLarge = conn.ErrTooLarge

const (
	reportGrace = 100 * time.Millisecond // for the other members, once a quorum has reported
	defragPoll  = 20 * time.Millisecond
	defragGrace = time.Second // for the other members, once a quorum has defragmented
)

// Usage is the size of a keyspace and the progress of its group. Each figure is the
// (f+1)-th highest that the members report, so faulty members cannot inflate it, nor
// lower it while 2f+1 answer. It may trail the newest writes.
type Usage struct {
	// Bytes is what counts against the quota: keys, values, history and indexes. It is a
	// lower bound while a large keyspace from protocol version 1 is not yet counted.
	Bytes      int64
	DiskBytes  int64 // of one replica, compressed, with deleted rows and without unflushed ones
	QuotaBytes int64 // 0: no quota; Bytes while a quota that the keyspace shares with others is reached
	Executed   int64 // batches that the group has executed
	View       int64 // the group's view in this epoch
}

// Usage asks the members for the keyspace's size. It needs f+1 of them, and no quorum.
func (c *Client) Usage(ctx context.Context) (Usage, error) {
	u, _, err := c.spaceReports(ctx)
	return u, err
}

// queryResult returns a member's answer to a query, or nil.
func queryResult(a conn.Answer) []byte {
	if a.Read == nil || len(a.Read.Items) != 1 {
		return nil
	}
	return a.Read.Items[0].Result
}

func (c *Client) spaceReports(ctx context.Context) (u Usage, reports []control.UsageReport, err error) {
	c = c.current()
	c.conn.Settle(ctx)
	for _, a := range c.conn.Query(ctx, append([]byte(control.UsageQuery), c.conn.Name...), reportGrace) {
		if r, err := control.DecodeUsageReport(queryResult(a)); err == nil {
			reports = append(reports, r)
		}
	}
	weak := c.Config().Size().Weak()
	if len(reports) < weak {
		return u, nil, Refuse("see `tagma status`", "too few replicas reported the keyspace's size: %s", c.conn.Members().Reachable())
	}
	vouched := func(figure func(control.UsageReport) int64) int64 {
		values := make([]int64, len(reports))
		for i, r := range reports {
			values[i] = max(figure(r), 0)
		}
		slices.Sort(values)
		return values[len(values)-weak]
	}
	return Usage{
		Bytes:      vouched(func(r control.UsageReport) int64 { return r.Bytes }),
		DiskBytes:  vouched(func(r control.UsageReport) int64 { return r.DiskBytes }),
		QuotaBytes: vouched(func(r control.UsageReport) int64 { return r.QuotaBytes }),
		Executed:   vouched(func(r control.UsageReport) int64 { return r.Executed }),
		View:       vouched(func(r control.UsageReport) int64 { return r.View }),
	}, reports, nil
}

// AwaitCompaction returns once all compacted history is deleted and no longer counts
// against the quota.
func (c *Client) AwaitCompaction(ctx context.Context) error { return c.sweep(ctx, kv.Sweep{}) }

func (c *Client) sweep(ctx context.Context, op kv.Sweep) error {
	for {
		reply, _, err := execute[kv.SweepReply](ctx, c, op)
		if err != nil || reply.Done {
			return err
		}
	}
}

// Defragment is AwaitCompaction that also has every replica return the freed space to
// its file system, and waits for all but f of those that answer. The keyspace keeps serving.
//
// A compaction keeps the deletions of its own revision. If a keyspace is at its quota and
// compacted to such a revision, which is its present one, Defragment compacts past that.
func (c *Client) Defragment(ctx context.Context) error {
	_, err := c.defragment(ctx)
	return err
}

// Defragment is Client.Defragment that also returns the members that have not finished, by seat.
func (p ControlPlane) Defragment(ctx context.Context) (unfinished []control.UnfinishedDefrag, _ error) {
	slot, err := p.Client.defragment(ctx)
	if err != nil {
		return nil, err
	}
	c := p.Client.current().conn
	var members *conn.Members
	var reports, outcomes []conn.Answer
	for members != c.Members() { // the answers must be by the same seats
		members = c.Members()
		reports = c.Query(ctx, append([]byte(control.UsageQuery), c.Name...), defragGrace)
		outcomes = c.Query(ctx, append([]byte(control.DefragQuery), c.Name...), defragGrace)
	}
	for seat, id := range members.IDs {
		u := control.UnfinishedDefrag{Node: id, Address: members.Placement.Nodes[seat].Address}
		switch r, err := control.DecodeUsageReport(queryResult(reports[seat])); {
		case err != nil:
			u.Cause = control.DefragUnanswered
		case r.Executed < slot:
			u.Cause = control.DefragBehind
		case r.Defragmenting:
			u.Cause = control.DefragRunning
		case string(queryResult(outcomes[seat])) == control.DefragNoSpace:
			u.Cause = control.DefragStarved
		default:
			continue
		}
		unfinished = append(unfinished, u)
	}
	return unfinished, nil
}

// defragment returns a slot at or after the one that started the work.
func (c *Client) defragment(ctx context.Context) (slot int64, _ error) {
	shed, err := c.shedTombstones(ctx)
	if err != nil {
		return 0, err
	}
	if err = c.sweep(ctx, kv.Sweep{Defragment: true}); shed {
		err = afterSkip(err)
	}
	if err != nil {
		return 0, err
	}
	var enough <-chan time.Time
	for {
		u, reports, err := c.spaceReports(ctx)
		if err != nil {
			return 0, &Error{Outcome: OutcomeUnknown, Err: err, Cause: "stopped waiting for the defragmentation, which continues in the background", Next: "use a longer timeout to wait for it"}
		}
		if slot == 0 {
			slot = u.Executed
		}
		busy := len(slices.DeleteFunc(reports, func(r control.UsageReport) bool { return r.Executed >= slot && !r.Defragmenting }))
		if busy == 0 {
			return slot, nil
		}
		if enough == nil && busy < c.Config().Size().Weak() {
			enough = time.After(defragGrace)
		}
		select {
		case <-enough:
			return slot, nil
		case <-time.After(defragPoll):
		}
	}
}
