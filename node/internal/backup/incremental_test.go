package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/series"
)

// emptyBackup writes a series with one backup of empty groups, and returns its chains.
func emptyBackup(t *testing.T, groups uint64) (*series.Writer, []series.Chain) {
	t.Helper()
	w, err := series.InDir(storage.Disk(), t.TempDir()).Create(series.Recipients{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	index := &series.Index{}
	for group := range groups {
		c := series.Chain{Group: group, Seq: 1}
		errRoot := groupStore{dir: t.TempDir(), group: group}.with(func(e *engine.Engine) (err error) {
			c.Root, err = e.Load(c.Seq, nil, slices.Values([]engine.Entry{}))
			return err
		})
		c.Layers, err = w.Extend(nil, func(func(engine.Entry) bool) error { return nil })
		if err = cmp.Or(errRoot, err); err != nil {
			t.Fatal(err)
		}
		index.Chains = append(index.Chains, c)
	}
	if index.Genesis, err = w.Put([]byte("genesis")); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Commit(index); err != nil {
		t.Fatal(err)
	}
	return w, index.Chains
}

// The directory of group 0 contains those of all other groups.
func TestDamageInThePreviousBackupCostsOnlyItsGroup(t *testing.T) {
	for name, damage := range map[string]func(*series.Chain){
		"missing layer": func(c *series.Chain) { c.Layers[0].Digest[0]++ },
		"wrong root":    func(c *series.Chain) { c.Root[0]++ },
	} {
		for group := range 2 {
			t.Run(fmt.Sprint(name, " of group ", group), func(t *testing.T) {
				w, chains := emptyBackup(t, jobs.Few+1)
				damage(&chains[group])
				chains[group], chains[jobs.Few] = chains[jobs.Few], chains[group] // the last starts when another is complete
				scrub, err := w.Scrub(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				x, work := &increment{cluster: &runningCluster{}, series: w, scrub: scrub, previous: chains}, t.TempDir()
				if err := x.seed(jobs.With(t.Context(), jobs.Few), work); err != nil || len(scrub.Damage()) != 1 {
					t.Fatalf("error: %v; damage: %v", err, scrub.Damage())
				}
				for i, c := range chains {
					_, err := os.Stat(filepath.Join(datadir.GroupDir(work, c.Group), datadir.RowsDir))
					reused := slices.ContainsFunc(x.previous, func(p series.Chain) bool { return p.Group == c.Group })
					if intact := i < jobs.Few; reused != intact || errors.Is(err, fs.ErrNotExist) == intact {
						t.Errorf("group %d: intact: %t; its layers are reused: %t; its store: %v", c.Group, intact, reused, err)
					}
				}
			})
		}
	}
}

func TestIndexRecordsWhetherTheMachineBumps(t *testing.T) {
	w, _ := emptyBackup(t, 1)
	genesis, err := w.Put([]byte("genesis"))
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []machineid.ID{{Kind: machineid.Custom}, {Kind: machineid.Custom, Name: "queue"}} {
		for _, bumps := range []machineid.Answer{machineid.Yes, machineid.No, ""} {
			raw, index, dir := codec.Encode(&series.Index{Machine: machineid.Label(id, bumps), Genesis: genesis}), &series.Index{}, t.TempDir()
			if err := codec.Decode(raw, index); err != nil || machineid.Parse(index.Machine) != id {
				t.Fatalf("earlier releases take %q for another machine: %v", index.Machine, err)
			}
			if err := unpackRecords(w.Series, index, dir); err != nil {
				t.Fatal(err)
			}
			if check, err := datadir.NewMachineCheck(dir, nil); err != nil || check.Owner != id || check.Bumps != bumps {
				t.Errorf("%v and %q have become %+v: %v", id, bumps, check, err)
			}
		}
	}
}
