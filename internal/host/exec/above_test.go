package exec

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// Above has the functions of the packages above exec that some of its tests need beside its internals.
// Those tests cannot import them, so link_test.go fills this in.
var Above struct {
	Bump   func(*Executor, *State, machine.Bumper, machine.Bump, int)
	Reads  func(*Executor) Reads
	Policy func(*Executor) Policy
	// NeedsRoom reports whether a full disk counts a request.
	NeedsRoom func(*Executor, *message.Request) bool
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

// Reads is a reads.Server of a kv.Machine, with its subscriptions.
type Reads interface {
	Read(*pbft.DueRead, int) (message.ReadAnswer, control.Reason)
	GuardProof(*control.Query) (*control.Proof, int)
	Usage(auth.PublicKey, []byte) (control.UsageReport, bool)
	ListKeyspaces(auth.PublicKey, wire.Digest) ([]byte, bool)
	Authorize(auth.PublicKey, []byte, []byte, []changes.Span, bool) (changes.Grant, changes.Head, int, bool)
}

// reads begins a round.
func (l *solo) reads() Reads { return Above.Reads(l.Executor) }

// Policy is a local.Policy.
type Policy interface {
	AdmitsParts(q *message.Request, uptime uint64, wall int64) bool
	Executed(*pbft.Ordered, *Report)
}
