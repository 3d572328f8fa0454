package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

const (
	// prepareTime is how far ahead a transaction's deadline is. The rest of twophase.Window
	// allows for a clock that is ahead of the cluster's.
	prepareTime = 7 * time.Second
	// releaseTime is how long a call that has failed waits to release its locks or pauses.
	releaseTime = time.Second
)

// errAborted is within the Error of an attempt that may be repeated: a part had no answer in time.
var errAborted = errors.New("the transaction was aborted")

// errStale is within the Error of a part that was refused because its compares failed.
var errStale = fmt.Errorf("its keys have changed: %w", kv.CodeConflict)

// errUnanswered is within the Error of a part that was refused because it names a keyspace that does not answer.
var errUnanswered = fmt.Errorf("a keyspace does not answer: %w", kv.CodeConflict)

// attempt is one run of two-phase commit, with an ID of its own. See
// docs/internals/protocol/transactions.md.
type attempt struct {
	parts       []attemptPart // in the order of the plan's shares
	coordinator *attemptPart
	manifest    []byte
}

// attemptPart is the kv.Prepare of a share.
type attemptPart struct {
	*share
	raw      []byte
	doubtful bool // see txnState.doubts
	follows  bool // it is not the first, and so does not stand for the caller; see conn.Call.FanOut

	sent     bool
	heldBack bool // it was sent only after another had been accepted
	reply    kv.PrepareReply
	err      error // of a part that was sent; nil: it was accepted
}

// mayHoldLocks reports whether the keyspace has accepted the part, or still could.
func (p attemptPart) mayHoldLocks() bool { return p.sent && (p.err == nil || Unknown(p.err)) }

