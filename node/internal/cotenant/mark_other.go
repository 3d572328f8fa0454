//go:build !linux

package cotenant

import "errors"

// Mark exists only on Linux.
type Mark struct{}

// Join always fails.
func Join(string, []byte, uint64) (*Mark, error) { return nil, errors.ErrUnsupported }

// Leave does nothing.
func (*Mark) Leave() {}

// Others always fails.
func (*Mark) Others() (int, error) { return 0, errors.ErrUnsupported }
