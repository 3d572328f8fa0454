//go:build unix

package repairtest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestAllStoresAreRepaired(t *testing.T) {
	t.Parallel()
	loaded(t, generate(t, 5000, 200)).repairAll()
}

func TestLostRowIsNamed(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	loaded(t, generate(t, 500, 200)).loseEverywhere(keyOf(250), valueOf(250, 200))
}

// This needs apt-cache and its lists.
func TestRepairOfRealRecords(t *testing.T) {
	testenv.LongTier(t)
	const count = 200_000
	all, err := exec.Command("../../../scripts/records.sh", "fields").Output()
	check(t, err)
	lines := bytes.SplitAfterN(all, []byte("\n"), count+1)
	if len(lines) <= count {
		t.Fatalf("apt knows only %d records; run apt-get update", len(lines))
	}
	key, value := "b/lost", valueOf(0, 200) // real values are compressed, and so cannot be found in the files
	lines[count] = []byte(`{"key":"` + key + `","value":"` + value + "\"}\n")
	path := filepath.Join(t.TempDir(), "records.jsonl")
	check(t, os.WriteFile(path, bytes.Join(lines, nil), 0o600))
	c := loaded(t, path)
	c.repairAll()
	c.loseEverywhere(key, value)
}

// repairAll damages 20 blocks of every replica, and kills each node twice during its repair.
func (c *cluster) repairAll() {
	t, want := c.t, c.cli.Output("dump", "--timeout", "2m")
	c.Stop(0, 1, 2, 3)
	for id := range replicas {
		c.zeroBlocks(id, "*.sst", 10)
		c.zeroBlocks(id, "*.tree", 10)
	}
	c.StartAll(c.binary)
	dump := func() error {
		r := c.cli.Run("dump", "--timeout", "5s")
		if !strings.HasPrefix(want, r.Stdout) || r.Code == 0 && r.Stdout != want {
			t.Errorf("a dump with exit code %d has wrong records", r.Code)
		}
		r.Stdout = ""
		return r.Err()
	}
	ctx, stop := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop()
	reader.Go(func() {
		for ctx.Err() == nil {
			_ = dump() // it finds the damage, and fails meanwhile
		}
	})
	c.killDuringRepairs()
	stop()
	testcluster.Await(t, dump)
	c.cli.Output("put", "--keyspace", "other", "after", "repair", "--timeout", "2m")
	c.awaitHealth()
	for _, id := range []int{0, 1} { // so that the answers of every node count
		c.Stop(id)
		testcluster.Await(t, dump)
		c.Start(id, c.binary)
	}
	t.Logf("all %d records are served again", strings.Count(want, "\n"))
}

// killDuringRepairs kills each node once its salvage has begun, and again once it runs with the result.
func (c *cluster) killDuringRepairs() {
	moments := []string{"salvaging the readable part", "peer connected"}
	var kills [replicas]int
	testcluster.Until(c.t, "two kills of each node", func() (done bool) {
		done = true
		for id := range replicas {
			if kills[id] == len(moments) {
				continue
			}
			if log := c.Node(id).Log(); strings.Contains(log, moments[kills[id]]) {
				c.Kill(id)
				c.Start(id, c.binary)
				kills[id]++
				c.t.Logf("kill %d of node %d; it had finished its repair: %v", kills[id], id, repairedLine.MatchString(log))
			}
			done = false
		}
		return done
	})
}

var lostKeys = regexp.MustCompile(`has lost \d+ of its rows, from key "([^"]+)" of keyspace "default", up to key "([^"]+)"`)

// loseEverywhere damages one key on all replicas.
func (c *cluster) loseEverywhere(key, value string) {
	t := c.t
	c.awaitHealth()
	c.Stop(0, 1, 2, 3)
	for id := range replicas {
		c.damageValue(id, value)
	}
	c.StartAll(c.binary)
	testcluster.Await(t, func() error {
		r := c.cli.Run("get", key, "--timeout", "2s")
		if r.Code == 0 || r.Stdout != "" {
			t.Fatalf("a lost key was answered: %s", r)
		}
		return r.Check(r.Code, "replicas are damaged")
	})
	for _, command := range []string{"status", "doctor"} {
		var r testcluster.Result
		testcluster.Await(t, func() error {
			r = c.cli.Run(command, "--timeout", "2s")
			return r.Check(4, "has lost")
		})
		t.Log(r)
		text := strings.Join(strings.Fields(r.Text()), " ")
		if ends := lostKeys.FindStringSubmatch(text); ends == nil || key < ends[1] || key > ends[2] || !strings.Contains(text, "tagma restore") {
			t.Errorf("%s does not name the lost key %q and the next step", command, key)
		}
		testcluster.Await(t, func() error {
			r = c.cli.Run(command, "--timeout", "2s", "-w", "json", "--dir", c.clientDir)
			return r.Check(4, "has lost")
		})
		if strings.Contains(r.Text(), "from key") {
			t.Errorf("%s names the lost keys to a client: %s", command, r)
		}
	}
	c.checkBundleHidesLostKeys()
}

func (c *cluster) checkBundleHidesLostKeys() {
	testcluster.Await(c.t, func() error {
		path := filepath.Join(c.t.TempDir(), "report.zip")
		c.cli.Output("debug", "zip", path, "--timeout", "2s")
		entries := testcluster.Unzip(c.t, path)
		for name, content := range entries {
			if strings.Contains(content, "from key") {
				c.t.Fatalf("%s of debug zip names the lost keys", name)
			}
		}
		if !strings.Contains(entries["doctor.json"], "has lost") {
			return fmt.Errorf("the bundle does not report the loss: %s", entries["doctor.json"])
		}
		return nil
	})
}

func TestOneBadBlockInASmallStore(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	repairOneBlock(t, 1000)
}

func TestOneBadBlockInAGigabyte(t *testing.T) {
	testenv.LongTier(t)
	repairOneBlock(t, 125_000)
}

// repairOneBlock requires that a repair fetches at most 1% of a store with records of 8 kB.
func repairOneBlock(t *testing.T, count int) {
	const id, size = 3, 8000
	c := loaded(t, generate(t, count, size))
	c.Stop(id)
	_, _, stored := c.files(id, "*")
	c.damageValue(id, valueOf(count/2, size))
	c.Start(id, c.binary)
	testcluster.Until(t, "the discovery of the damage", func() bool {
		c.cli.Run("get", keyOf(count/2))
		return strings.Contains(c.Node(id).Log(), "the store is damaged")
	})
	c.Node(id).Stderr.Find("store repaired")
	fetched, _ := c.fetched(id)
	t.Logf("fetched %d bytes for a store of %d bytes\n%s", fetched, stored, c.Node(id).Log())
	if fetched == 0 || fetched > stored/100 {
		t.Error("the repair must fetch something, and at most 1% of the store")
	}
	c.awaitHealth()
}
