package compat

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
)

// checkRestoredContents is checkContents after a restore, which skips the revisions of lost writes.
func checkRestoredContents(t *testing.T, dir string) {
	c := connect(t, dir, "default")
	checkKeys(t, c)
	checkHistory(t, c)
	checkShop(t, connect(t, dir, "shop"))
	if _, revision, err := c.Put(t.Context(), kv.Put{Key: []byte("new")}); err != nil || revision < 1_000_000_000 {
		t.Errorf("put: revision %d, %v; want one far ahead", revision, err)
	}
}
