package transparency

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/tagma-db/tagma/client"
)

// ErrForked says that the log does not extend the tree that an Auditor has seen, for example after a restore that lost records.
var ErrForked = errors.New("the log's history has forked")

// maxSize bounds a claimed tree, because tlog's checks never return for a larger one.
const maxSize = 1 << 62

// Auditor checks a log with tlog's own functions, and so relies on no node, nor on Tagma.
// It is not safe for concurrent use.
type Auditor struct {
	Client *client.Client
	Seen   tlog.Tree // the newest tree that it has accepted; keep it between runs
}

// Update accepts the log's current tree if that extends the one that was seen, and returns ErrForked if not.
func (a *Auditor) Update(ctx context.Context) error {
	current, err := Head.Call(ctx, a.Client, struct{}{})
	if err != nil {
		return err
	}
	if current.N > maxSize {
		return fmt.Errorf("the log claims %d records, and a tree has at most %d", current.N, int64(maxSize))
	}
	if current.N < a.Seen.N {
		return fmt.Errorf("%w: it has %d records, and had %d", ErrForked, current.N, a.Seen.N)
	}
	if a.Seen.N > 0 {
		proof, err := ProveTree.Call(ctx, a.Client, ProofRequest{Size: current.N, Of: a.Seen.N})
		if err != nil {
			return err
		}
		if err := tlog.CheckTree(proof, current.N, current.Hash, a.Seen.N, a.Seen.Hash); err != nil {
			return fmt.Errorf("%w within its first %d records: %w", ErrForked, a.Seen.N, err)
		}
	}
	a.Seen = current
	return nil
}

// Add appends a record unless the log has it, and checks that it is in a tree that extends the one that was seen.
func (a *Auditor) Add(ctx context.Context, text string) (index int64, err error) {
	if index, err = Append.Call(ctx, a.Client, text); err != nil {
		return 0, err
	}
	if err := a.Update(ctx); err != nil {
		return 0, err
	}
	proof, err := ProveRecord.Call(ctx, a.Client, ProofRequest{Size: a.Seen.N, Of: index})
	if err != nil {
		return 0, err
	}
	if err := tlog.CheckRecord(proof, a.Seen.N, a.Seen.Hash, index, tlog.RecordHash([]byte(text))); err != nil {
		return 0, fmt.Errorf("record %d is not the one that was appended: %w", index, err)
	}
	return index, nil
}
