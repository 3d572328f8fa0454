package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

// whileDeferred is a time after a checkpoint at which a busy group has deferred the next.
const whileDeferred = 5 * second / 2

// busyGroup is a group that takes 80 KB of puts a second. It is also a client that reads with proofs from node 3.
type busyGroup struct {
	*world
	writer *client
	reader auth.PublicKey
	answer *control.Proof
	paused bool
}

func (w *world) foundBusy() *busyGroup {
	w.found(setup{nodes: 5, groups: [][]int{firstFour}, keyspaces: 1, interval: 1024})
	b := &busyGroup{world: w, writer: w.user(w.truth.spaces[0]), reader: w.newKey().Key}
	w.net.endpoints[b.reader] = b
	w.command(&directory.PutClient{Client: directory.Client{Key: b.reader, Rights: directory.Proofs}})
	for _, id := range firstFour {
		b.host(id).Plane().SetJournal(64 << 20)
	}
	b.write()
	return b
}

func (b *busyGroup) host(id int) *host.Host { return b.nodes[id].core.Replica(0).Host }

func (b *busyGroup) write() {
	if !b.paused {
		b.writer.submit(kv.Put{Key: counterKey, Value: fmt.Append(make([]byte, 16_000), len(b.truth.ops))}.Encode(), directory.Write)
		b.after(second/5, b.write)
	}
}

// nextCheckpoint waits for a stable checkpoint, and returns how long that took.
func (b *busyGroup) nextCheckpoint() millis {
	began, stable := b.now, b.host(3).Stable()
	b.within(5*second, "a checkpoint", func() bool { return b.host(3).Stable() > stable })
	return b.now - began
}

func (b *busyGroup) requireDeferral(want bool, when string) {
	b.nextCheckpoint()
	took := b.nextCheckpoint()
	b.require((took > 5*second/2) == want, "checkpoints are %d ms apart %s", took, when)
}

func (b *busyGroup) receive(_ auth.PublicKey, f *wire.Frame) bool {
	p, err := control.Decode(b.cluster(), f)
	b.check(err)
	b.answer = p.Body.(*control.Proof)
	return true
}

// requireProof requires a valid proof within a time, of a state that was at most maxAge old when it was asked for.
func (b *busyGroup) requireProof(limit, maxAge millis) {
	q := control.Query{Keyspace: b.writer.space.name, Principal: b.reader, Op: kv.Range{Interval: kv.Key(counterKey)}.Encode(), Limits: b.truth.dir.Policy.Settings.Limits()}
	asked := startWall + b.now
	b.answer = nil
	b.net.send(b.reader, b.nodes[3].key, control.Packet{Nonce: uint64(b.now), Body: &control.GetProof{Query: q}}.Frame(b.cluster()))
	b.within(limit, "a proof", func() bool { return b.answer != nil })
	var p proof.Proof
	b.check(codec.Decode(b.answer.Body, &p))
	read, err := p.Verify(b.nodes[3].core.Replica(0).Config, idealsig.Verifier{}, kv.Machine{}, &q)
	b.check(err)
	b.require(asked-read.Time <= maxAge, "a verified read is %d ms old", asked-read.Time)
}

func runBusy(t *testing.T, script func(*busyGroup)) {
	runScript(t, func(w *world) {
		b := w.foundBusy()
		script(b)
		b.paused = true
	})
}

func TestDeferralKeepsVerifiedReadsFresh(t *testing.T) {
	testenv.FullTier(t)
	const roundTrip = 30
	runBusy(t, func(b *busyGroup) {
		b.sleep(5 * second)
		b.requireDeferral(true, "without readers")
		b.sleep(whileDeferred)
		b.requireProof(second/5, 2*second)
		for range 20 { // later reads wait for no checkpoint
			b.sleep(b.between(1, 2*second))
			b.requireProof(roundTrip, 5*second/2)
		}
		b.sleep(70 * second)
		b.requireDeferral(true, "after the last reader")

		b.sleep(3 * second / 2) // no boundary is due yet, so the work stays
		b.paused = true
		b.sleep(3 * second / 2)
		b.requireProof(roundTrip, 2*second)
		b.require(!b.host(3).Plane().WantsCheckpoints(), "I10: a verified read wakes an idle group")
	})
}

func TestDeferralLetsALoneReplicaAnswer(t *testing.T) {
	runBusy(t, func(b *busyGroup) {
		b.sleep(5 * second)
		b.nextCheckpoint()
		b.sleep(whileDeferred)
		b.hold(0, 1, 2)
		b.requireProof(2*second+100, 3*second)
		b.release()
	})
}

func TestDeferralKeepsBuffersWithinTheirBudget(t *testing.T) {
	testenv.Slow(t)
	const budget = 320 << 10 // four seconds of values
	runBusy(t, func(b *busyGroup) {
		b.sleep(5 * second)
		b.requireDeferral(true, "with enough memory")
		b.host(2).Plane().SetJournal(budget)
		for range 12 { // the demand expires and is made again
			bytes := 80 * b.nextCheckpoint()
			b.require(bytes <= budget*2/3, "%d bytes have waited for a checkpoint, with a budget of %d", bytes, budget)
		}
	})
}

func TestDeferralEndsWhileADiskIsFull(t *testing.T) {
	runBusy(t, func(b *busyGroup) {
		b.nodes[2].full = true
		b.sleep(5 * second)
		b.requireDeferral(false, "with a full disk")
		b.nodes[2].full = false
	})
}

func TestDeferralEndsWhileALearnerJoins(t *testing.T) {
	runBusy(t, func(b *busyGroup) {
		b.hold(4)
		b.command(&directory.Resize{Size: 5})
		b.await("the step", func() bool { return b.truth.ledger(0).state().Step() != nil })
		b.sleep(3 * second)
		b.requireDeferral(false, "before a change of members")
		b.release()
	})
}

func TestDeferralLetsTheViewTimeoutShrink(t *testing.T) {
	runBusy(t, func(b *busyGroup) {
		failOver := func(primary int) millis {
			began := b.now
			b.net.drop = func(from, _ *node, _ *wire.Frame) bool { return from == b.nodes[primary] }
			b.writer.begin(increment)
			b.await("a new primary", b.host(primary+1).Plane().Leads)
			b.net.drop = nil
			return b.now - began
		}
		b.sleep(5 * second)
		b.nextCheckpoint()
		b.sleep(whileDeferred)
		first := failOver(0)
		b.nextCheckpoint() // too soon after the view change to halve the timeout
		b.sleep(5 * second / 2)
		again := failOver(1)
		b.require(again < first+200, "I9: the first view change took %d ms, and the second %d ms", first, again)
	})
}

// A replica without a quorum cannot ask for a checkpoint, so the guide's three seconds must hold unasked.
func TestDeferralCertifiesEveryWriteInThreeSeconds(t *testing.T) {
	runBusy(t, func(b *busyGroup) {
		b.sleep(5 * second)
		b.nextCheckpoint()
		took := b.nextCheckpoint()
		b.require(took < 3*second+100, "under load, a write has waited %d ms for a checkpoint", took)
		b.after(whileDeferred+200, func() { b.paused = true })
		took = b.nextCheckpoint()
		b.require(took < 3*second+100, "at the end of the load, a write has waited %d ms for a checkpoint", took)
	})
}
