package exec

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// Above has the functions of the packages above exec that some of its tests need beside its internals.
// Those tests cannot import them, so link_test.go fills this in.
var Above struct {
	Bump func(*Executor, *State, machine.Bumper, machine.Bump, int)
	// Lose deletes the rows that have one of some prefixes after scope, and mends the state.
	Lose func(t *testing.T, x *Executor, s *State, scope []byte, prefixes ...string) Mending
}

// Mending is an offline.Mending.
type Mending interface {
	Err() error
	Finish() []loss.Item
}

func (l *solo) bump(m machine.Bumper, b machine.Bump, version int) {
	Above.Bump(l.Executor, l.state, m, b, version)
}

func (l *solo) lose(keyspace []byte, part byte, prefixes ...string) Mending {
	l.t.Helper()
	return Above.Lose(l.t, l.Executor, l.state, prefixOf(sha256.Sum256(keyspace), part), prefixes...)
}
