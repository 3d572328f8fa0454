package client

import (
	"testing"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestSlowUpdateClaimsATurn(t *testing.T) {
	scripted(t, func(s *script) {
		inTurn := 0 // operations that were sent so
		s.c = standIn(s.t, firstKey, func(keyspace []byte, k *conn.Call) conn.Outcome {
			op, _ := kv.LimitsAt(protocol.Newest, machine.Limits{}).DecodeOp(k.Op)
			if _, ok := op.(kv.InTurn); ok {
				inTurn++
			}
			return s.call(keyspace, k)
		})
		// loseOnce runs an update that takes some time, and whose first attempt loses.
		loseOnce := func(takes time.Duration, want int, when string) {
			attempts := 0
			inTurn = 0
			s.must(s.c.Update(s.t.Context(), func(tx *Tx) error {
				_, _, err := tx.Get([]byte("k"))
				if attempts++; attempts == 1 {
					s.write(putsOf("k"))
					<-time.After(takes)
				}
				tx.Put([]byte("k"), nil)
				return err
			}))
			if inTurn != want || attempts != 2 {
				t.Errorf("%s, an update makes %d attempts and sends %d operations in turn, want 2 and %d", when, attempts, inTurn, want)
			}
		}
		loseOnce(claimAfter, 2, "on a slow link")
		loseOnce(0, 0, "on a fast link")
	})
}
