package cluster

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const (
	turnsMbit  = 5
	turnsPage  = 3 * 16 << 10 // three values fit a page
	pageUpkeep = 72 << 10     // bytes of votes and reports that all nodes may send for a page

	// Every move has a fixed cost in bytes and in time, because its first pages are small until they fit the link.
	startUpkeep = 1344 << 10
	startTime   = second
)

// inMovesOfBothSizes runs a script with the bytes of a move in which the start matters, and of one in which it hardly does.
func inMovesOfBothSizes(t *testing.T, script func(w *world, stored int64)) {
	for _, pages := range []int64{24, 48} {
		t.Run(fmt.Sprint(pages, " pages"), func(t *testing.T) {
			runScript(t, func(w *world) { script(w, pages*turnsPage) })
		})
	}
}

// movedOverSlowLinks is what a move from group 1 to group 3 of a copyingCluster has used.
type movedOverSlowLinks struct {
	took millis  // from the first page until the target had all
	sent []int64 // in that time, by node
}

// percent returns how much of a link so many bytes have used.
func (m movedOverSlowLinks) percent(bytes int64) int64 { return bytes * 8 / (turnsMbit * 10) / m.took }

// timeMove runs that move beside a client's reads, if there is one. It must finish at its
// first attempt, with the same primaries, and send little more than a copy for each member.
// The frames with pages for which withheld is true are lost.
func (w *world) timeMove(stored int64, reader *client, withheld func(from *node) bool) (m movedOverSlowLinks) {
	k, views, copied := w.truth.spaces[0], w.Coverage["view left"], 0
	w.net.drop = func(from, _ *node, f *wire.Frame) bool {
		if !carries(f, &control.Page{}) && !carries(f, &control.Relay{}) || len(f.Body) < 8<<10 {
			return false
		}
		if withheld != nil && withheld(from) {
			return true
		}
		copied += len(f.Body)
		return false
	}
	var read func()
	read = func() {
		if reader != nil && m.took == 0 {
			reader.submit(orderedRead(int64(len(w.truth.ops)+1)).Encode(), 0)
			w.after(second/5, read)
		}
	}
	read()
	w.move(k, 3)
	phase := func() directory.Phase { return w.truth.ledger(3).state().Status.Phase }
	w.await("the start", func() bool { return phase() == directory.Receiving })
	began := w.now
	for _, n := range w.nodes {
		m.sent = append(m.sent, -w.scarcity.host(n.key).Sent)
	}
	w.await("the last page", func() bool { return phase() != directory.Receiving })
	m.took = w.now - began
	var total int64
	for id, n := range w.nodes {
		m.sent[id] += w.scarcity.host(n.key).Sent
		total += m.sent[id]
	}
	w.net.drop = nil
	w.release()
	w.settle()
	w.require(k.owner.id == 3, "the move was cancelled")
	w.require(w.Coverage["view left"] == views, "overload: a correct primary was replaced")
	w.require(int64(copied) < 4*stored*9/8, "overload: %d bytes of pages were sent", copied)
	w.require(total < 4*stored*9/8+stored/turnsPage*pageUpkeep+startUpkeep, "overload: %d bytes were sent", total)
	return m
}

// Others take the turns of members that are down, or that vouch for pages and then withhold them.
func TestFaultyMembersOnlySlowAMoveDown(t *testing.T) {
	testenv.FullTier(t)
	for name, c := range map[string]struct {
		down        []int
		withholding int
		least       int64 // percent of a link
	}{
		"one of each group is down":   {[]int{2, 6}, -1, 34},
		"one of the source withholds": {nil, 2, 30},
		"one of the target withholds": {nil, 6, 20},
	} {
		t.Run(name, func(t *testing.T) {
			inMovesOfBothSizes(t, func(w *world, stored int64) {
				w.copyingCluster(int(stored))
				w.limit(turnsMbit, 0)
				w.hold(c.down...)
				m := w.timeMove(stored, nil, func(from *node) bool { return from.id == c.withholding })
				t.Logf("%d ms, %d%% of a link; bytes by node: %d", m.took, m.percent(stored), m.sent)
				w.require(m.percent(stored) >= c.least, "the keyspace moved at %d%% of a link's rate", m.percent(stored))
			})
		})
	}
}

// The members of a group whose links limit a move fill them while they have no clients, and
// leave about half to those that they have, even if these only read. A single member that
// sent each page to the three others could not move more than a third of its link's rate.
func TestMoveYieldsToClients(t *testing.T) {
	testenv.FullTier(t)
	for name, c := range map[string]struct{ firstNode, keyspace int }{"source": {0, 1}, "target": {4, 2}} {
		t.Run(name, func(t *testing.T) {
			for _, clients := range []bool{false, true} {
				inMovesOfBothSizes(t, func(w *world, stored int64) {
					w.copyingCluster(int(stored))
					var reader *client
					if clients {
						reader = w.user(w.truth.spaces[c.keyspace])
						reader.do(increment)
					}
					w.limit(20*turnsMbit, 0)
					for _, n := range w.nodes[c.firstNode:][:4] {
						w.scarcity.host(n.key).Mbit = turnsMbit
					}
					m := w.timeMove(stored, reader, nil)
					busiest := m.percent(slices.Max(m.sent[c.firstNode:][:4]))
					t.Logf("clients %t: %d ms, %d%% of the busiest link; bytes by node: %d", clients, m.took, busiest, m.sent)
					w.require(clients && busiest <= 55 && busiest >= 15 || !clients && busiest > 60, "the move used %d%% of a link", busiest)
					w.require(clients || m.took <= startTime+stored*8/(turnsMbit*10)/60, "the move took %d ms, more than its start and 60%% of a link's rate allow", m.took)
				})
			}
		})
	}
}

// With this seed and rate, proposals queue behind pages on the link of the source's primary for so long
// that a backup would leave the view if it did not allow for the move.
func TestPagesOnItsLinkDoNotDeposeThePrimary(t *testing.T) {
	testenv.FullTier(t)
	runScriptAt(t, "3", func(w *world) {
		w.copyingCluster(24 * turnsPage)
		w.limit(20*turnsMbit, 0)
		for _, n := range w.nodes[:4] {
			w.scarcity.host(n.key).Mbit = 3
		}
		w.timeMove(24*turnsPage, nil, nil)
	})
}

// The allowance for a move's pages ends with the move [I9].
func TestSlowPrimaryIsReplacedAfterAMove(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		w.copyingCluster(16 << 10)
		k := w.truth.spaces[0]
		w.move(k, 3)
		w.await("the move", func() bool { return k.owner != nil && k.owner.id == 3 })
		w.settle()
		writer, views, resending := w.user(k), w.Coverage["view left"], false
		w.net.drop = func(from, to *node, f *wire.Frame) bool {
			if resending || from == nil || to == nil || from.id < 4 || message.Kind(f.Kind) != message.KindPrePrepare {
				return false
			}
			w.after(150, func() {
				resending = true
				w.net.send(from.key, to.key, f)
				resending = false
			})
			return true
		}
		for began := w.now; w.Coverage["view left"] == views && w.now-began < 10*second; {
			writer.do(increment)
		}
		w.net.drop = nil
		w.require(w.Coverage["view left"] > views, "I9: a primary that delays each proposal by 150 ms was not suspected")
	})
}
