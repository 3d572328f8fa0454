package backup_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/syncs"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/backup"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// startManyGroups returns the operator of a node with a keyspace in each group, and their names.
func startManyGroups(t *testing.T, groups uint64) (operator client.Options, keyspaces []string) {
	g := testcluster.Genesis(1)
	g.Settings = map[string]string{"rebalance": "off"}
	for id := range groups {
		ranges := directory.Ranges{{Lo: directory.Space * id / groups, Hi: directory.Space * (id + 1) / groups}}
		g.Groups = append(g.Groups, files.GenesisGroup{ID: id, Nodes: []int{0}, Ranges: ranges})
		for i := 0; uint64(len(keyspaces)) == id; i++ {
			if name := fmt.Sprint(i); ranges.Has(directory.Position([]byte(name))) {
				keyspaces = append(keyspaces, name)
			}
		}
	}
	c := testcluster.Start(t, g, node.Options{})
	app := testcluster.Connect(t, c.Options)
	for _, name := range keyspaces {
		_, _, err := app.Keyspace(name).Put(t.Context(), kv.Put{Key: []byte("key")})
		must(0, err)
	}
	return client.Options{Dir: filepath.Join(c.Dir, "operator")}, keyspaces
}

func countCopies(s *workcopy.State) (copies int) {
	for _, p := range s.Parts {
		if _, err := os.Stat(p.Store.Path()); err == nil {
			copies++
		}
	}
	return copies
}

func TestGroupsOfAFullBackupAreDurable(t *testing.T) {
	operator, _ := startManyGroups(t, 3)
	w := syncs.TempDir(t)
	full := filepath.Join(w.Dir, "full")
	must(backup.Options{}.Full(t.Context(), operator, full))
	w.RequireDurable(full, filepath.Join(full, datadir.GroupsDir))
}

func TestReaderKeepsFewCopies(t *testing.T) {
	const groups, kept = 10, 8
	operator, keyspaces := startManyGroups(t, groups)
	full, series := filepath.Join(t.TempDir(), "full"), filepath.Join(t.TempDir(), "series")
	must(backup.Options{}.Full(t.Context(), operator, full))
	must(backup.Options{CacheDir: t.TempDir()}.Incremental(t.Context(), operator, series))

	if all := must(backup.Reader{}.Open(t.Context(), series)(t.TempDir())); countCopies(all) != groups {
		t.Errorf("a restore of the whole cluster has %d copies", countCopies(all))
	}
	key, archive, identity := must(age.GenerateHybridIdentity()), filepath.Join(t.TempDir(), "archive"), filepath.Join(t.TempDir(), "identity")
	must(0, os.WriteFile(identity, []byte(key.String()), 0o600))
	must(backup.Options{EncryptTo: []string{key.Recipient().String()}}.Full(t.Context(), operator, archive))
	if all := must(backup.Reader{Identities: []string{identity}, FewCopies: true}.Open(t.Context(), archive)(t.TempDir())); countCopies(all) != groups {
		t.Errorf("only %d copies are kept of an archive, which cannot be read by groups", countCopies(all))
	}
	for _, location := range []string{series, full} {
		s := must(backup.Reader{FewCopies: true}.Open(t.Context(), location)(t.TempDir()))
		if listed := must(s.Contents(t.Context())).Datasets; len(listed) != groups || countCopies(s) != kept {
			t.Errorf("%s: %d copies are kept, and the contents are %v", location, countCopies(s), listed)
		}
		x := s.Part(kept).Store
		must(0, x.Open())
		if _, usage := x.Remains.Plane().Keyspace([]byte(keyspaces[kept])); usage.Bytes == 0 {
			t.Errorf("%s: the group that was copied again is empty", location)
		}
		must(0, x.Close())
		if location == series {
			must(0, os.RemoveAll(filepath.Join(series, "parts")))
			if err := s.Part(groups - 1).Store.Open(); err == nil || !strings.Contains(err.Error(), "is damaged") {
				t.Errorf("a group whose files have been deleted opens with %v", err)
			}
			continue
		}

		addStrayRow(filepath.Join(datadir.GroupDir(full, groups-1), datadir.RowsDir))
		for range 2 {
			if err := s.Part(groups - 1).Store.Open(); !errors.Is(err, engine.ErrMismatch) || countCopies(s) != kept+1 {
				t.Errorf("a group that has changed since it was verified opens with %v, and there are %d copies", err, countCopies(s))
			}
		}
	}
}
