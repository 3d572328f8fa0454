package recovery

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

func TestDonorAnswersItsBacklogInFewRounds(t *testing.T) {
	for size, want := range map[int]int{100: 1, outboxBytes / 10: 10} {
		synctest.Test(t, func(t *testing.T) {
			rounds := 0
			a := NewAgent(AgentOptions{Dir: t.TempDir(), InRound: func(func(*multihost.Node)) { rounds++ }})
			defer a.Close()
			a.assignment(1).donor = a.start(1, func(ctx context.Context, x *task) {
				for range 100 {
					x.deliver(delivery{})
				}
				answer := &control.State{Blob: make([]byte, size)}
				(&donation{agent: a}).answer(ctx, x, func(control.Packet) control.Message { return answer })
			})
			synctest.Wait()
			if rounds != want {
				t.Errorf("100 answers of %d bytes take %d rounds, want %d", size, rounds, want)
			}
		})
	}
}
