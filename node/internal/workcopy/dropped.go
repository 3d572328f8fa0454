package workcopy

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// dropped is what remains of a working copy that was deleted to save space.
type dropped struct {
	keyspaces []control.KeyspaceUsage
	reopen    func() error
}

// Drop closes the open store, and deletes its working copy. The next Open calls reopen,
// which has to make the copy again, open it and verify it.
func (x *Store) Drop(reopen func() error) error {
	x.dropped = &dropped{x.Remains.Plane().Keyspaces(), reopen}
	return errors.Join(x.Rows.Err(), x.Close(), asowner.RemoveAll(x.Path()))
}

// openDropped leaves no unverified copy behind.
func (x *Store) openDropped() error {
	d := x.dropped
	x.dropped = nil
	err := d.reopen()
	if err == nil {
		return nil
	}
	x.Release()
	x.dropped = d
	return errors.Join(err, asowner.RemoveAll(x.Path()))
}
