package live

import (
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/machine"
)

// stalling is highest, except that its first read of a row waits, and then reports its operation.
type stalling struct {
	highest
	stalled atomic.Bool
	resume  chan struct{}
	op      chan string
}

func (m *stalling) Read(rows machine.Rows, call machine.Call) (result []byte, version uint64, ok bool) {
	if result, version, ok = m.highest.Read(rows, call); result != nil && !m.stalled.Swap(true) {
		<-m.resume
		m.op <- string(call.Op)
	}
	return result, version, ok
}

func TestOvertakenProofDoesNotUseTheCallersBuffer(t *testing.T) {
	c := newCluster(t, 4, highest{})
	app, op := c.open(), []byte("?")
	_, err := app.Do(c.ctx, []byte("a"))
	check(t, err)
	m := &stalling{resume: make(chan struct{}), op: make(chan string)}
	testcluster.Until(t, "one proof overtakes another", func() bool {
		result, _, err := app.ReadVerified(c.ctx, m, op, proofOnly)
		return err == nil && string(result) == "a"
	})
	op[0] = '!'
	close(m.resume)
	if got := <-m.op; got != "?" {
		t.Errorf("the overtaken proof is verified with the operation %q", got)
	}
}
