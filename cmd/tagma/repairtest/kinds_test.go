//go:build unix

package repairtest

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// varied is a stopped node with rows of many kinds in its store, and later writes only in its WAL.
type varied struct {
	*cluster
	lease        string
	plain, table map[string]string
}

func newVaried(t *testing.T) *varied {
	c := &varied{cluster: loadedOn(t, 1, generate(t, 200, 40))}
	run := func(line string) string { return c.cli.Stdin("password\n").Output(strings.Fields(line)...) }
	c.lease = strings.Fields(run("lease grant 36000"))[1]
	for _, line := range []string{
		"put twice old", "put twice new", "put large " + valueOf(1, 2000), "put leased x --lease " + c.lease, "put rewritten old", "put guard 1",
		"table create orders --shards 2", "load --table orders " + generate(t, 20, 40),
		"put --keyspace locked secret x", "user add root --keyspace locked", "user add ann --keyspace locked", "role add root --keyspace locked",
		"user grant-role root root --keyspace locked", "auth enable --keyspace locked",
		"client add --name former --out " + filepath.Join(t.TempDir(), "former"), "client revoke former",
	} {
		run(line)
	}
	c.flush(1)
	run("put rewritten new")
	c.cli.Stdin("value(\"guard\") = \"1\"\n\nput guarded yes\n\n\n").Output("txn")
	c.plain, c.table = c.records(c.Dir, "default"), c.records(c.Dir, "default", "--table", "orders")
	c.Kill(0)
	return c
}

// damagedCopy returns a copy of a node's directory that lacks some rows. lose gets each row's key and position.
func (c *cluster) damagedCopy(id int, lose func(key []byte, at int) bool) (dir string, rows, lost int) {
	dir = filepath.Join(c.t.TempDir(), "node-0")
	check(c.t, exec.Command("cp", "-rp", c.NodeDir(id), dir).Run())
	store, err := storage.OpenPebble(storage.Disk(), filepath.Join(dir, "rows"), storage.PebbleOptions{})
	check(c.t, err)
	var keys [][]byte
	store.Scan([]byte{engine.SpaceRows}, []byte{engine.SpaceRows + 1}, func(key, _ []byte) bool {
		if rows++; lose(key, rows-1) {
			keys = append(keys, bytes.Clone(key))
		}
		return true
	})
	for _, key := range keys {
		store.Delete(key)
	}
	doubts := []byte{engine.SpaceRows}
	store.Set([]byte(rowstore.DamageKey), doubts[:min(len(keys), 1)])
	store.Commit(store.Applied())
	_, err = store.Flush()
	check(c.t, err)
	check(c.t, store.Close())
	return dir, rows, len(keys)
}

type lostEntry struct {
	Keyspace, Kind, Key, End, Name string
	Kept                           bool
}

func (x lostEntry) String() string {
	if x.Kept {
		return "kept " + x.Key
	}
	return x.Kind + " " + x.Key + x.Name
}

// recoverAndCheck recovers a damaged node, requires that only what is listed is missing, and returns the list.
func (c *varied) recoverAndCheck(from string) []lostEntry {
	t, dir := c.t, filepath.Join(c.t.TempDir(), "new")
	var report struct {
		Lost []lostEntry `json:"lost_data"`
	}
	out := c.cli.Output("recover", "quorum", "--accept-damage", "--from", from, "--operator", filepath.Join(c.Dir, "operator"), "--spare-keys", "--dir", dir, "--yes", "-w", "json")
	check(t, json.Unmarshal([]byte(out), &report))
	defer c.serve(dir).Kill(0)
	mentions := func(text string) bool {
		return slices.ContainsFunc(report.Lost, func(x lostEntry) bool { return strings.Contains(x.Name, text) })
	}
	compare := func(got, want map[string]string, inTable bool) {
		want = maps.Clone(want)
		for _, x := range report.Lost {
			maps.DeleteFunc(want, func(key, _ string) bool {
				_, kept := got[key]
				return (x.Keyspace != "default") == inTable && (x.Kind == "key" && x.Key == key && !x.Kept && (!inTable || !kept) || x.Kind == "range" && !kept && key >= x.Key && (x.End == "" || key < x.End))
			})
		}
		if !maps.Equal(got, want) {
			t.Errorf("%d records differ from the %d that are not among %v", len(got), len(want), report.Lost)
		}
	}
	compare(c.records(dir, "default"), c.plain, false)
	if c.cli.Run("table", "describe", "orders", "--dir", dir).Err() == nil && !mentions("its place in its table") {
		compare(c.records(dir, "default", "--table", "orders"), c.table, true)
	} else if !slices.ContainsFunc(report.Lost, func(x lostEntry) bool { return x.Keyspace != "default" && x.Keyspace != "locked" }) {
		t.Errorf("the table is missing, and not among %v", report.Lost)
	}
	if r := c.cli.Run("get", "secret", "--keyspace", "locked", "--dir", dir); r.Err() == nil {
		t.Errorf("anybody may read the locked keyspace: %v", r)
	}
	if list := c.cli.Output("client", "ls", "--dir", dir); strings.Contains(list, "former") {
		t.Errorf("a revoked client is back:\n%s", list)
	}
	c.cli.Output("put", "twice", "again", "--dir", dir)
	if c.cli.Run("lease", "revoke", c.lease, "--dir", dir); c.cli.Output("get", "leased", "--dir", dir) != "" && !mentions(c.lease) {
		t.Error("a key outlives its lease")
	}
	return report.Lost
}

