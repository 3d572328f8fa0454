package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestFixtures(t *testing.T) {
	t.Parallel()
	tagma := sharedBinary(t)
	for _, f := range []Fixture{Clean, Killed, Replaced} {
		t.Run(string(f), func(t *testing.T) {
			c := StartFixture(t, f, tagma)
			checkContents(t, c.Dir)
			awaitVerdicts(t, tagma, c.Dir, "[{ok} {ok} {ok} {ok}]")
			for id := range 4 {
				c.Stop(id)
			}
		})
	}
	t.Run("demo with a liar", func(t *testing.T) {
		c := StartFixture(t, Demo, tagma)
		c.Stop(2)
		c.Start(2, tagma, "--byzantine", "lie")
		awaitVerdicts(t, tagma, c.Dir, "[{ok} {ok} {lying} {ok}]")
		checkContents(t, c.Dir)
	})
	t.Run("backup", func(t *testing.T) {
		dir := Unpack(t, Backup)
		output(t, dir, tagma, "verify", "backup")
		args := []string{"restore", "backup", "--operator", "operator", "--dir", "restored"}
		for range 4 {
			args = append(args, "--node", testport.Address(t))
		}
		output(t, dir, tagma, args...)
		c := NewCluster(t, filepath.Join(dir, "restored"))
		for id := range 4 {
			c.Start(id, tagma)
		}
		_, err := connect(t, c.Dir, "shop").Login(t.Context(), "root", "root-password") // the client has a new key
		check(t, err)
		checkRestoredContents(t, c.Dir)
	})
	t.Run("snapshot", func(t *testing.T) {
		dir := Unpack(t, Snapshot)
		output(t, dir, tagma, "init", "--dir", "new", "--node", testport.Address(t))
		c := NewCluster(t, filepath.Join(dir, "new"))
		c.Start(0, tagma)
		awaitVerdicts(t, tagma, c.Dir, "[{ok}]")
		output(t, dir, tagma, "restore", "default.db", "--dir", "new")
		checkKeys(t, connect(t, c.Dir, "default"))
	})
}

func awaitVerdicts(t *testing.T, tagma, dir, want string) {
	t.Helper()
	Eventually(t, func() error {
		var status struct {
			Groups [1]struct{ Replicas []struct{ Verdict string } }
		}
		out, exit := exec.Command(tagma, "status", "--dir", dir, "-w", "json").Output()
		if err := json.Unmarshal(out, &status); err != nil {
			return errors.Join(exit, err)
		}
		if fmt.Sprint(status.Groups[0].Replicas) != want {
			return fmt.Errorf("want verdicts %s, got %s", want, out)
		}
		return nil
	})
}
