package revert

import (
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// ConflictError ends a run that would undo a transaction in part, because one of its keys was written since the plan.
type ConflictError struct {
	Result      // names that key
	Begun  bool // the run may have written; otherwise it has changed nothing
}

func (*ConflictError) Error() string { return "a key of a transaction was written after the plan" }

func isMultiKey(e *kv.Event) bool { return e.Writer != nil && e.Writer.MultiKey }

func (r *runner) guards(e *entry) bool { return r.guarding && e.MultiKey }

// writeTogether keeps the plan's transactions whole, before any other key is written.
//
// A revert never overwrites a write that follows its plan. But suppose that it is to undo a transfer from a to b, and
// that a second transfer, from b to c, follows the plan. To restore a and leave b would create money. The versions do not
// say which keys belong to one transaction, so all MultiKey entries count as one:
//
//  1. The run looks at each of them, and is refused if somebody has written one since the plan.
//  2. It writes them in one transaction, on the condition that this still holds.
//  3. If they are too many for that, it writes them one by one, and stops unfinished at the first that somebody has written.
//
// A key that has its old state counts as written if a transaction has given it that, whose other keys the plan may lack.
func (r *runner) writeTogether(ctx context.Context, p *Plan) error {
	var conflict Result
	// As in settle, a second look explains a failed condition. It also tells a transfer from a second revert,
	// whose transaction the first look has seen in part.
	for range 2 {
		s, err := r.survey(ctx, p)
		r.pendingPuts, r.pendingDeletes = s.puts, s.deletes
		switch {
		case err != nil:
			return err
		case s.puts+s.deletes == 0: // an earlier run has written them
			r.guarding = false
			return nil
		case s.transacted != nil:
			conflict = *s.transacted
			continue
		case s.batches > 1:
			return nil
		case slices.ContainsFunc(s.steps, step.isUnproven): // the run that recreates it would take one transaction for a transfer
			return nil
		}
		writes := slices.DeleteFunc(slices.Clone(s.steps), func(s step) bool { return !s.writes() })
		var reason Reason
		err = r.window.each(ctx, 1, func(int) (err error) {
			reason, err = r.writer.write(ctx, writes...)
			return err
		})
		if s.puts == 0 && errors.Is(err, client.ErrNoSpace) { // without space, a transaction may lock only a few keys
			return nil
		}
		oneByOne := reason != "" && reason != Changed // settle finds the key that has this reason, if one has
		if err != nil || oneByOne {
			return err
		}
		if reason == "" {
			r.settled, r.pendingPuts = map[string]Result{}, 0
			for _, step := range s.steps {
				r.settled[string(step.Key)] = step.result
			}
			return nil
		}
		conflict = writes[0].result
	}
	return &ConflictError{Result: conflict}
}

// survey is what the MultiKey entries of a plan need.
type survey struct {
	batches       int
	puts, deletes int64
	steps         []step  // of the last batch
	transacted    *Result // names a key that has its old state from somebody's transaction, if there is one
}

// survey fails with a ConflictError if an entry was written since the plan, and lacks its old state.
func (r *runner) survey(ctx context.Context, p *Plan) (s survey, _ error) {
	err := eachBatch(p, r.guards, func(batch []*entry) error {
		s.batches++
		s.steps = make([]step, len(batch))
		err := r.window.each(ctx, len(batch), func(i int) (err error) {
			s.steps[i], err = r.examine(ctx, batch[i])
			return err
		})
		if err != nil {
			return err
		}
		for _, step := range s.steps {
			switch {
			case step.result.Reason == Changed:
				return &ConflictError{Result: step.result}
			case step.transacted:
				s.transacted = &step.result
			case step.result.Action == Put:
				s.puts++
			case step.result.Action == Delete:
				s.deletes++
			}
		}
		return nil
	})
	return s, err
}

// lastTransacted reports whether a key's last change is from a transaction with several keys. An item with index
// entries always is, so there it does not count if an earlier run may have made it. The client key alone does not
// tell that, because a gateway may have the same.
func (r *runner) lastTransacted(ctx context.Context, e *entry) (bool, error) {
	h, err := r.target.rows.KeyHistory(ctx, e.Key, "")
	if err != nil || len(h.Versions) == 0 || !isMultiKey(&h.Versions[0]) { // a compaction leaves no trace of a delete
		return false, err
	}
	own := h.Versions[0].Writer.Client == kv.WriterKey(r.target.client.ControlPlane().Key())
	return !r.target.items || !own || r.first, nil
}

// exceedsTransaction reports whether writes were refused because one transaction cannot have them.
func exceedsTransaction(err error) bool {
	return errors.Is(err, kv.CodeTooLarge) || errors.Is(err, kv.CodeTooManyOps) || errors.Is(err, kv.CodeTooManyRows) ||
		errors.Is(err, kv.CodeNotFlat)
}
