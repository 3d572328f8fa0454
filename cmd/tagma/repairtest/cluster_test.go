//go:build unix

package repairtest

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/lab/inject"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

const replicas = 4

// cluster is one group of real processes.
type cluster struct {
	*testcluster.Processes
	t      *testing.T
	binary string
	cli    testcluster.CLI // as the operator, where a command can

	clientDir string
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func keyOf(i int) string { return fmt.Sprintf("key-%07d", i) }

// valueOf returns text that Pebble does not compress, so that it can be found in the files.
func valueOf(i, size int) string {
	raw := make([]byte, size*3/4)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8), byte(i >> 16)}).Read(raw) // it never fails
	return base64.RawURLEncoding.EncodeToString(raw)
}

// generate writes a file of records, and returns its path.
func generate(t *testing.T, count, size int) string {
	file, err := os.Create(filepath.Join(t.TempDir(), "records.jsonl"))
	check(t, err)
	w := bufio.NewWriter(file)
	for i := range count {
		_, err := fmt.Fprintf(w, "{\"key\":%q,\"value\":\"%s\"}\n", keyOf(i), valueOf(i, size))
		check(t, err)
	}
	check(t, errors.Join(w.Flush(), file.Close()))
	return file.Name()
}

// loaded returns a running cluster that has a file's records in its stores, and no longer in its WALs.
func loaded(t *testing.T, records string) *cluster { return loadedOn(t, replicas, records) }

func loadedOn(t *testing.T, nodes int, records string) *cluster {
	dir := filepath.Join(t.TempDir(), "shop")
	c := &cluster{t: t, binary: testcluster.Tagma(t), clientDir: filepath.Join(dir, "client")}
	c.cli = testcluster.NewCLI(t, c.binary, "TAGMA_DIR="+dir)
	c.Processes = c.cli.Init(dir, nodes, "--renewal=false")
	c.StartAll(c.binary)
	c.awaitHealth()
	if out, err := c.cli.Command("load", records, "--timeout", "2m").CombinedOutput(); err != nil { // a gigabyte can outlast the limit of Run
		t.Fatalf("load: %v\n%s", err, out)
	}
	c.flush(nodes)
	return c
}

// flush waits until the nodes have all writes in their stores, and no longer in their WALs.
func (c *cluster) flush(nodes int) {
	t, logged := c.t, make([]int, nodes)
	for id := range nodes {
		logged[id] = len(c.Node(id).Log())
	}
	for id := range nodes {
		testcluster.Until(t, "a truncated WAL", func() bool { // a replica that lags may miss a defragmentation
			truncated := strings.Contains(c.Node(id).Log()[logged[id]:], "WAL truncated")
			if !truncated {
				c.awaitHealth()
				c.cli.Output("defrag", "--timeout", "2m")
			}
			return truncated
		})
	}
}

func (c *cluster) awaitHealth() {
	c.t.Helper()
	testcluster.Await(c.t, func() error { return c.cli.Run("status").Err() })
}

// zeroBlocks zeroes blocks of 4 KiB in the files of a node's store. Each node has its own stripes of
// those files, and so loses other items.
func (c *cluster) zeroBlocks(id int, pattern string, blocks int64) {
	paths, sizes, total := c.files(id, pattern)
	for block := range blocks {
		file, at := 0, total*(2*(block*replicas+int64(id))+1)/(2*blocks*replicas)
		for ; at >= sizes[file]; file++ {
			at -= sizes[file]
		}
		check(c.t, inject.Bit{Path: paths[file], Offset: at}.ZeroSector(4096))
	}
}

func (c *cluster) files(id int, pattern string) (paths []string, sizes []int64, total int64) {
	paths, err := filepath.Glob(filepath.Join(c.NodeDir(id), "rows", pattern))
	check(c.t, err)
	for _, path := range paths {
		info, err := os.Stat(path)
		check(c.t, err)
		sizes, total = append(sizes, info.Size()), total+info.Size()
	}
	return paths, sizes, total
}

// damageValue damages the block that holds a generated value on a stopped node.
func (c *cluster) damageValue(id int, value string) {
	for at := 0; at+16 <= len(value); at += 16 { // by chance, a part may be compressed
		flipped, err := inject.FlipContent(c.NodeDir(id), ".sst", []byte(value[at:at+16]))
		if check(c.t, err); flipped > 0 {
			return
		}
	}
	c.t.Fatalf("node %d has not stored the value", id)
}

var repairedLine = regexp.MustCompile(`store repaired.* fetched_bytes=(\d+)`)

// fetched returns the bytes that a node's process has fetched for a repair, once that is over.
func (c *cluster) fetched(id int) (bytes int64, repaired bool) {
	match := repairedLine.FindStringSubmatch(c.Node(id).Log())
	if match == nil {
		return 0, false
	}
	bytes, err := strconv.ParseInt(match[1], 10, 64)
	check(c.t, err)
	return bytes, true
}