// rowsOf selects the rows of a keyspace that begin with a part and a prefix of the row's own key.
func rowsOf(keyspace, prefix string) func([]byte, int) bool {
	hash := sha256.Sum256([]byte(keyspace))
	return func(key []byte, _ int) bool { return bytes.HasPrefix(key[1:], append(hash[:], prefix...)) }
}

// nth selects one of the rows that another function does.
func nth(n int, selects func([]byte, int) bool) func([]byte, int) bool {
	return func(key []byte, at int) bool {
		if selects(key, at) {
			n--
			return n == -1
		}
		return false
	}
}

func TestEachKindOfLostRow(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newVaried(t)
	const history = "other its history before the recovery"
	for _, x := range []struct {
		name string
		lose func([]byte, int) bool
		want []string // the start of each entry
	}{
		{"the newest version", nth(0, rowsOf("default", "\x01\x02twice")), []string{"key twice", history}},
		{"an old version", nth(1, rowsOf("default", "\x01\x02twice")), []string{history}},
		{"the version of a large value", rowsOf("default", "\x01\x02large"), []string{history, "other the version"}}, // its writer cannot be guessed
		{"all changes", rowsOf("default", "\x01\x03"), []string{"key large", history}},
		{"a key that is written again", rowsOf("default", "\x01\x02rewritten"), []string{history, "other the version"}},
		{"a key that a later write compares", rowsOf("default", "\x01\x02guard"), []string{"key guard", "key guarded", history}},
		{"a lease", rowsOf("default", "\x01\x04"), []string{"kept leased", "lease " + c.lease, history}},
		{"a user", rowsOf("locked", "\x01\x08\x01ann"), []string{"user ann", history}},
		{"a role", rowsOf("locked", "\x01\x08\x02"), []string{"role root", history}},
		{"a head", rowsOf("locked", "\x01\x01"), []string{"other whether authentication", history}},
		{"the sessions and the usage", rowsOf("default", "\x00"), []string{"other some sessions"}},
		{"a shard's header", nth(0, func(key []byte, _ int) bool {
			return string(key[33:]) == "\x01\x40" && !rowsOf(string(pbft.ClusterKeyspace), "")(key, 0)
		}), nil},
		{"the due index", rowsOf("", "\x01"), nil},
		{"the directory", rowsOf(string(pbft.ClusterKeyspace), "\x01\x41"), nil},
		{"all of the control state", rowsOf(string(pbft.ClusterKeyspace), ""), []string{"other some of the group's own records"}},
	} {
		dir, _, lost := c.damagedCopy(0, x.lose)
		got := c.recoverAndCheck(dir)
		if lost == 0 || !slices.EqualFunc(got, x.want, func(e lostEntry, want string) bool { return strings.HasPrefix(e.String(), want) }) {
			t.Errorf("the loss of %s, in %d rows, costs %v, want %q", x.name, lost, got, x.want)
		}
	}
	c.requireCustomMachineLosesKeyspace()
}

// Nothing says which rows of another machine belong together.
func (c *varied) requireCustomMachineLosesKeyspace() {
	dir, _, _ := c.damagedCopy(0, nth(1, rowsOf("default", "\x01\x02twice")))
	s, err := node.Recover(struct{ kv.Machine }{}, []string{dir}, node.NewCluster{DryRun: true, ListContents: true, AcceptDamage: true})
	check(c.t, err)
	if len(s.LostData) != 1 || s.LostData[0].Keyspace != "default" || !strings.HasPrefix(s.LostData[0].Name, "all its data") || s.Complete() {
		c.t.Errorf("a custom machine loses %+v", s.LostData)
	}
	var kept []string
	for _, d := range s.Contents.Datasets {
		kept = append(kept, d.Keyspace+"/"+d.Table)
	}
	if slices.Contains(kept, "default/") || !slices.Contains(kept, "locked/") {
		c.t.Errorf("a custom machine keeps %q", kept)
	}
}

