package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/sizing"
	"github.com/tagma-db/tagma/kv"
)

// hostBytes counts the frames that pass the network. Clients are the nil node.
type hostBytes struct {
	sent, received    map[*node]int
	requests, batches int // as copies
	secondReplies     int // bytes of the final replies that follow tentative ones, which sent and received leave out
}

func (w *world) countBytes() *hostBytes {
	b := &hostBytes{sent: map[*node]int{}, received: map[*node]int{}}
	type reply struct {
		from   *node
		number uint64
	}
	tentative := map[reply]bool{}
	w.net.drop = func(from, to *node, f *wire.Frame) bool {
		if _, number, _ := message.RequestOf(f); message.Kind(f.Kind) == message.KindReply {
			if tentative[reply{from, number}] {
				b.secondReplies += len(f.Raw())
				return false
			}
			tentative[reply{from, number}] = message.IsTentative(f)
		}
		b.sent[from] += len(f.Raw())
		b.received[to] += len(f.Raw())
		if message.Kind(f.Kind) == message.KindRequest && from == nil {
			b.requests++
		} else if message.Kind(f.Kind) == message.KindPrePrepare {
			b.batches++
		}
		return false
	}
	return b
}

func TestSizingFormulasMatchTheTraffic(t *testing.T) {
	testenv.FullTier(t)
	const keySize, rounds = 10, 16
	for _, c := range []struct{ n, size, callers int }{{4, 128, 1}, {4, 1024, 10}, {7, 128, 1}, {4, 40_000, 1}} {
		runScript(t, func(w *world) {
			check := func(what string, got int, estimate float64) {
				formula := int(estimate)
				t.Logf("%+v: %s %d bytes, and the formula gives %d", c, what, got, formula)
				w.require(got > formula*4/5 && got < formula*11/10, "%+v: %s %d bytes, and the formula gives %d", c, what, got, formula)
			}
			key := func(round, caller int) []byte { return fmt.Appendf(nil, "%05d%05d", round, caller) }
			w.found(setup{nodes: c.n, groups: [][]int{[]int{0, 1, 2, 3, 4, 5, 6}[:c.n]}, keyspaces: 1})
			user := w.user(w.truth.spaces[0])
			user.do(increment)
			w.sleep(3 * second)
			b := w.countBytes()
			for round := range rounds {
				for caller := range c.callers {
					user.submit(kv.Put{Key: key(round, caller), Value: make([]byte, c.size-keySize)}.Encode(), directory.Write)
				}
				w.await("puts", user.idle)
			}
			w.sleep(5 * tick)
			gets := sizing.Operations{Replicas: c.n, KeyBytes: keySize, ValueBytes: c.size - keySize, Gets: rounds}
			puts := gets
			puts.Gets, puts.Puts, puts.Requests, puts.Batches = 0, float64(rounds*c.callers), float64(b.requests/c.n), float64(b.batches/(c.n-1))
			check("clients send", b.sent[nil], puts.Traffic().ClientsOut)
			check("clients receive", b.received[nil], puts.Traffic().ClientsIn)
			w.require(b.secondReplies <= b.received[nil], "%+v: tentative replies more than double the replies", c)
			check("a backup receives", b.received[w.nodes[1]], puts.Traffic().ReplicaIn)
			if c.size < 32<<10 { // announcements, which the formula leaves out, are a large part of the little that it sends
				check("the primary sends", b.sent[w.nodes[0]], puts.Traffic().ReplicaOut)
			}
			if c.size > 512 {
				w.sleep(3 * second)
				b = w.countBytes()
				for round := range rounds {
					user.submit(kv.Range{Interval: kv.Interval{Key: key(round, 0)}}.Encode(), 0)
					w.await("a read", user.idle)
				}
				w.sleep(5 * tick)
				check("readers send", b.sent[nil], gets.Traffic().ClientsOut)
				check("readers receive", b.received[nil], gets.Traffic().ClientsIn)
			}
		})
	}
}
