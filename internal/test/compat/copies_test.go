package compat

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// A new member and a backup can get a state only by copying it. Each build does both from nodes of the other.
func TestCopiesBetweenBuilds(t *testing.T) {
	t.Parallel()
	released, current := NewestRelease.Binary(t), testcluster.Tagma(t)
	c := operate(t, testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), 4))
	c.StartAll(released)
	store, keys := connect(t, c.Dir, "default"), 0
	grow := func() {
		for range 10 {
			var puts kv.Txn
			for range 100 {
				keys++
				puts.Then = append(puts.Then, kv.Put{Key: fmt.Appendf(nil, "%x", sha256.Sum256(fmt.Append(nil, keys))), Value: fmt.Appendf(nil, "%*d", keys%200, keys)})
			}
			ask[kv.TxnReply](t, store, puts)
		}
		c.awaitHealth(NewestRelease.Protocol())
	}
	replace := func(id int, tagma string) {
		c.Stop(id)
		check(t, os.RemoveAll(c.NodeDir(id)))
		c.run("node", "replace", fmt.Sprint(id), "--out", c.NodeDir(id))
		c.Start(id, tagma)
		grow()
	}
	backUp := func(taker, reader string) {
		backup := filepath.Join(t.TempDir(), "backup")
		output(t, "", taker, "backup", backup, "--dir", c.Dir, "--timeout", "1m")
		output(t, "", reader, "verify", backup)
	}

	c.awaitHealth(NewestRelease.Protocol())
	grow()
	backUp(current, released)
	replace(3, current)
	for id := range 3 {
		c.Stop(id)
		c.Start(id, current)
		grow()
	}
	backUp(released, current)
	replace(2, released)

	want := allPairs(t, c.Dir, "default")
	c.Stop(0) // every quorum now has both new members
	if got := allPairs(t, c.Dir, "default"); len(want) != keys || !slices.Equal(got, want) {
		t.Errorf("of %d keys, the cluster has %d, and %d without node 0", keys, len(want), len(got))
	}
	c.requireNoEvidence()
}
