package revert

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// writer gives keys their old states.
type writer interface {
	// check returns why a key cannot go from its present pair, which may be nil, to its old state, or nothing.
	check(ctx context.Context, e *entry, now *kv.KV) Reason
	// write takes all steps in one transaction, or none. It returns Changed if a condition fails, or another reason for which it was refused.
	write(ctx context.Context, steps ...step) (Reason, error)
	// name returns Result.Item.
	name(row []byte) []byte
}

func (e *entry) action() Action {
	if e.Old == nil {
		return Delete
	}
	return Put
}

// isOld reports whether a pair, which may be nil, is the key's old state.
func (e *entry) isOld(now *kv.KV) bool {
	if e.Old == nil || now == nil {
		return e.Old == nil && now == nil
	}
	return now.Lease == e.Old.Lease && bytes.Equal(now.Value, e.Old.Value)
}

// sighting is a key's present state.
type sighting struct {
	pair      *kv.KV // nil if it is missing
	untouched bool   // the history proves that nobody has written it since the plan
	revision  int64  // of its shard
}

// step is what a revert is about to do with a key.
type step struct {
	*entry
	result    Result
	condition kv.Compare // of the write, if the action is one
	// transacted says that the key has its old state from somebody's transaction, and not from the revert.
	transacted bool
}

func (s step) writes() bool { return s.result.Action == Put || s.result.Action == Delete }

func (s step) isUnproven() bool { return s.result.Reason == Unproven }

// examine finds the step that a key needs now, and writes nothing.
func (r *runner) examine(ctx context.Context, e *entry) (s step, _ error) {
	now, err := r.look(ctx, e)
	if err != nil {
		return s, err
	}
	s = step{entry: e, result: Result{Key: e.Key, Item: r.writer.name(e.Key), Action: Leave}}
	if e.isOld(now.pair) {
		s.result.Action = Done
		if r.guards(e) {
			s.transacted, err = r.lastTransacted(ctx, e)
		}
		return s, err
	}
	if s.condition, s.result.Reason, err = r.decide(ctx, e, now); s.result.Reason == "" {
		s.result.Action = e.action()
	}
	return s, err
}

// settle gives one key its old state, or finds why not.
func (r *runner) settle(ctx context.Context, e *entry) (Result, error) {
	if result, ok := r.settled[string(e.Key)]; ok {
		return result, nil
	}
	var s step
	// If the condition fails, a second look tells another writer from a second revert, and from a compaction.
	for range 2 {
		var err error
		if s, err = r.examine(ctx, e); err != nil {
			return Result{}, err
		}
		if !s.writes() || !r.Write {
			break
		}
		if s.result.Reason, err = r.writer.write(ctx, s); err != nil {
			return Result{}, err
		}
		if s.result.Reason != "" {
			s.result.Action = Leave
		}
		if s.result.Reason != Changed {
			break
		}
	}
	if r.guards(e) && (s.transacted || s.result.Reason == Changed) {
		return Result{}, &ConflictError{Result: s.result, Begun: true}
	}
	return s.result, nil
}

func (r *runner) look(ctx context.Context, e *entry) (sighting, error) {
	get := []kv.Op{kv.Range{Interval: kv.Key(e.Key)}}
	reply, revision, err := r.target.rows.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.UnchangedSince(e.Key, e.Planned)}, Then: get, Else: get})
	if err != nil {
		return sighting{}, err
	}
	now := sighting{untouched: reply.Succeeded, revision: revision}
	if pairs := reply.Replies[0].(kv.RangeReply).KVs; len(pairs) > 0 {
		now.pair = &pairs[0]
	}
	return now, nil
}

// decide returns the condition on which a key that lacks its old state may be written, or the reason to leave it.
func (r *runner) decide(ctx context.Context, e *entry, now sighting) (none kv.Compare, _ Reason, _ error) {
	if e.Later {
		return none, Later, nil
	}
	if e.Overwritten {
		return none, Overwritten, nil
	}
	if !now.untouched && (now.pair != nil || !e.Missing) {
		return none, Changed, nil
	}
	if reason, err := r.checkLeases(ctx, e); reason != "" || err != nil {
		return none, reason, err
	}
	if reason := r.writer.check(ctx, e, now.pair); reason != "" {
		return none, reason, nil
	}
	if now.untouched {
		return kv.UnchangedSince(e.Key, e.Planned), "", nil
	}
	_, _, err := r.target.rows.Range(ctx, kv.Range{Interval: kv.Key(e.Key), Revision: e.Planned, KeysOnly: true})
	switch {
	case err == nil: // the history reaches back to the plan, so it has a put and a delete
		return none, Changed, nil
	case !errors.Is(err, kv.CodeCompacted) && !errors.Is(err, kv.CodeFutureRevision):
		return none, "", err
	case r.Recreate:
		return kv.Absent(e.Key), "", nil
	}
	return none, Unproven, nil
}

// checkLeases protects locks. To delete a holder's key, or to put back that of a former one, would give a lock two holders.
func (r *runner) checkLeases(ctx context.Context, e *entry) (Reason, error) {
	var old int64
	if e.Old != nil {
		old = e.Old.Lease
	}
	isLock, isLeased := isLockKey(e.Key, e.Lease), e.Lease != 0
	if r.ofClient { // the client has chosen that lease and its ID, which must not shield its writes
		isLock, isLeased = isLock && e.Old == nil && !r.Revoked, false
	}
	isLock, isLeased = isLock || isLockKey(e.Key, old), isLeased || old != 0
	switch {
	case isLock:
		return Lock, nil
	case isLeased && !r.Leased:
		return Leased, nil
	case old == 0 || r.Write: // the put finds out
		return "", nil
	}
	c, err := r.target.holder(e.Key)
	if err != nil {
		return "", err
	}
	_, err = c.Execute(ctx, kv.TimeToLive{ID: old})
	if errors.Is(err, kv.CodeLeaseNotFound) {
		return LeaseEnded, nil
	}
	return "", err
}

// isLockKey reports whether a key is named after its lease, as are those of Client.Lock and of etcd's locks and elections.
func isLockKey(key []byte, lease int64) bool {
	return lease != 0 && bytes.HasSuffix(key, fmt.Appendf(nil, "/%x", lease))
}

// keyWriter writes the keys of a keyspace, or of a table that is not DynamoDB's.
type keyWriter struct{ rows rows }

func (keyWriter) check(context.Context, *entry, *kv.KV) Reason { return "" }
func (keyWriter) name([]byte) []byte                           { return nil }

func (w keyWriter) write(ctx context.Context, steps ...step) (Reason, error) {
	var txn kv.Txn
	for _, s := range steps {
		var op kv.Op = kv.DeleteRange{Interval: kv.Key(s.Key)}
		if s.Old != nil {
			op = kv.Put{Key: s.Key, Value: s.Old.Value, Lease: s.Old.Lease}
		}
		txn.Compares, txn.Then = append(txn.Compares, s.condition), append(txn.Then, op)
	}
	reply, _, err := w.rows.Txn(ctx, txn)
	switch {
	case errors.Is(err, client.ErrIncomplete): // it has committed, and only the counts of its deletes are missing
		err = nil
	case errors.Is(err, kv.CodeLeaseNotFound):
		return LeaseEnded, nil
	case errors.Is(err, kv.CodeLeaseFull):
		return LeaseFull, nil
	case exceedsTransaction(err):
		return TooLarge, nil
	case errors.Is(err, kv.CodePermanent):
		return Permanent, nil
	}
	if err == nil && !reply.Succeeded {
		return Changed, nil
	}
	return "", err
}
