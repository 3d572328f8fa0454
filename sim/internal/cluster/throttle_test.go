package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// neighbours founds three groups, and returns two keyspaces of group 1.
func (w *world) neighbours() (a, b *keyspace) {
	w.found(apart())
	w.truth.addKeyspace(w.founding.Groups[1])
	return w.truth.spaces[0], w.truth.spaces[2]
}

func (w *world) moveAllOfGroup1() {
	w.act(&directory.StartMove{Source: 1, Target: 2, Ranges: w.truth.dir.Groups[1].Ranges})
	w.await("the copy to begin", func() bool { return w.truth.ledger(1).state().Status.Phase == directory.Sending })
}

func (w *world) copying() bool { return w.truth.ledger(1).state().Status.Phase == directory.Sending }

// requirePromptWrite requires that a light writer is not held back during the copy.
func (w *world) requirePromptWrite(c *client) {
	w.require(w.copying(), "setup: the copy is over")
	c.begin(increment)
	w.within(second/2, "a write that others have no right to delay", c.idle)
}

// flood sends one ordered operation every 25 ms while the move copies, each in a new session.
func (w *world) flood(k *keyspace, key int, op func(unique int64) kv.Op, needs directory.Rights) {
	if !w.copying() {
		return
	}
	raw, s := op(int64(len(w.truth.ops)+1)).Encode(), w.users[key]
	w.truth.ops[string(raw)] = &operation{bytes: raw, needs: needs}
	q := message.NewRequest(w.first.Config, s, message.Request{Keyspace: k.name, Session: w.newSession(), Number: 1}, [][]byte{raw})
	for _, n := range w.nodes[4:8] {
		w.net.send(s.Public(), n.key, q.Frame())
	}
	w.after(25, func() { w.flood(k, key, op, needs) })
}

func orderedRead(unique int64) kv.Op { return readAll(nil, unique) }

func TestReadOnlyKeyDelaysNeitherWritersNorTheMove(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		victim, own := w.neighbours()
		outside, inside := w.user(victim), w.user(own)
		outside.do(increment)
		inside.do(longRow, longRow, longRow)
		inside.fill(numbered, 15, 2000)
		reader := w.newKey()
		w.users[0] = reader
		w.command(&directory.PutClient{Client: directory.Client{Key: reader.Key, Keyspaces: []string{string(own.name)}}})
		w.moveAllOfGroup1()
		w.flood(own, 0, orderedRead, 0)
		w.sleep(second)
		w.requirePromptWrite(outside)
		w.requirePromptWrite(inside)
		w.within(20*second, "the move to complete", func() bool { return own.owner == w.truth.ledger(2) })
	})
}

func TestCompactionDuringAMoveDelaysNoWriter(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		a, b := w.neighbours()
		writer, compactor := w.user(a), w.user(b)
		writer.fill(numbered, 50, 2000)
		compactor.fill(func(int) []byte { return []byte("hot") }, 400, 0)
		w.moveAllOfGroup1()
		compactor.do(compaction)
		w.sleep(second / 2)
		w.requirePromptWrite(writer)
		w.requirePromptWrite(compactor)
		w.settle()
		w.require(a.owner.id == 2, "the move was cancelled")
	})
}

func TestHeavyWriterWaitsAloneAndOwesABoundedDebt(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		a, b := w.neighbours()
		light, heavy := w.user(a), w.user(b)
		light.fill(numbered, 40, 2000)
		w.blockPages()
		w.moveAllOfGroup1()
		heavy.fill(numbered, 1, 90<<10)
		heavy.begin(increment)
		w.sleep(second)
		w.require(!heavy.idle(), "a writer that has used up the credit is not throttled")
		w.requirePromptWrite(light)
		w.net.drop = nil
		source := w.truth.ledger(1)
		w.await("the debt to be repaid", func() bool { return !source.state().Delays(&group.Env{Control: source.own}, b.name, heavy.key) })
		copied := source.state().Progress().Bytes
		w.require(w.copying() && copied < 80<<10, "a debt of at most 32 KiB was repaid only after copying %d bytes", copied)
		w.settle()
		w.require(a.owner.id == 2, "the move was cancelled")
	})
}

// Reads of a key that may write are never held back, but their cached results must be copied.
func TestMoveThatIsOutrunSealsOrCancels(t *testing.T) {
	testenv.FullTier(t)
	for name, x := range map[string]struct {
		size  int
		owner uint64
	}{"small backlog": {1500, 2}, "growing backlog": {6000, 1}} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) {
				k, _ := w.neighbours()
				c := w.user(k)
				c.fill(func(int) []byte { return counterKey }, 1, x.size)
				c.fill(numbered, 5, 2000)
				w.moveAllOfGroup1()
				if x.owner == 1 {
					w.flood(k, 0, orderedRead, 0)
				} else {
					w.readInOneSession(k)
				}
				w.within(20*second, "the copy to end", func() bool { return !w.copying() })
				w.settle()
				w.require(k.owner.id == x.owner, "the keyspace is in group %d", k.owner.id)
			})
		})
	}
}

// readInOneSession keeps a few results cached and changing while the move copies.
func (w *world) readInOneSession(k *keyspace) {
	c := w.user(k)
	var next func()
	next = func() {
		if w.copying() {
			c.submit(orderedRead(int64(len(w.truth.ops)+1)).Encode(), directory.Write).then = func() { w.after(1, next) }
		}
	}
	next()
}

func TestSlowMoveIsNotCancelled(t *testing.T) {
	testenv.Slow(t)
	runScript(t, func(w *world) {
		k, c := w.startBlockedMove()
		c.fill(numbered, 1, 40<<10) // the writer is throttled from now on, so the limit is 30 s
		for _, pause := range []millis{20 * second, 70 * second} {
			w.sleep(pause)
			w.require(w.copying(), "a move was cancelled %d ms after its last page", pause)
			had := w.truth.ledger(2).state().Progress().Pages
			w.net.drop = func(_, _ *node, f *wire.Frame) bool {
				return carries(f, &control.Page{}) && w.truth.ledger(2).state().Progress().Pages > had
			}
			w.awaitStep("source page")
		}
		w.net.drop = nil
		w.settle()
		w.require(k.owner.id == 2, "the move was cancelled")
	})
}
