package damage

import (
	"errors"
	"io/fs"
)

// Altered is the error of a file that was read, and does not hold what was written.
type Altered string

func (a Altered) Error() string { return string(a) }

// ProvesLoss tells a missing or altered file from one that may be intact: an I/O error can
// pass, and another user or build may be able to read it.
func ProvesLoss(err error) bool {
	_, altered := errors.AsType[Altered](err)
	return altered || errors.Is(err, fs.ErrNotExist)
}