// newAttempt encodes all parts, so that none is sent if one exceeds a limit.
func newAttempt(ctx context.Context, x *plan) (*attempt, error) {
	shares := x.shares
	a, c := &attempt{parts: make([]attemptPart, len(shares))}, shares[0].c
	m := twophase.Manifest{Client: c.conn.Router.Signer.Public(), Nonce: [2]uint64{rand.Uint64(), rand.Uint64()},
		Deadline: time.Now().Add(prepareTime).UnixMilli() + c.txns.skewMillis.Load()}
	for i, s := range shares {
		a.parts[i] = attemptPart{share: s, doubtful: c.txns.doubts(s), follows: i > 0}
		m.Parts = append(m.Parts, twophase.Member{Keyspace: s.keyspace(), Digest: sha256.Sum256(s.op.Encode())})
	}
	first := a.chooseCoordinator(x.turns)
	a.coordinator, m.Parts[0], m.Parts[first] = &a.parts[first], m.Parts[first], m.Parts[0]
	a.manifest = m.Encode()
	for i := range a.parts {
		p := &a.parts[i]
		p.raw = p.c.envelope(kv.Prepare{Manifest: a.manifest, Part: p.op, Ticket: x.turns.number, MustHold: x.yields}).Encode()
		if err := c.txns.check(ctx, p.c, p.raw); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// chooseCoordinator picks a part that will be able to take a Cancel. It prefers a contended one,
// because the coordinator unlocks first, and otherwise spreads the load.
func (a *attempt) chooseCoordinator(t *turns) int {
	if at := slices.IndexFunc(a.parts, func(p attemptPart) bool {
		return !p.doubtful && (t.contended[p.keyspace()] || t.met[p.keyspace()] != noRivals)
	}); at >= 0 {
		return at
	}
	start := rand.IntN(len(a.parts))
	for i := range a.parts {
		if at := (start + i) % len(a.parts); !a.parts[at].doubtful {
			return at
		}
	}
	return start
}

// timeToPrepare returns how much of a call's remaining time an attempt has for its parts.
func timeToPrepare(left time.Duration) time.Duration {
	return min(left-min(left/4, releaseTime), prepareTime)
}

// run returns which branch has committed, or an error.
func (a *attempt) run(ctx context.Context, end time.Time) (succeeded bool, _ error) {
	until := time.Now().Add(timeToPrepare(time.Until(end)))
	preparing, stop := context.WithDeadline(ctx, until)
	defer stop()
	// Doubtful parts go first, so that the others lock nothing for a transaction that cannot commit.
	accepted := a.prepare(preparing, func(p *attemptPart) bool { return p.doubtful && p == a.coordinator }) &&
		a.prepare(preparing, func(p *attemptPart) bool { return p.doubtful }) &&
		a.prepare(preparing, func(*attemptPart) bool { return true })
	if accepted { // no Cancel is sent, so nothing can abort it any more [I20]
		return !slices.ContainsFunc(a.parts, func(p attemptPart) bool { return !p.reply.Holds }), nil
	}
	stop()
	failed, late := a.failure(), !time.Now().Before(until)
	if slices.ContainsFunc(a.parts, func(p attemptPart) bool { return !p.mayHoldLocks() }) {
		a.release(ctx)
		return false, a.noteSilence(failed.refusal(ctx, late))
	}
	switch outcome, _ := a.cancel(ctx, end); {
	case outcome.Committed:
		a.coordinator.c.conn.Router.DiscardHorizons() // the slot of a part is not known
		return outcome.Succeeded, nil
	case outcome.Aborted:
		return false, failed.refusal(ctx, late)
	}
	cause, next := advice.Split(failed.err)
	return false, &Error{Outcome: OutcomeUnknown, Err: failed.err, Next: next,
		Cause: fmt.Sprintf("the transaction commits in all keyspaces or in none, but %s has not answered its part, and %s has not confirmed an abort: %s",
			failed.describe(), a.coordinator.describe(), cause)}
}

// prepare sends the chosen parts that are still unsent, and reports whether all were accepted. After a
// failure it waits a while for the others, because a part that arrives after the abort holds its locks longer.
func (a *attempt) prepare(ctx context.Context, chosen func(*attemptPart) bool) (accepted bool) {
	type answer struct {
		part  *attemptPart
		reply kv.PrepareReply
		err   error
	}
	answers, pending := make(chan answer, len(a.parts)), 0
	heldBack := slices.ContainsFunc(a.parts, func(p attemptPart) bool { return p.sent })
	for i := range a.parts {
		if p := &a.parts[i]; !p.sent && chosen(p) {
			p.sent, p.heldBack, p.err = true, heldBack, errNoAnswer
			pending++
			go func() {
				reply, err := p.send(ctx)
				answers <- answer{p, reply, err}
			}()
		}
	}
	var impatient <-chan time.Time
	for ; pending > 0; pending-- {
		select {
		case x := <-answers:
			if x.part.reply, x.part.err = x.reply, x.err; x.err != nil && impatient == nil {
				impatient = time.After(releaseTime)
			}
		case <-impatient:
			return false
		}
	}
	return impatient == nil
}

// send has a part prepared, and notes which keyspace should get its part first from now on.
func (p *attemptPart) send(ctx context.Context) (kv.PrepareReply, error) {
	slow := &p.c.txns.slow
	result, err := p.c.result(ctx, &conn.Call{Op: p.raw, FanOut: p.follows})
	switch refusal, refused := result.Reply.(kv.RefusalReply); {
	case refusal.Silent != "":
		slow.add(refusal.Silent)
		err = tableError(errUnanswered, "see `tagma status`", "earlier transactions still wait for %s, which does not answer", catalog.Describe(refusal.Silent))
	case refusal.Stale:
		err = tableError(errStale, "try again", "a key has changed since it was read")
	case refused:
		if p.heldBack { // if it went first next time, the other part would be late
			slow.remove(p.keyspace())
		} else {
			slow.add(p.keyspace())
		}
		err = tableError(kv.CodeConflict, "try again", "it arrived late, while others waited for the transaction's locks")
	case err == nil || isSplit(err):
		slow.remove(p.keyspace())
	case Unknown(err) && timedOut(ctx):
		slow.add(p.keyspace())
	}
	reply, _, err := replyOf[kv.PrepareReply](result, err)
	return reply, err
}

// timedOut reports whether the deadline of ctx has come, within the precision of the client's timers.
func timedOut(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && time.Until(deadline) < 2*tick
}

var errNoAnswer = &Error{Outcome: OutcomeUnknown, Cause: "no answer has arrived", Next: conn.UnknownAdvice}

// failure returns the part whose error says most: a lasting refusal, else any refusal, else a timeout.
func (a *attempt) failure() *attemptPart {
	weight := func(p attemptPart) int {
		switch {
		case p.err == nil:
			return 0
		case errors.Is(p.err, errNoAnswer):
			return 1
		case Unknown(p.err):
			return 2
		case isTransient(p.err):
			return 3
		}
		return 4
	}
	worst := slices.MaxFunc(a.parts, func(p, q attemptPart) int { return weight(p) - weight(q) })
	return &worst
}

// refusal returns the error of an attempt that has done nothing because of this part.
// late says that the time for the parts had run out.
func (p *attemptPart) refusal(ctx context.Context, late bool) error {
	err := p.explain(ctx, p.err)
	cause, next := advice.Split(err)
	switch {
	case Unknown(err):
		return tableError(errors.Join(errAborted, errors.Unwrap(err)), "try again, with a longer timeout if the cluster is busy; see `tagma status`",
			"the transaction was aborted and did nothing, because %s did not answer its part: %s", p.describe(), cause)
	case errors.Is(err, kv.CodeAnswerTooLarge):
		cause, next = "it reads more than 2 MiB, which is the limit for each keyspace or shard", "read fewer keys in the transaction, or read a snapshot"
	case late && errors.Unwrap(err) == nil: // it could not be sent, but the caller may have more time
		err = errors.Join(errAborted, err)
	}
	return advice.Wrap(err, next, "the transaction did nothing, because its part in %s failed: %s", p.describe(), cause)
}

// noteSilence adds to a conflict or split that another keyspace has not answered. The wait for
// that one uses up the caller's time, and no retry succeeds without it.
func (a *attempt) noteSilence(err error) error {
	i := slices.IndexFunc(a.parts, func(p attemptPart) bool { return Unknown(p.err) })
	if i < 0 || !isContention(err) {
		return err
	}
	cause, next := advice.Split(err)
	return advice.Wrap(err, next, "%s, and %s did not answer its part (see `tagma status`)", cause, a.parts[i].describe())
}

// release ends the locks of an attempt that cannot commit. If that fails, they end after the deadline [I22].
func (a *attempt) release(ctx context.Context) {
	mistimed := slices.ContainsFunc(a.parts, func(p attemptPart) bool { return errors.Is(p.err, kv.CodeDeadline) })
	if !mistimed && !slices.ContainsFunc(a.parts, attemptPart.mayHoldLocks) {
		return
	}
	if reply, err := a.cancel(ctx, time.Now()); err == nil && mistimed {
		a.coordinator.c.txns.skewMillis.Store(reply.Time - time.Now().UnixMilli())
	}
}

// cancel asks the coordinator to abort. It waits until end, or releaseTime if that is longer or ctx has ended.
func (a *attempt) cancel(ctx context.Context, end time.Time) (kv.CancelReply, error) {
	detached, stop := context.WithTimeout(context.WithoutCancel(ctx), max(time.Until(end), releaseTime))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(releaseTime, stop) })()
	plain := *a.coordinator.c
	plain.part = tablePart{}
	reply, _, err := replyOf[kv.CancelReply](plain.result(detached, &conn.Call{Op: kv.Cancel{Manifest: a.manifest}.Encode()}))
	return reply, err
}

