package revert

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/kv"
)

// writer gives keys their old states.
type writer interface {
	// check returns why a key cannot go from its present pair, which may be nil, to its old state, or nothing.
	check(e *entry, now *kv.KV) Reason
	// write writes if a condition holds. It returns Changed if that does not, or another reason for which it was refused.
	write(ctx context.Context, e *entry, condition kv.Compare) (Reason, error)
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
}

// settle gives one key its old state, or finds why not.
func (r *runner) settle(ctx context.Context, e *entry) (Result, error) {
	result := Result{Key: e.Key, Action: Leave}
	// If the condition fails, a second look tells another writer from a second revert, and from a compaction.
	for range 2 {
		now, err := r.look(ctx, e)
		if err != nil {
			return Result{}, err
		}
		result.Item = r.writer.name(e.Key)
		if e.isOld(now.pair) {
			result.Action, result.Reason = Done, ""
			return result, nil
		}
		condition, reason, err := r.decide(ctx, e, now)
		if result.Reason = reason; err != nil || reason != "" {
			return result, err
		}
		if r.Write {
			if result.Reason, err = r.writer.write(ctx, e, condition); err != nil {
				return Result{}, err
			}
		}
		if result.Reason == "" {
			result.Action = e.action()
		}
		if result.Reason != Changed {
			break
		}
	}
	return result, nil
}

func (r *runner) look(ctx context.Context, e *entry) (sighting, error) {
	get := []kv.Op{kv.Range{Interval: kv.Key(e.Key)}}
	reply, _, err := r.target.rows.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.UnchangedSince(e.Key, e.Planned)}, Then: get, Else: get})
	if err != nil {
		return sighting{}, err
	}
	now := sighting{untouched: reply.Succeeded}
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
	if reason := r.writer.check(e, now.pair); reason != "" {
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

func (keyWriter) check(*entry, *kv.KV) Reason { return "" }
func (keyWriter) name([]byte) []byte          { return nil }

func (w keyWriter) write(ctx context.Context, e *entry, condition kv.Compare) (Reason, error) {
	var op kv.Op = kv.DeleteRange{Interval: kv.Key(e.Key)}
	if e.Old != nil {
		op = kv.Put{Key: e.Key, Value: e.Old.Value, Lease: e.Old.Lease}
	}
	reply, _, err := w.rows.Txn(ctx, kv.Txn{Compares: []kv.Compare{condition}, Then: []kv.Op{op}})
	switch {
	case errors.Is(err, kv.CodeLeaseNotFound):
		return LeaseEnded, nil
	case errors.Is(err, kv.CodeLeaseFull):
		return LeaseFull, nil
	case errors.Is(err, kv.CodeTooLarge):
		return TooLarge, nil
	case errors.Is(err, kv.CodePermanent):
		return Permanent, nil
	case err == nil && !reply.Succeeded:
		return Changed, nil
	}
	return "", err
}
