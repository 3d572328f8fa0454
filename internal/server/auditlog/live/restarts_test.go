package live

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// processes are four nodes with audit logs.
type processes struct {
	logs
	nodes  *testcluster.Processes
	cli    testcluster.CLI
	client *client.Client
	puts   atomic.Int64
}

func (p *processes) start(ids ...int) {
	for _, id := range ids {
		p.nodes.Start(id, testcluster.Tagma(p.t), "--audit-log", p.path(id))
	}
}

// put writes the next key once, however long that takes.
func (p *processes) put() {
	if _, _, err := p.client.Put(p.t.Context(), put(fmt.Sprint("key-", p.puts.Add(1)))); err != nil {
		p.t.Error(err)
	}
}

// awaitProgress writes until each node has logged one of the new keys.
func (p *processes) awaitProgress(ids ...int) {
	for _, id := range ids {
		mark := fmt.Sprintf("mark-%d-", p.puts.Load())
		p.put()
		testcluster.Until(p.t, fmt.Sprint("a new line at node ", id), func() bool {
			_, _, err := p.client.Put(p.t.Context(), put(mark))
			return err == nil && strings.Contains(p.text(id), mark)
		})
	}
}

func (p *processes) underLoad(do func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer cancel()
	for range 8 {
		callers.Go(func() {
			for ctx.Err() == nil {
				p.put()
			}
		})
	}
	do()
}

// truncateWALs runs a command that ends in a defragmentation, and waits until that has truncated the nodes' WALs.
// Until then, a node that restarts still has all its slots, and a peer can replay them.
func (p *processes) truncateWALs(command func(), ids ...int) {
	truncations := func(id int) int { return strings.Count(p.nodes.Node(id).Log(), "WAL truncated") }
	before := map[int]int{}
	for _, id := range ids {
		before[id] = truncations(id)
	}
	command()
	for _, id := range ids {
		testcluster.Until(p.t, fmt.Sprint("a truncation of the WAL at node ", id), func() bool { return truncations(id) > before[id] })
	}
}

func TestLogsAgreeAcrossRestarts(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "cluster")
	p := &processes{logs: logs{t, t.TempDir()}, cli: testcluster.NewCLI(t, testcluster.Tagma(t), "TAGMA_DIR="+dir).In(t.TempDir())}
	p.nodes = p.cli.Init(dir, 4)
	p.start(0, 1, 2, 3)
	p.client = testcluster.Connect(t, client.Options{Dir: dir, Timeout: testenv.Patience()})
	p.cli.Output("put", hostileKey, secret, "--timeout=2m")
	p.underLoad(func() {
		p.awaitProgress(0, 1, 2, 3)
		check(t, os.Rename(p.path(1), p.path(1)+".1"))
		check(t, p.nodes.Node(1).Cmd.Process.Signal(syscall.SIGHUP))
		p.await(`"after":"rotation"`, 1)
		p.nodes.Kill(0, 1, 2, 3)
		check(t, os.Rename(p.path(2), p.path(2)+".1"))
		p.start(0, 1, 2, 3)
		p.awaitProgress(0, 1, 2, 3)
	})

	p.nodes.Stop(3, 2)
	p.nodes.Start(2, testcluster.Tagma(t)) // without a log
	p.put()
	p.cli.Output("backup", "copy", "--timeout=2m")
	p.truncateWALs(func() { p.cli.Output("restore", "copy", "--keyspace=default", "--as=restored", "--timeout=2m") }, 0, 1, 2)
	p.cli.Output("backup", "second", "--timeout=2m")
	p.nodes.Stop(0, 1, 2) // they forget the slots that node 3 lacks
	p.start(0, 1, 2, 3)
	p.awaitProgress(0, 1, 2, 3)
	p.await(`"kind":"gap".*"reason":"not-recorded"`, 2)
	p.await(`"kind":"gap".*"reason":"state-transfer"`, 3)

	p.nodes.Stop(3)
	check(t, os.RemoveAll(filepath.Join(p.nodes.NodeDir(3), "log"))) // so it rejoins under a new key
	p.start(3)
	p.awaitProgress(3, 0, 1, 2)
	p.cli.Output("backup", "third", "--timeout=2m")
	for _, pattern := range []string{escapedKey, `"key-rotation"`, `"epoch-end"`, `"state-read","checkpoint":\d+,"outcome":"ok"`, `"restored","kind":"keyspace-restore"`} {
		p.await(pattern, 0, 1, 2, 3)
	}
	p.nodes.Stop(0, 1, 2, 3)
	p.compare()
	distinct := map[string]bool{}
	for _, line := range regexp.MustCompile(`"key":"key-\d+".*`).FindAllString(p.text(0, 1, 2, 3), -1) {
		distinct[line] = true
	}
	if len(distinct) != int(p.puts.Load()) {
		t.Errorf("%d puts have %d lines", p.puts.Load(), len(distinct))
	}
	t.Log(p.puts.Load(), "puts;", regexp.MustCompile(`"first".*`).FindAllString(p.text(0, 1, 2, 3), -1))
}
