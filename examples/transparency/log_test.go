package transparency_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/examples/transparency"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

// goSum returns the lines of the module's go.sum, which are what Go's checksum database logs.
func goSum(t testing.TB) []string {
	t.Helper()
	text, err := os.ReadFile("../../go.sum")
	check(t, err)
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// treeOf computes the tree of some records without the service.
func treeOf(t testing.TB, records []string) tlog.Tree {
	t.Helper()
	var stored []tlog.Hash
	reader := tlog.HashReaderFunc(func(positions []int64) (list []tlog.Hash, _ error) {
		for _, p := range positions {
			list = append(list, stored[p])
		}
		return list, nil
	})
	for i, text := range records {
		completed, err := tlog.StoredHashes(int64(i), []byte(text), reader)
		check(t, err)
		stored = append(stored, completed...)
	}
	root, err := tlog.TreeHash(int64(len(records)), reader)
	check(t, err)
	return tlog.Tree{N: int64(len(records)), Hash: root}
}

func addAll(t *testing.T, a *transparency.Auditor, records []string) {
	t.Helper()
	for _, text := range records {
		_, err := a.Add(t.Context(), text)
		check(t, err)
	}
}

// forger answers queries with false hashes, and counts those answers.
type forger struct {
	*service.Service
	lies atomic.Int64
}

func (f *forger) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	truth, version, ok := f.Service.Read(rows, call)
	forged, _, _ := f.Service.Read(forgedRows{rows}, call)
	if !slices.Equal(forged, truth) {
		f.lies.Add(1)
	}
	return forged, version, ok
}

// forgedRows change the last byte of every stored hash.
type forgedRows struct{ machine.Rows }

func (r forgedRows) Get(key []byte) ([]byte, bool) {
	value, ok := r.Rows.Get(key)
	if value = slices.Clone(value); len(value) >= tlog.HashSize {
		value[len(value)-1] ^= 1
	}
	return value, ok
}

func TestProofsHoldWhileANodeForgesThem(t *testing.T) {
	t.Parallel()
	liar := &forger{Service: transparency.New()}
	cluster := servicetest.Start(t, transparency.New())
	cluster.Restart(1, liar)
	records := goSum(t)[:40]
	auditor := &transparency.Auditor{Client: cluster.Client()}
	addAll(t, auditor, records)
	addAll(t, auditor, records[:3]) // they are not added again
	if want := treeOf(t, records); auditor.Seen != want {
		t.Errorf("the tree is %v, want %v", auditor.Seen, want)
	}
	if liar.lies.Load() == 0 {
		t.Error("the node has forged no answer")
	}
}

func TestAuditorRejectsAForkAfterARestore(t *testing.T) {
	t.Parallel()
	records := goSum(t)
	cluster := servicetest.Start(t, transparency.New())
	auditor := &transparency.Auditor{Client: cluster.Client()}
	addAll(t, auditor, records[:5])
	backup, saved := cluster.Backup(), auditor.Seen
	var lost []tlog.Tree
	for i := 5; i < 9; i++ {
		addAll(t, auditor, records[i:i+1])
		lost = append(lost, auditor.Seen)
	}

	// The restored log gets other records, so it is first shorter than each lost tree, then as long, and then longer.
	restored := cluster.Restore(backup, transparency.New()).Client()
	auditor = &transparency.Auditor{Client: restored, Seen: saved}
	for i := 20; i < 27; i++ {
		for _, tree := range lost {
			witness := &transparency.Auditor{Client: restored, Seen: tree}
			if err := witness.Update(t.Context()); !errors.Is(err, transparency.ErrForked) || witness.Seen != tree {
				t.Fatalf("a log of %d records extends the lost tree of %d: %v", auditor.Seen.N, tree.N, err)
			}
		}
		addAll(t, auditor, records[i:i+1])
	}
	if want := treeOf(t, slices.Concat(records[:5], records[20:27])); auditor.Seen != want {
		t.Errorf("the tree is %v, want %v", auditor.Seen, want)
	}
}

func TestMonitorAndThirdParty(t *testing.T) {
	t.Parallel()
	c, log := servicetest.Start(t, transparency.New()).Client(), transparency.New()
	records := goSum(t)[:4]
	addAll(t, &transparency.Auditor{Client: c}, records)
	var seen []string
	for e, err := range transparency.Records.Follow(t.Context(), c, 1) {
		check(t, err)
		if text, err := transparency.Get.Call(t.Context(), c, e.Value.Index); text != e.Value.Text || err != nil {
			t.Errorf("event %+v, but the log has %q: %v", e, text, err)
		}
		if seen = append(seen, e.Value.Text); len(seen) == len(records) {
			break
		}
	}
	if !slices.Equal(seen, records) {
		t.Errorf("the monitor saw %q", seen)
	}
	tree, _, err := transparency.Head.CallVerified(t.Context(), c, log, struct{}{}, client.VerifyOptions{Receipt: true})
	if want := treeOf(t, records); tree != want || err != nil {
		t.Errorf("one node proves %v, want %v: %v", tree, want, err)
	}
}
