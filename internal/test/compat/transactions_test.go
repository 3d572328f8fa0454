package compat

import (
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// TestReleasedClientContendsWithNewOnes has one program, built with both clients, pay from the same key.
// Neither stops until the other has been served, so the test also fails if one starves the other.
func TestReleasedClientContendsWithNewOnes(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const teller = "internal/test/compat/testdata/teller"
	programs := map[string]string{"old": NewestRelease.Program(t, teller), "new": testcluster.Program(t, teller)}
	nodes := testcluster.NewCLI(t, NewestRelease.Binary(t)).Init(filepath.Join(t.TempDir(), "cluster"), 8, "--group-size", "4") // the released client must read the genesis file
	nodes.StartAll(testcluster.Tagma(t))
	c := operate(t, nodes)
	c.awaitHealth(NewestRelease.Protocol())
	c.run("table", "create", "bank", "--shards", "2")
	bank := openBank(t, c.Dir)
	s, err := c.conn.Directory(t.Context())
	check(t, err)
	if shards := bank.Keyspaces(); s.Owner([]byte(shards[0])).ID == s.Owner([]byte(shards[1])).ID {
		t.Fatal("both shards are in one group")
	}

	tellers := map[string]*testcluster.Process{}
	for name, program := range programs {
		tellers[name] = testcluster.NewCLI(t, program).Start(c.Dir, name)
	}
	for _, p := range tellers {
		p.Stdout.Find("served")
	}
	got, want := map[string]int{}, map[string]int{} // by the first three letters of the keys
	for name, p := range tellers {
		check(t, p.Stop(os.Interrupt))
		want[name], err = strconv.Atoi(p.Stdout.Next())
		check(t, err)
		want["hot"] -= want[name]
	}
	t.Log("payments:", want)
	all, _, err := bank.Range(t.Context(), kv.Range{Interval: everything})
	check(t, err)
	for _, p := range all.KVs {
		amount, err := strconv.Atoi(string(p.Value))
		check(t, err)
		got[string(p.Key[:3])] += amount
	}
	if !maps.Equal(got, want) {
		t.Errorf("the accounts hold %v, but the acknowledged payments leave %v", got, want)
	}
	c.requireNoEvidence()
}
