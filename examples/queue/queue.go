package queue

import (
	"time"

	"github.com/tagma-db/tagma/service"
)

// The queue's interface.
var (
	Put     = service.NewMethod[PutRequest, JobID]("put")
	Claim   = service.NewMethod[ClaimRequest, Claimed]("claim")
	Finish  = service.NewMethod[Ticket, struct{}]("finish")
	Release = service.NewMethod[Ticket, struct{}]("release")
	Stats   = service.NewQuery[struct{}, Counts]("stats")
	Changes = service.NewTopic[Change]("changes")
)

// The queue's refusals.
const (
	ErrInvalid = service.Error("a payload has at most 16 KiB, and a claim lasts 1 to 3600 seconds")
	ErrEmpty   = service.Error("no job is waiting")
	ErrNotHeld = service.Error("the claim has ended")
)

// JobID names a job. No ID is used twice.
type JobID uint64

// PutRequest adds a job.
type PutRequest struct {
	Payload     string `json:"payload"`
	MaxAttempts int    `json:"max_attempts" since:"2"` // 0 for no limit
}

// ClaimRequest takes the oldest waiting job for some time.
type ClaimRequest struct {
	Seconds int `json:"seconds"`
}

// Claimed is a job that a worker holds. Each claim has a higher token than all before it.
type Claimed struct {
	ID      JobID  `json:"id"`
	Token   uint64 `json:"token"`
	Payload string `json:"payload"`
}

// Ticket names a claim. Only the client that made the claim can use it.
type Ticket struct {
	ID    JobID  `json:"id"`
	Token uint64 `json:"token"`
}

// Counts has the number of jobs in each state.
type Counts struct {
	Waiting  int64 `json:"waiting"`
	Claimed  int64 `json:"claimed"`
	Finished int64 `json:"finished"`
	Failed   int64 `json:"failed" since:"2"`
}

// Change says that a job is now waiting, claimed, finished or failed.
type Change struct {
	ID    JobID  `json:"id"`
	State string `json:"state"`
}

type job struct {
	Payload     string
	Token       uint64 // 0 while the job waits
	Worker      service.ClientKey
	Attempts    int `since:"2"`
	MaxAttempts int `since:"2"`
}

var (
	jobs     = service.NewMap[JobID, job]("jobs")
	waiting  = service.NewQueue[JobID]("waiting")
	claimed  = service.NewCounter("claimed")
	finished = service.NewCounter("finished")
	failed   = service.NewCounter("failed")
	timeouts = service.NewTimer[JobID]("timeouts")
)

// FirstRelease returns the queue with only version 1.
func FirstRelease() *service.Service {
	s := service.New("queue")
	Put.Handle(s, put)
	Claim.Handle(s, claim)
	Finish.Handle(s, finish)
	Stats.Handle(s, stats)
	timeouts.Handle(s, giveBack)
	Changes.Allow(s, service.Anyone)
	return s
}

// New returns the queue with versions 1 and 2.
func New() *service.Service {
	s := FirstRelease()
	Release.Handle(s.Since(2), release)
	return s
}

func put(tx *service.Tx, r PutRequest) (JobID, error) {
	if len(r.Payload) > 16<<10 {
		return 0, ErrInvalid
	}
	id := JobID(tx.NewToken())
	enqueue(tx, id, job{Payload: r.Payload, MaxAttempts: r.MaxAttempts})
	return id, nil
}

func enqueue(tx *service.Tx, id JobID, j job) {
	j.Token, j.Worker = 0, service.ClientKey{}
	jobs.Set(tx, id, j)
	waiting.Push(tx, id)
	Changes.Emit(tx, Change{id, "waiting"})
}

func claim(tx *service.Tx, r ClaimRequest) (Claimed, error) {
	if r.Seconds < 1 || r.Seconds > 3600 {
		return Claimed{}, ErrInvalid
	}
	id, ok := waiting.Pop(tx)
	if !ok {
		return Claimed{}, ErrEmpty
	}
	tx.UseReserve() // so that workers can empty a queue that is full
	j, _ := jobs.Get(tx, id)
	j.Token, j.Worker = tx.NewToken(), tx.Caller()
	j.Attempts++
	jobs.Set(tx, id, j)
	claimed.Add(tx, 1)
	timeouts.Set(tx, id, time.Duration(r.Seconds)*time.Second)
	Changes.Emit(tx, Change{id, "claimed"})
	return Claimed{id, j.Token, j.Payload}, nil
}

func holds(v service.View, t Ticket) bool {
	j, _ := jobs.Get(v, t.ID)
	return j.Token != 0 && j.Token == t.Token && j.Worker == v.Caller()
}

func endClaim(tx *service.Tx, id JobID) {
	claimed.Add(tx, -1)
	timeouts.Cancel(tx, id)
}

func finish(tx *service.Tx, t Ticket) (struct{}, error) {
	if !holds(tx, t) {
		return struct{}{}, ErrNotHeld
	}
	endClaim(tx, t.ID)
	jobs.Delete(tx, t.ID)
	finished.Add(tx, 1)
	Changes.Emit(tx, Change{t.ID, "finished"})
	return struct{}{}, nil
}

func release(tx *service.Tx, t Ticket) (struct{}, error) {
	if !holds(tx, t) {
		return struct{}{}, ErrNotHeld
	}
	return struct{}{}, giveBack(tx, t.ID)
}

// giveBack ends a claim whose job was not finished.
func giveBack(tx *service.Tx, id JobID) error {
	endClaim(tx, id)
	j, _ := jobs.Get(tx, id)
	if j.MaxAttempts > 0 && j.Attempts >= j.MaxAttempts { // both are 0 in version 1
		jobs.Delete(tx, id)
		failed.Add(tx, 1)
		Changes.Emit(tx, Change{id, "failed"})
		return nil
	}
	enqueue(tx, id, j)
	return nil
}

func stats(v service.View, _ struct{}) (Counts, error) {
	return Counts{int64(waiting.Len(v)), claimed.Get(v), finished.Get(v), failed.Get(v)}, nil
}
