package rowstore

import (
	"sync"

	"github.com/tagma-db/tagma/machine"
)

// View is a snapshot that the goroutine which reads it can renew. Another goroutine may
// close it during a renewal, but not during a read.
type View struct {
	backend Backend

	mu   sync.Mutex
	rows machine.Snapshot // nil once closed
}

// NewView returns a view of the rows committed so far.
func NewView(backend Backend) *View { return &View{backend: backend, rows: backend.Snapshot()} }

// Rows returns the snapshot, which is valid until the next Renew or Close.
func (v *View) Rows() machine.Snapshot { return v.rows }

// Renew shows the rows committed so far, unless the view is closed.
func (v *View) Renew() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	old := v.rows
	if old == nil {
		return nil
	}
	v.rows = v.backend.Snapshot()
	return old.Close()
}

// Close releases the snapshot.
func (v *View) Close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	old := v.rows
	v.rows = nil
	return old.Close()
}
