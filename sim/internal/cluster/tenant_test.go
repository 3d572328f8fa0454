package cluster

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/lab/wideops"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestHostileTenantLeadsWithEveryOperation(t *testing.T) {
	testenv.LongTier(t)
	for seed := range uint64(wideops.Kinds()) {
		run(t, "hostile-tenant", seed, nil)
	}
}

// widestParts makes full requests of parts that name the most keyspaces, whose own parts never come.
type widestParts struct {
	client    auth.PublicKey
	place     int // of the tenant's keyspace in the manifests
	nameBytes int
}

func (x widestParts) Next(now int64) wideops.Request {
	r := wideops.Request{Keyspace: tenantPrefix}
	for r.Bytes < 512<<10 {
		m := twophase.Manifest{Client: x.client, Deadline: now + twophase.Window - second}
		for i := range twophase.MaxParts {
			name := fmt.Sprintf("%s%d.%d.%0*d", tenantPrefix, now%1e5, len(r.Ops), x.nameBytes, i)
			m.Parts = append(m.Parts, twophase.Member{Keyspace: name, Digest: sha256.Sum256(kv.Txn{}.Encode())})
		}
		m.Parts[x.place].Keyspace = tenantPrefix
		op := kv.Prepare{Manifest: m.Encode()}
		r.Ops, r.Bytes = append(r.Ops, op), r.Bytes+len(op.Encode())
	}
	return r
}

func TestWidestAbandonedPartsCauseNoMoreThanTheyPay(t *testing.T) {
	testenv.FullTier(t)
	for _, x := range []widestParts{{place: 0}, {place: 0, nameBytes: 230}, {place: 1}} {
		for groups := 1; groups <= 2; groups++ {
			r := play(func(w *world) {
				hostile, s := &tenant{w: w, signer: w.newKey()}, overlapping()
				if x.client = hostile.signer.Public(); groups == 1 {
					s.nodes, s.groups = len(firstFour), s.groups[:1]
				}
				hostile.follow(s, x, func() millis { return second })
				t.Logf("paid %d for %d rows, %d slots and %d kB", hostile.paid, hostile.rows, hostile.slots, hostile.bytes/1000)
			}, 1, nil)
			if r.Violation != "" {
				t.Errorf("in place %d, with names of %d bytes, in %d groups: %s", x.place, x.nameBytes, groups, r.Violation)
			}
		}
	}
}

// Even a part that is refused takes a slot, so replicas take few of those that exceed the allowance.
func TestAbandonedPartsArePaced(t *testing.T) {
	const requests = 20
	r := play(func(w *world) {
		w.tenant = &tenant{w: w, signer: w.newKey()}
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1})
		w.user(w.truth.spaces[0]).do(increment)
		for range requests {
			r := wideops.Request{Keyspace: tenantPrefix}
			for i := range twophase.MaxClientPrepared {
				m := twophase.Manifest{Client: w.tenant.signer.Public(), Deadline: startWall + w.now + second/4,
					Parts: []twophase.Member{{Keyspace: tenantPrefix, Digest: sha256.Sum256(kv.Txn{}.Encode())}, {Keyspace: fmt.Sprint("unused", i)}}}
				r.Ops = append(r.Ops, kv.Prepare{Manifest: m.Encode()})
			}
			w.tenant.send(r)
			w.sleep(second / 2)
		}
		w.sleep(tenantRest)
		w.requireNoViewChange()
	}, 1, nil)
	if executed := r.Coverage["tenant requests executed"]; r.Violation != "" || executed < 2 || executed > requests/3 {
		t.Errorf("%d of %d requests have executed; violation: %q", executed, requests, r.Violation)
	}
}
