package model

import (
	"fmt"
	"maps"
	"slices"
	"sync"
)

// The states of a job, as the events of examples/queue name them.
const (
	jobWaiting  = "waiting"
	jobClaimed  = "claimed"
	jobFinished = "finished"
)

// Jobs judges what the producers, the workers and one follower have seen of one queue: no job is
// lost or done twice, tokens rise, and the follower misses no event. The zero value is an empty queue.
// It is safe for concurrent use.
type Jobs struct {
	mu        sync.Mutex
	jobs      map[uint64]*job   // by ID
	ids       map[string]uint64 // by payload, of which no two are alike
	tokens    map[uint64]bool   // of all claims
	newest    uint64            // of the tokens
	position  uint64            // of the follower's last event
	uncertain bool              // a call has had an unknown outcome
}

// job has the moment 0 for what has not happened.
type job struct {
	payload string
	put     Moment // when its put was acknowledged
	claims  int    // that were acknowledged

	finishing, finished Moment // when the first call to finish it began, and when one was acknowledged

	state       string // as the follower knows it
	claimEvents int
}

func (q *Jobs) job(id uint64) *job {
	if q.jobs == nil {
		q.jobs, q.ids, q.tokens = map[uint64]*job{}, map[string]uint64{}, map[uint64]bool{}
	}
	if q.jobs[id] == nil {
		q.jobs[id] = new(job)
	}
	return q.jobs[id]
}

// named returns the job with an ID, which must belong to one payload.
func (q *Jobs) named(id uint64, payload string) (*job, error) {
	j := q.job(id)
	if other, known := q.ids[payload]; known && other != id {
		return j, Outcomes.Violated("one put has made the jobs %d and %d", other, id)
	} else if j.payload != "" && j.payload != payload {
		return j, Outcomes.Violated("job %d has the payloads %q and %q", id, j.payload, payload)
	}
	j.payload, q.ids[payload] = payload, id
	return j, nil
}

// Doubt records that a call has had an unknown outcome.
func (q *Jobs) Doubt() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.uncertain = true
}

// Put records an acknowledged put.
func (q *Jobs) Put(id uint64, payload string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, err := q.named(id, payload)
	j.put = Now()
	return err
}

// Claim precedes a claim. Its result judges the job that the call has returned.
func (q *Jobs) Claim() func(id, token uint64, payload string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	called, floor := Now(), q.newest
	return func(id, token uint64, payload string) error {
		q.mu.Lock()
		defer q.mu.Unlock()
		j, err := q.named(id, payload)
		switch {
		case token <= floor || q.tokens[token]:
			return Outcomes.Violated("token %d is handed out twice, or after token %d", token, floor)
		case j.finished != 0 && j.finished < called:
			return Durability.Violated("job %d is claimed after it was finished", id)
		}
		q.tokens[token], q.newest = true, max(q.newest, token)
		j.claims++
		return err
	}
}

// Finish precedes a call that finishes a job. Its result records the acknowledgement.
func (q *Jobs) Finish(id uint64) func() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.job(id)
	if j.finishing == 0 {
		j.finishing = Now()
	}
	return func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if j.finished != 0 {
			return Durability.Violated("job %d is finished twice", id)
		}
		j.finished = Now()
		return nil
	}
}

// Position returns that of the follower's last event.
func (q *Jobs) Position() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.position
}

// Observe judges the follower's next event.
func (q *Jobs) Observe(position, id uint64, state string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.job(id)
	possible := map[string][]string{"": {jobWaiting}, jobWaiting: {jobClaimed}, jobClaimed: {jobWaiting, jobFinished}}
	if position <= q.position {
		return Watches.Violated("the event at position %d follows that at %d", position, q.position)
	} else if !slices.Contains(possible[j.state], state) {
		return Watches.Violated("job %d is %q at position %d, and was %q in its last event", id, state, position, j.state)
	}
	q.position, j.state = position, state
	if state == jobClaimed {
		j.claimEvents++
	}
	return nil
}

// Audit judges a queue that is empty and at rest, and that counts so many finished jobs. It returns a
// plain error while the follower lacks a job's last event, because that may still arrive.
func (q *Jobs) Audit(finished int64) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(q.jobs)) {
		switch j := q.jobs[id]; {
		case j.finishing == 0 || j.finished == 0 && !q.uncertain:
			return Durability.Violated("job %d has left the queue unfinished", id)
		case j.state != jobFinished:
			return fmt.Errorf("the follower has job %d as %q", id, j.state)
		case j.claimEvents < j.claims || j.claimEvents > j.claims && !q.uncertain:
			return Watches.Violated("job %d was claimed %d times, and has %d such events", id, j.claims, j.claimEvents)
		}
	}
	if finished != int64(len(q.jobs)) {
		return Durability.Violated("the queue counts %d finished jobs, and there are %d", finished, len(q.jobs))
	}
	return nil
}

// JudgeRestored judges the claims that have emptied a copy of the queue from a backup, and returns
// how many jobs that copy had to have.
func (q *Jobs) JudgeRestored(taken Span, payloads map[uint64]string, leastToken uint64) (required int, _ error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(payloads) > 0 && leastToken <= q.newest {
		return 0, Outcomes.Violated("a restored queue hands out token %d after token %d", leastToken, q.newest)
	}
	for _, id := range slices.Sorted(maps.Keys(payloads)) {
		if j := q.jobs[id]; j == nil || j.payload != payloads[id] || j.finished != 0 && j.finished < taken.From {
			return 0, Durability.Violated("a backup has job %d, which was never put or already finished", id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(q.jobs)) {
		if j := q.jobs[id]; j.put != 0 && j.put < taken.From && (j.finishing == 0 || j.finishing > taken.To) {
			if required++; payloads[id] == "" {
				return 0, Durability.Violated("a backup lacks job %d", id)
			}
		}
	}
	return required, nil
}

// Size returns the number of jobs and of acknowledged claims.
func (q *Jobs) Size() (jobs, claims int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.jobs), len(q.tokens)
}
