package conn

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The nearest replica takes 2.4 s for each proof. It keeps its place only if the others do too.
func TestNearestReplicaThatTricklesIsAvoided(t *testing.T) {
	const slow, reads = 2400 * time.Millisecond, 20
	for others, want := range map[time.Duration]int{Tick: 1, slow: reads - 2} {
		synctest.Test(t, func(t *testing.T) {
			r, m := &Router{began: time.Now()}, &Members{}
			m.Config = &message.Config{Members: make([]auth.PublicKey, 4)}
			for seat := range 4 {
				m.Peers = append(m.Peers, &Peer{})
				m.Peers[seat].distance.roundTrip.Store(int64(seat + 1))
			}
			asked := 0
			for range reads {
				seats, took := []int{0, 1, 2, 3}, others
				r.sortSources(m, seats)
				if seats[0] == 0 {
					asked, took = asked+1, slow
				}
				<-time.After(took)
				r.Proved(m.Peers[seats[0]], 1<<20, took)
			}
			if asked != want {
				t.Errorf("if the others take %v, the nearest is asked %d times, want %d", others, asked, want)
			}
		})
	}
}
