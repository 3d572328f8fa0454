package cluster

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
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

// A group that has not been upgraded must accept every part that it orders, so its replicas take fewer.
func TestAbandonedPartsArePacedBeforeTheUpgrade(t *testing.T) {
	const requests = 20
	r := play(func(w *world) {
		w.tenant = &tenant{w: w, signer: w.newKey()}
		w.found(setup{nodes: 4, groups: [][]int{firstFour}, keyspaces: 1, version: protocol.V4})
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
