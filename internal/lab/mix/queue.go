package mix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/service"
)

// With Options.FirstRelease, the nodes run examples/queue in place of the key-value store. This
// file has that run's entries and applications, and queueoperator.go its operator.

const (
	queueCount   = 4 // keyspaces, each with a queue and a follower
	backlog      = 8 // jobs that workers leave in each queue, so that every backup has some
	claimSeconds = 2

	entryProducers      = "producers"
	entryWorkers        = "workers"
	entryFollowers      = "followers"
	entryMachineUpgrade = "machine-upgrade"

	eventReleased = "calls of a method of version 2"
	eventSwitched = "switches to version 2"
)

// queueEntries are in every run of the queue.
var queueEntries = []entry{
	{name: entryProducers, caller: (*run).produce, callers: 2, period: 100 * time.Millisecond},
	{name: entryWorkers, caller: (*run).work, callers: 4, period: 100 * time.Millisecond},
	{name: entryFollowers, caller: (*run).follow, callers: queueCount, period: 100 * time.Millisecond},
	{name: entryMachineUpgrade, list: action, do: (*turn).upgradeMachine, most: 1, once: true},
}

// anyMachine are the entries that do not need the key-value store.
var anyMachine = []string{"move", "cancel", "add", "drain", "replace", "rotate", "resize", "backup", "incremental", "prune",
	"kill", "pause", entryCut, entryCutLink, entryCongest, entryFirewall, "liar", "hoard", "wipe", "stale-disk", entryInterrupt}

// QueueNames returns the names of the entries that a run of the queue can have.
func QueueNames() (names []string) {
	for _, e := range queueEntries {
		names = append(names, e.name)
	}
	return append(names, anyMachine...)
}

// drawForQueue returns the entries of a seed: the queue's own, moves and backups, and about half of the others.
func drawForQueue(seed uint64) []string {
	drawn := append(Draw(seed), "move", "backup")
	return slices.DeleteFunc(QueueNames(), func(name string) bool { return slices.Contains(anyMachine, name) && !slices.Contains(drawn, name) })
}

// jobQueue is one keyspace of the queue.
type jobQueue struct {
	model.Jobs
	name   string
	client *client.Client
}

// queueRun is what a run knows about its queues and their upgrade.
type queueRun struct {
	queues    []*jobQueue
	followers atomic.Int64 // that have been given a queue
	longest   atomic.Int64 // duration of a call

	ordered  atomic.Bool // version 2 may have been enabled
	switched atomic.Bool // every group runs it
}

func (r *run) runsQueue() bool { return r.FirstRelease != "" }

func (r *run) anyQueue() *jobQueue { return r.queues[rand.IntN(len(r.queues))] }

// fillQueues is populate for the queue.
func (t *turn) fillQueues(ctx context.Context) error {
	for i := range queueCount {
		q := &jobQueue{name: fmt.Sprint("jobs", i)}
		q.client, t.queues = t.client.Keyspace(q.name), append(t.queues, q)
		for range backlog {
			if err := t.put(ctx, q); err != nil {
				return err
			}
		}
	}
	return t.Patience.Require(ctx, model.WayBack, "the first backup", func() error { return t.fullBackup(ctx) })
}

// call makes one call of the queue. Refusals other than the expected ones are violations, and so
// is any failure if the preset allows none.
func (r *run) call(ctx context.Context, q *jobQueue, do func(context.Context) error, expected ...error) error {
	if r.noFailures { // it outlasts the applications, so that it has a known outcome
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), time.Duration(r.Patience))
		defer cancel()
	}
	began := time.Now()
	err := do(ctx)
	for took, longest := int64(time.Since(began)), r.longest.Load(); took > longest && !r.longest.CompareAndSwap(longest, took); {
		longest = r.longest.Load()
	}
	_, refused := errors.AsType[service.Error](err)
	switch {
	case err == nil || slices.ContainsFunc(expected, func(x error) bool { return errors.Is(err, x) }):
	case refused || r.noFailures:
		return model.Bystanders.Violated("a valid call to %s has failed: %v", q.name, err)
	case model.OutcomeOf(err) == model.Unknown:
		q.Doubt()
	}
	return err
}

func (r *run) produce() step {
	return func(ctx context.Context) error { return r.put(ctx, r.anyQueue()) }
}

func (r *run) put(ctx context.Context, q *jobQueue) error {
	var id queue.JobID
	payload := r.unique("job")
	if err := r.call(ctx, q, func(ctx context.Context) (err error) {
		id, err = queue.Put.Call(ctx, q.client, queue.PutRequest{Payload: payload})
		return err
	}); err != nil {
		return err
	}
	return q.Put(uint64(id), payload)
}

func (r *run) stats(ctx context.Context, q *jobQueue) (counts queue.Counts, err error) {
	err = r.call(ctx, q, func(ctx context.Context) (err error) {
		counts, err = queue.Stats.Call(ctx, q.client, struct{}{})
		return err
	})
	return counts, err
}

func (r *run) claim(ctx context.Context, q *jobQueue, seconds int) (job queue.Claimed, _ error) {
	judge := q.Claim()
	if err := r.call(ctx, q, func(ctx context.Context) (err error) {
		job, err = queue.Claim.Call(ctx, q.client, queue.ClaimRequest{Seconds: seconds})
		return err
	}, queue.ErrEmpty); err != nil {
		return job, err
	}
	return job, judge(uint64(job.ID), job.Token, job.Payload)
}

