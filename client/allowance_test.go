package client_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// A key that has lost nearly all of its allowance, as after a crash, earns it back with a full load.
func (g *twoGroups) keyRecoversFromAbandonedParts() {
	const name = "crashed"
	c, seed := g.withKey(name, directory.Write), sha256.Sum256([]byte(name))
	a, b := c.Keyspace(g.nameIn(0)), c.Keyspace(g.nameIn(1))
	key := auth.NewSigner(ed25519.NewKeyFromSeed(seed[:])).Public()
	testcluster.Await(g, func() error { _, _, err := b.Get(g.Context(), txnKey); return err })
	var calls sync.WaitGroup
	for i := range uint64(twophase.MaxClientPrepared) {
		part := then(kv.Range{Interval: kv.Key(txnKey)})
		m := twophase.Manifest{Client: key, Nonce: [2]uint64{i}, Deadline: time.Now().UnixMilli() + twophase.Window - 1000,
			Parts: []twophase.Member{{Keyspace: g.nameIn(0), Digest: sha256.Sum256(part.Encode())}, {Keyspace: g.nameIn(1)}}}
		calls.Go(func() { _, _ = a.Execute(g.Context(), kv.Prepare{Manifest: m.Encode(), Part: part}) }) // a slow machine may miss the deadline
	}
	calls.Wait()
	g.execute(g.a, kv.Put{Key: txnKey}) // it has them fenced
	for caller := range 128 {
		calls.Go(func() {
			for round := range 4 {
				op := then(kv.Put{Key: fmt.Append(nil, caller, round)})
				if _, err := c.Transact(g.Context(), a.Part(op), b.Part(op)); err != nil {
					g.Error(err)
				}
			}
		})
	}
	calls.Wait()
}
