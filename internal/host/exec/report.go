package exec

import (
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Report is what a committed slot has done, for the parts of a replica on which no result depends. Execution
// only writes it. That of a tentative execution is dropped with its scratch copy.
type Report struct {
	// Touched are the hashes of the keyspaces in which the slot has written any row, in the order of the
	// writes. One may occur several times.
	Touched []wire.Digest
}

// wrote notes the engine's key of a row. r is nil outside a slot.
func (r *Report) wrote(key []byte) {
	if r == nil {
		return
	}
	if hash, n := wire.Digest(key[1:]), len(r.Touched); n == 0 || r.Touched[n-1] != hash {
		r.Touched = append(r.Touched, hash)
	}
}

func (r *Report) reset() { r.Touched = r.Touched[:0] }