func (r *run) finishJob(ctx context.Context, q *jobQueue, job queue.Claimed) error {
	acknowledge := q.Finish(uint64(job.ID))
	if err := r.call(ctx, q, func(ctx context.Context) error {
		_, err := queue.Finish.Call(ctx, q.client, queue.Ticket{ID: job.ID, Token: job.Token})
		return err
	}, queue.ErrNotHeld); err != nil {
		return err
	}
	return acknowledge()
}

// release calls the method that version 2 has added. It must be unknown before the switch, and known after it.
func (r *run) release(ctx context.Context, q *jobQueue, job queue.Claimed) error {
	expected := []error{queue.ErrNotHeld}
	if !r.switched.Load() {
		expected = append(expected, service.ErrUnknownMethod)
	}
	err := r.call(ctx, q, func(ctx context.Context) error {
		_, err := queue.Release.Call(ctx, q.client, queue.Ticket{ID: job.ID, Token: job.Token})
		return err
	}, expected...)
	if known := err == nil || errors.Is(err, queue.ErrNotHeld); known && !r.ordered.Load() {
		return model.Outcomes.Violated("%s has a method of version 2 before the upgrade", q.name)
	} else if err == nil {
		r.count(eventReleased)
	}
	return err
}

// work claims a job, and mostly finishes it. Otherwise it gives the job back, or lets the claim time out.
func (r *run) work() step {
	return func(ctx context.Context) error {
		q := r.anyQueue()
		if counts, err := r.stats(ctx, q); err != nil || counts.Waiting <= backlog {
			return err
		}
		job, err := r.claim(ctx, q, claimSeconds)
		switch choice := rand.IntN(8); {
		case err != nil || choice == 0:
			return err
		case choice == 1:
			return r.release(ctx, q, job)
		}
		return r.finishJob(ctx, q, job)
	}
}

// follow reads one queue's events for some seconds at a time, and resumes at its stored position.
func (r *run) follow() step {
	q := r.queues[r.followers.Add(1)%queueCount]
	return func(ctx context.Context) error { return r.followFor(ctx, q, time.Second+rand.N(10*time.Second)) }
}

func (r *run) followFor(ctx context.Context, q *jobQueue, d time.Duration) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(d, cancel).Stop()
	for event, err := range queue.Changes.Follow(ctx, q.client, q.Position()+1) {
		_, lost := errors.AsType[*client.EventsLostError](err)
		switch {
		case err == nil:
			err = q.Observe(event.Position, uint64(event.Value.ID), event.Value.State)
		case ctx.Err() != nil:
			return nil
		case lost || r.noFailures:
			err = model.Watches.Violated("following %s has failed: %v", q.name, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// emptyQueue finishes all jobs, and calls done for each. It fails while a claim has yet to time out.
func (r *run) emptyQueue(ctx context.Context, q *jobQueue, done func(queue.Claimed)) (queue.Counts, error) {
	for {
		job, err := r.claim(ctx, q, int(time.Duration(r.Patience).Seconds()/3)+1)
		if errors.Is(err, queue.ErrEmpty) {
			break
		} else if err != nil {
			return queue.Counts{}, err
		}
		done(job)
		if err := r.finishJob(ctx, q, job); err != nil {
			return queue.Counts{}, err
		}
	}
	counts, err := r.stats(ctx, q)
	if err == nil && counts.Waiting+counts.Claimed > 0 {
		err = fmt.Errorf("%s still has %+v", q.name, counts)
	}
	return counts, err
}

// auditQueue empties a queue, and requires that the workers and the follower have seen each job finish once.
func (r *run) auditQueue(ctx context.Context, q *jobQueue) error {
	var counts queue.Counts
	if err := r.Patience.Require(ctx, model.Bystanders, "emptying a queue", func() (err error) {
		counts, err = r.emptyQueue(ctx, q, func(queue.Claimed) {})
		return err
	}); err != nil {
		return err
	}
	return r.Patience.Require(ctx, model.Watches, "following a queue to its end", func() error {
		if err := r.followFor(ctx, q, time.Second); err != nil {
			return err
		}
		return q.Audit(counts.Finished)
	})
}

// auditRestored empties a keyspace that was restored from a backup of q, and compares it with q's history.
func (r *run) auditRestored(ctx context.Context, q *jobQueue, keyspace string, b backup) error {
	restored := &jobQueue{name: keyspace, client: r.client.Keyspace(keyspace)}
	payloads, leastToken := map[uint64]string{}, uint64(math.MaxUint64)
	err := r.Patience.Require(ctx, model.WayBack, "emptying a restored queue", func() error {
		_, err := r.emptyQueue(ctx, restored, func(job queue.Claimed) {
			payloads[uint64(job.ID)], leastToken = job.Payload, min(leastToken, job.Token)
		})
		return err
	})
	required, wrong := q.JudgeRestored(b.taken, payloads, leastToken)
	r.printf("restored %s from %s: jobs=%d required=%d", keyspace, b.path, len(payloads), required)
	return cmp.Or(err, wrong)
}
