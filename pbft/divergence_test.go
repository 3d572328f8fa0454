package pbft

import (
	"testing"

	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/quorum"
	"github.com/tagma-db/tagma/wire"
)

// Every way in which up to seven replicas sign one of three roots, or nothing. Replica 0 signs the first.
func TestVerdictNeedsMoreThanFDissenters(t *testing.T) {
	for n := quorum.Size(1); n <= 7; n++ {
		for ways := range 1 << (2 * (n - 1)) {
			own, counts := &Checkpoint{Seq: 5, Root: wire.Digest{1}}, [4]int{1: 1}
			votes := []*Message{message.New(nil, own)}
			for other := range n - 1 {
				root := byte(ways >> (2 * other) & 3)
				if counts[root]++; root != 0 {
					votes = append(votes, message.New(nil, &Checkpoint{Seq: 5, Root: wire.Digest{root}}))
				}
			}
			var d divergence
			d.examine(n, votes, own)
			if dissenters := counts[2] + counts[3]; dissenters <= n.F() && d.proven() {
				t.Fatalf("%d liars of %d give a correct replica the verdict %+v", dissenters, n, d.verdict)
			}
			ruledOut, outvoted := max(counts[1], counts[2], counts[3])+counts[0] < n.Quorum(), max(counts[2], counts[3]) > n.F()
			if d.verdict.NoQuorum != ruledOut || d.proven() != (ruledOut || outvoted) {
				t.Fatalf("%v replicas are silent and sign each root, and the verdict is %+v", counts, d.verdict)
			}
		}
	}
}

// split gives replica 1 the verdict that no quorum can sign a slot.
func (w *world) split(t *testing.T, r *Replica, seq Seq) {
	r.checkpoints.add(1, w.checkpointOf(t, 1, seq, 1).Message.Message)
	for _, id := range []int{2, 3} {
		r.Step(w.checkpointOf(t, id, seq, byte(id)), &Effects{})
	}
}

func TestVerdictOutlastsATruncation(t *testing.T) {
	w := newWorld(4)
	var want Divergence
	r, _ := w.restarted(t, Applied{}, func(old *Replica) {
		log := old.eff
		w.split(t, old, 8)
		want = old.Divergence()
		old.Carry(0, log)
	})
	if !want.NoQuorum || r.Divergence() != want {
		t.Errorf("the verdict %+v has become %+v", want, r.Divergence())
	}
}

func TestOnlyALaterStableCheckpointEndsTheVerdict(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	w.split(t, r, 8)
	for _, stable := range []Seq{7, 9} {
		for _, id := range []int{0, 2, 3} {
			r.Step(w.checkpointOf(t, id, stable, 1), &Effects{})
		}
		if serves := stable > 8; r.readable() != serves || (r.judge.Judge(&Request{}, 0) == Admissible) != serves {
			t.Errorf("slot %d is stable, and the replica serves: %t", stable, !serves)
		}
	}
}

func TestRestartsCannotFillTheLog(t *testing.T) {
	w := newWorld(4)
	r := w.replica(1, nil)
	w.split(t, r, 8)
	probes := 0
	for counter := range uint64(1000) {
		r.divergence.probeAt = 0
		if r.divergence.started(2, counter, 1); r.judge.Due() != 0 {
			probes++
		}
	}
	if probes != maxProbes {
		t.Errorf("a peer's restarts cause %d empty slots", probes)
	}
}
