package exec_test

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/offline"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/test/exectest"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

type reader struct {
	*reads.Server
	subscriptions
}

type subscriptions = reads.Subscriptions

func init() {
	exec.Above.Policy = func(x *exec.Executor) exec.Policy { return local.New(x) }
	exec.Above.NeedsRoom = func(x *exec.Executor, q *message.Request) bool {
		return local.New(x).Growth(q) != local.NoGrowth
	}
	exec.Above.Reads = func(x *exec.Executor) exec.Reads {
		s := reads.New(x, new(local.Accounts), nil)
		return reader{s, s.Subscriptions(kv.Machine{}.ChangeSource())}
	}
	exec.Above.Bump = func(x *exec.Executor, s *exec.State, m machine.Bumper, b machine.Bump, version int) {
		offline.New(x, s, func() {}).Bump(m, b, version)
	}
	exec.Above.Lose = func(t *testing.T, x *exec.Executor, s *exec.State, scope []byte, prefixes ...string) exec.Mending {
		t.Helper()
		m, err := offline.New(x, s, func() {}).Mend(exectest.Lose(t, x, scope, prefixes...), kv.Machine{}.Mender(), nil)
		if err != nil && !errors.Is(err, loss.ErrUnlistable) {
			t.Fatal(err)
		}
		return m
	}
}