func TestLostTreeNodes(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newVaried(t)
	dir, _, _ := c.damagedCopy(0, func([]byte, int) bool { return false })
	damageTrees(t, dir, nil)
	if lost := c.recoverAndCheck(dir); len(lost) > 0 {
		t.Errorf("a store with all its rows loses %v", lost)
	}
	dir, _, _ = c.damagedCopy(0, rowsOf("default", "\x01\x02"+keyOf(100)))
	damageTrees(t, dir, []byte(keyOf(100)[len("key-0000"):]+"\x00\x01"))
	lost := c.recoverAndCheck(dir)
	if !slices.ContainsFunc(lost, func(x lostEntry) bool {
		return x.Kind == "range" && x.Key > keyOf(0) && x.End > keyOf(100) && x.End < keyOf(199)
	}) {
		t.Errorf("the loss of a leaf and one of its rows costs %+v", lost)
	}
}

// damageTrees flips a bit wherever the tree segments of a node have some text. With nil it zeroes them all.
func damageTrees(t *testing.T, dir string, text []byte) {
	paths, err := filepath.Glob(filepath.Join(dir, "rows", "*.tree"))
	check(t, err)
	for _, path := range paths {
		raw, err := os.ReadFile(path)
		if check(t, err); text == nil {
			clear(raw)
		} else {
			raw = bytes.ReplaceAll(raw, text, append([]byte{text[0] ^ 1}, text[1:]...))
		}
		check(t, os.WriteFile(path, raw, 0o600))
	}
}

// A block holds neighbouring rows of any kind.
func TestAnyRunOfLostRows(t *testing.T) {
	testenv.LongTier(t)
	c := newVaried(t)
	for from, rows := 0, 1; from < rows; from += 15 {
		var dir string
		dir, rows, _ = c.damagedCopy(0, func(_ []byte, at int) bool { return at >= from && at < from+25 })
		t.Log(from, c.recoverAndCheck(dir))
	}
}

func TestLossInAnotherGroup(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "shop")
	c := &cluster{t: t, binary: testcluster.Tagma(t)}
	c.cli = testcluster.NewCLI(t, c.binary, "TAGMA_DIR="+dir)
	c.Processes = c.cli.Init(dir, 2, "--renewal=false", "--group-size", "1")
	c.StartAll(c.binary)
	c.awaitHealth()
	const keyspaces = 6
	for i := range keyspaces {
		c.cli.Output("put", "--keyspace", fmt.Sprint("k", i), "a", valueOf(i, 8000))
		c.cli.Output("put", "--keyspace", fmt.Sprint("k", i), "b", "small")
	}
	testcluster.Until(t, "a truncated WAL", func() bool {
		for i := range keyspaces {
			c.cli.Output("defrag", "--keyspace", fmt.Sprint("k", i))
		}
		return strings.Contains(c.Node(1).Log(), "WAL truncated")
	})
	c.Stop(0, 1)
	stores, err := filepath.Glob(filepath.Join(c.NodeDir(1), "groups", "*", "rows"))
	check(t, err)
	for _, path := range stores {
		store, err := storage.OpenPebble(storage.Disk(), path, storage.PebbleOptions{})
		check(t, err)
		for i := range keyspaces {
			hash := sha256.Sum256(fmt.Append(nil, "k", i))
			if key, _, ok := store.First(slices.Concat([]byte{engine.SpaceRows}, hash[:], []byte{1, 3}), 12); ok {
				store.Delete(bytes.Clone(key))
			}
		}
		store.Set([]byte(rowstore.DamageKey), []byte{engine.SpaceRows})
		store.Commit(store.Applied())
		_, err = store.Flush()
		check(t, err)
		check(t, store.Close())
	}
	c.cli.Expect(1, "--accept-damage", c.recoverFrom(0, 1)...)
	recovered := filepath.Join(t.TempDir(), "new")
	report := c.cli.Output(append(c.recoverFrom(0, 1), "--accept-damage", "--spare-keys", "--dir", recovered, "--yes")...)
	defer c.serve(recovered).Kill(0, 1)
	lost := 0
	for i := range keyspaces {
		name := fmt.Sprint("k", i)
		lost += len(requireAllBut(t, report, name, c.records(recovered, name), map[string]string{"a": valueOf(i, 8000), "b": "small"}))
	}
	if lost == 0 || lost == keyspaces {
		t.Errorf("%d keyspaces have lost a key, want those of one group:\n%s", lost, report)
	}
}