// noteWrites tells verified reads which keyspaces are about to apply a committed branch, and
// reports whether there are any.
func (a *attempt) noteWrites(succeeded bool) (writes bool) {
	for _, p := range a.parts {
		if ops, _ := p.branch(succeeded); !kv.ReadOnly(kv.Txn{Then: ops}) {
			p.c.conn.Fresh.Committed()
			writes = true
		}
	}
	return writes
}

// results returns those of each part's branch, after a commit. Where the answer to a part was
// lost they are empty, and the error is ErrIncomplete unless they would have been empty anyway.
func (a *attempt) results(succeeded bool) (results [][]kv.Reply, err error) {
	for _, p := range a.parts {
		ops, _ := p.branch(succeeded)
		replies, name := p.reply.Else, "Else"
		if succeeded {
			replies, name = p.reply.Then, "Then"
		}
		if len(replies) != len(ops) {
			var complete bool
			if replies, complete = emptyReplies(ops); !complete {
				err = &Error{Outcome: OutcomeUnknown, Err: ErrIncomplete, Next: "do not repeat the transaction",
					Cause: fmt.Sprintf("the transaction committed and ran its %s branch, but the results from %s were lost", name, p.describe())}
			}
		}
		results = append(results, replies)
	}
	return results, err
}

// emptyReplies returns a reply of the right type for each operation, and whether all are the true ones.
func emptyReplies(ops []kv.Op) (replies []kv.Reply, complete bool) {
	complete = true
	for _, op := range ops {
		switch op := op.(type) {
		case kv.Put:
			replies, complete = append(replies, kv.PutReply{}), complete && !op.PrevKV
		case kv.DeleteRange:
			replies, complete = append(replies, kv.DeleteReply{}), false
		default:
			replies, complete = append(replies, kv.RangeReply{}), false
		}
	}
	return replies, complete
}
