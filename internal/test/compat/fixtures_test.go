package compat

import (
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestFixtures(t *testing.T) {
	t.Parallel()
	tagma := testcluster.Tagma(t)
	for _, f := range []Fixture{Clean, Killed, Replaced} {
		t.Run(string(f), func(t *testing.T) {
			if f != Killed {
				testenv.FullTier(t)
			}
			c := StartFixture(t, f, tagma)
			checkContents(t, c.Dir)
			awaitVerdicts(t, tagma, c.Dir, "[{ok} {ok} {ok} {ok}]")
			c.Stop(0, 1, 2, 3)
		})
	}
	t.Run("demo with a liar", func(t *testing.T) {
		testenv.FullTier(t)
		c := StartFixture(t, Demo, tagma)
		c.Stop(2)
		c.Start(2, tagma, "--byzantine", "lie")
		awaitVerdicts(t, tagma, c.Dir, "[{ok} {ok} {lying} {ok}]")
		checkContents(t, c.Dir)
	})
	t.Run("backup", func(t *testing.T) {
		testenv.FullTier(t)
		dir := Unpack(t, Backup)
		output(t, dir, tagma, "verify", "backup")
		args := []string{"restore", "backup", "--operator", "operator", "--spare-keys", "--dir", "restored"}
		args = append(args, testcluster.AddressFlags(t, "--node", 4)...)
		output(t, dir, tagma, args...)
		c := testcluster.Attach(t, filepath.Join(dir, "restored"))
		c.StartAll(tagma)
		_, err := connect(t, c.Dir, "shop").Login(t.Context(), "root", "root-password") // the client has a new key
		check(t, err)
		checkRestoredContents(t, c.Dir)
	})
	t.Run("snapshot", func(t *testing.T) {
		dir := Unpack(t, Snapshot)
		c := testcluster.NewCLI(t, tagma).Init(filepath.Join(dir, "new"), 1)
		c.Start(0, tagma)
		awaitVerdicts(t, tagma, c.Dir, "[{ok}]")
		output(t, dir, tagma, "restore", "default.db", "--dir", "new")
		checkKeys(t, connect(t, c.Dir, "default"))
	})
}
