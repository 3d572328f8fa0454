package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/kv"
)

func TestProofQueueIsBoundedAndFair(t *testing.T) {
	var q proofQueue
	for client := range 5 {
		for nonce := range 1000 {
			q.push(proofRequest{&control.Query{Principal: [32]byte{byte(client)}}, uint64(nonce / 2)})
		}
	}
	if q.waiting.Len() != proofsWaiting+1 {
		t.Errorf("%d requests wait", q.waiting.Len())
	}
	for turn := range 9 {
		if r, ok := q.pop(0); !ok || int(r.Principal[0]) != turn%5 || r.nonce != uint64(turn/5) {
			t.Fatalf("turn %d: %+v", turn, r)
		}
	}
	q.debt = proofBurst + proofRate
	if _, ok := q.pop(1); ok {
		t.Error("a proof has started above the rate limit")
	}
	if _, ok := q.pop(2); !ok {
		t.Error("the rate limit has not recovered")
	}
}

func TestClientsBelowTheirOwnLimitShareTheProofQueue(t *testing.T) {
	var q proofQueue
	for nonce := range 2 * proofsWaiting {
		if got := q.push(proofRequest{&control.Query{Principal: [32]byte{byte(nonce % 16)}}, uint64(nonce)}); got != (nonce < proofsWaiting) {
			t.Fatalf("request %d waits: %t", nonce, got)
		}
	}
}

// The node's directory may learn of a revocation before the group does.
func TestNewerPolicyOfTheNodeRevokesTheRightToProofs(t *testing.T) {
	const admitted = control.ProofUnsupported // the next refusal, because a counter has no reads
	for name, x := range map[string]struct {
		ahead  uint64
		rights directory.Rights
		want   control.ProofStatus
	}{
		"a newer one without the right": {1, directory.Write, control.ProofDenied},
		"a newer one with it":           {1, directory.Proofs, admitted},
		"no newer one":                  {0, directory.Write, admitted},
	} {
		l := newLone(t)
		l.done(l.request(1, 1, 0, "a"), "a")
		client, own, known := l.client.Public(), l.host.Plane().State().Policy, directory.FirstPolicy(l.version)
		own.Put(directory.Client{Key: client, Rights: directory.Proofs})
		known.Number = own.Number + x.ahead
		known.Put(directory.Client{Key: client, Rights: x.rights})
		l.host.Plane().Prove(client, 1, &control.Query{Keyspace: []byte("space"), Principal: client, Limits: own.Settings.Limits()}, &known)
		l.round()
		if len(l.proofs) != 1 {
			t.Fatalf("%s: %d answers", name, len(l.proofs))
		}
		if got := l.proofs[0]; got.Status != x.want || len(got.Body) > 0 || l.host.prover.queue.waiting.Len() > 0 {
			t.Errorf("%s: got %+v, and %d reads wait", name, got, l.host.prover.queue.waiting.Len())
		}
	}
}

func TestProofIsReportedOnce(t *testing.T) {
	l, run := storeAt(t, protocol.Newest)
	run(longPut)
	run(kv.Sweep{Defragment: true}) // causes a checkpoint
	var uses []attribution.Use
	plane, client := l.host.Plane(), l.client.Public()
	plane.OnUse(func(u attribution.Use) { uses = append(uses, u) })
	policy := plane.State().Policy
	policy.Put(directory.Client{Key: client, Rights: directory.Proofs})
	get := kv.Range{Interval: kv.Key(longPut.Key)}.Encode()
	plane.Prove(client, 1, &control.Query{Keyspace: []byte("space"), Op: get, Principal: client, Limits: policy.Settings.Limits()}, policy)
	l.round()
	if len(l.proofs) != 1 || l.proofs[0].Status != control.Proven {
		t.Fatalf("%d answers: %+v", len(l.proofs), l.proofs)
	}
	if len(uses) != 1 {
		t.Fatalf("%d uses", len(uses))
	}
	least := len(longPut.Value) / 64
	if u := uses[0]; u.Client != client || string(u.Keyspace) != "space" || u.Calls != 1 || u.Cost < least || u.Cost > 8*least {
		t.Errorf("a proof of a value with the cost %d is reported as %+v", least, u)
	}
}
