package readtxn

import (
	"slices"

	"github.com/tagma-db/tagma/kv"
)

// Attempts is how many checks fail before a transaction takes locks.
const Attempts = 3

// Verdict says what follows a round.
type Verdict uint8

// The verdicts.
const (
	Continue Verdict = iota // send the next round
	Done                    // Result has the outcome
	Lock                    // the keys keep changing, so prepare the parts instead
)

// Reader is one transaction. After any refusal, such as that of a shard that has split, start a new one.
type Reader struct {
	parts    []kv.Txn // flat, of different keyspaces
	reads    []read   // by part; empty unless they are to be checked, or have been
	failures int
}

type read struct {
	kv.PrepareReply
	revision int64
}

// New returns the Reader of some parts.
func New(parts []kv.Txn) *Reader { return &Reader{parts: parts} }

// Op returns the next round's operation for a part. If its Since is 0, the replicas must agree on
// the revision too: one that is too high would hide a write from the check.
func (r *Reader) Op(part int) kv.ReadPart {
	op := kv.ReadPart{Part: r.parts[part]}
	if len(r.reads) > 0 {
		op.Since = r.reads[part].revision
	}
	return op
}

// Step takes the results of a round, one for each part.
func (r *Reader) Step(results []kv.Result) Verdict {
	if len(r.reads) > 0 {
		if slices.ContainsFunc(results, changed) {
			return r.fail()
		}
		return Done
	}
	for _, result := range results {
		reply, ok := result.Reply.(kv.PrepareReply)
		if !ok {
			return r.fail()
		}
		r.reads = append(r.reads, read{reply, result.Revision})
	}
	return Continue
}

func changed(check kv.Result) bool {
	reply, _ := check.Reply.(kv.TxnReply)
	return !reply.Succeeded
}

func (r *Reader) fail() Verdict {
	r.reads = nil
	r.failures++
	if r.failures < Attempts {
		return Continue
	}
	return Lock
}

// Result returns, after Done, whether all compares hold, and each part's replies for that branch.
func (r *Reader) Result() (succeeded bool, replies [][]kv.Reply) {
	succeeded = !slices.ContainsFunc(r.reads, func(x read) bool { return !x.Holds })
	for _, x := range r.reads {
		branch := x.Else
		if succeeded {
			branch = x.Then
		}
		replies = append(replies, branch)
	}
	return succeeded, replies
}
