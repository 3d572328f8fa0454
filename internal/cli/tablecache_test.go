//go:build unix

package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/tablecache"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// cachedTable is the table t, with the values that it must have.
type cachedTable struct {
	tableCluster
	table  *client.Table
	want   map[string]string
	rounds int
}

// plan returns writes to all keys, and sets want to the values after them.
func (c *cachedTable) plan() (ops []kv.Op) {
	c.rounds++
	c.want = map[string]string{}
	for i := range 16 {
		key, value := fmt.Append(nil, "k", i), fmt.Appendf(nil, "%1000d", c.rounds)
		if (i+c.rounds)%5 == 0 {
			ops = append(ops, kv.DeleteRange{Interval: kv.Key(key)})
		} else {
			ops, c.want[string(key)] = append(ops, kv.Put{Key: key, Value: value}), string(value)
		}
	}
	return ops
}

// write applies some operations singly, and the others as a transaction.
func (c *cachedTable) write(ops []kv.Op) {
	for _, op := range append([]kv.Op{kv.Txn{Then: ops[4:]}}, ops[:4]...) {
		_, err := c.table.Execute(c.t.Context(), op)
		c.must(err)
	}
}

// restart runs a cache with a new client until it has the wanted values. Once it watches, meanwhile runs beside it.
func (c *cachedTable) restart(cache *tablecache.Cache, meanwhile func()) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Minute)
	defer cancel()
	table, err := testcluster.Connect(c.t, client.Options{Dir: c.dir}).Table(ctx, "t")
	c.must(err)
	starting, started := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer started()
		ended <- cache.Follow(ctx, table, func() bool { started(); return !maps.Equal(cache.Values, c.want) })
	}()
	<-starting.Done()
	meanwhile()
	return <-ended
}

// repair requires that a cache loses its position, and equals the table after one more call.
func (c *cachedTable) repair(cache *tablecache.Cache, meanwhile func()) {
	c.t.Helper()
	if err := c.restart(cache, meanwhile); !errors.Is(err, client.ErrStaleCursor) {
		c.t.Fatalf("the cache ends with %v", err)
	}
	c.must(c.restart(cache, func() {}))
}

func (c *cachedTable) splitAndMove() {
	c.ok("", "config", "set", "shard-bytes", "16KiB")
	var shards []client.TableShard
	testcluster.Until(c.t, "a split", func() bool {
		shards, _ = c.table.Shards(c.t.Context())
		return len(shards) > 1
	})
	c.ok("", "config", "set", "shard-bytes", "1GiB")
	c.ok("", "config", "set", "rebalance", "off")
	name := shards[0].Keyspace
	target := 1 - min(c.groupOf(name), 1)
	c.await("keyspace", "move", name, fmt.Sprint(target))
	testcluster.Until(c.t, "the move", func() bool { return c.groupOf(name) == target })
}

// await returns the output of a command that is refused at some steps of a split or a move.
func (c *cachedTable) await(args ...string) string {
	var r testcluster.Result
	testcluster.Await(c.t, func() error {
		r = c.cli().Env(longTimeout...).Run(args...)
		return r.Err()
	})
	return r.Stdout
}

func (c *cachedTable) groupOf(keyspace string) int {
	var home struct{ Group int }
	c.must(json.Unmarshal([]byte(c.await("keyspace", "describe", keyspace, "-w", "json")), &home))
	return home.Group
}

func TestCacheEqualsItsTable(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	tagma := testcluster.Tagma(t)
	nodes := testcluster.NewCLI(t, tagma).Init(filepath.Join(t.TempDir(), "cluster"), 5, "--group-size", "4", "--set", "rebalance=on")
	nodes.StartAll(tagma)
	c := &cachedTable{tableCluster: tableCluster{&cluster{t: t, dir: nodes.Dir}, testcluster.Connect(t, client.Options{Dir: nodes.Dir})}}
	testcluster.AwaitLinks(t, c.client, 4)
	var err error
	c.table, err = c.client.CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	c.must(err)
	c.write(c.plan())
	backup, saved, nothing := filepath.Join(t.TempDir(), "backup"), c.want, func() {}
	c.ok("", "backup", backup)

	// One cache runs during each event, and the other is stopped.
	running, stopped := &tablecache.Cache{Keys: kv.Prefix([]byte("k"))}, &tablecache.Cache{Keys: kv.Prefix([]byte("k"))}
	c.must(c.restart(stopped, nothing))
	before, after := c.plan(), c.plan()
	c.must(c.restart(running, func() {
		c.write(before)
		c.splitAndMove()
		c.write(after)
	}))
	c.must(c.restart(stopped, nothing))

	c.write(c.plan())
	c.write(c.plan())
	c.must(c.restart(running, nothing))
	c.ok("", "table", "compact", "t", "--keep", "0")
	c.repair(stopped, nothing)

	c.want = saved
	c.repair(running, func() { c.ok("", "restore", backup, "--table", "t", "--yes") })
	c.repair(stopped, nothing)
	c.write(c.plan())
	c.must(errors.Join(c.restart(running, nothing), c.restart(stopped, nothing)))
}

// cursorIn returns the cursor in the JSON of a read or an event.
func (c tableCluster) cursorIn(text string) string {
	c.t.Helper()
	var answer struct{ Cursor string }
	if err := json.Unmarshal([]byte(text), &answer); err != nil || answer.Cursor == "" {
		c.t.Fatalf("%s has no cursor: %v", text, err)
	}
	return answer.Cursor
}

// firstData returns the data of a stream's first event.
func (c tableCluster) firstData(request string) string {
	body := c.call(request, "", nil).Body
	defer func() { c.must(body.Close()) }()
	for lines := bufio.NewScanner(body); lines.Scan(); {
		if line := lines.Text(); strings.Contains(line, "{") { // an early error is no event
			return line
		}
	}
	return "the end of the stream"
}

func TestCursorsInCommandsAndOverHTTP(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t, "--nodes", "1")
	run := func(command string) string { return c.ok("", strings.Fields(command)...) }
	start := func(command string) *testcluster.Process {
		return c.cli().Env(longTimeout...).Start(strings.Fields(command)...)
	}
	run("table create t --shards 2 --route-separator /")
	c.ok("key,value\nk1,a\nk2,b\nk3,c\n", "load", "-", "--table", "t")
	cursor := c.cursorIn(run("get k --prefix --table t -w json"))
	c.expectHTTP("GET /v1/range?table=t&limit=1&count=no&order=descend", "", nil, 200, `{"count":null,"next":"k2","cursor":"`+cursor+`"`)
	for _, command := range []string{"dump --table t --print-cursor", "dump --table t --print-cursor --consistent"} {
		if a := c.runWith(longTimeout, "", strings.Fields(command)...); !strings.HasSuffix(a.errors, "cursor: "+cursor+"\n") || strings.Count(a.out, "\n") != 3 {
			t.Errorf("%s: %+v, want the cursor %s", command, a, cursor)
		}
	}
	run("put k3 between --table t")
	inherited := append([]string{"TAGMA_CURSOR=" + cursor}, longTimeout...) // as by the command that a watch runs
	if a := c.runWith(inherited, "", strings.Fields("get k --prefix --table t --limit 1 --order DESCEND")...); a.out != "k3\nbetween\n" {
		t.Errorf("beside a watch's cursor, get gives %+v", a)
	}
	c.expectHTTP("GET /v1/range?table=t&from=k3&cursor="+cursor, "", nil, 200, `"value":"c"`)
	c.expectHTTP("GET /v1/range?cursor="+cursor, "", nil, 400, "needs table")
	c.expectHTTP("GET /v1/range?order=down", "", nil, 400, "ascend or descend")
	if out := run("get k --prefix --table t --limit 1 -w json --no-count"); strings.Contains(out, `"count"`) || !strings.Contains(out, `"more":true`) {
		t.Errorf("get --no-count prints %s", out)
	}
	if data := c.firstData("GET /v1/watch?table=t&cursor=" + cursor); !strings.Contains(data, "between") {
		t.Errorf("a watch from a read's cursor gets %s", data)
	}

	quiet := start("watch k --prefix --table t --progress-notify --cursor " + cursor)
	quiet.Stdout.Find("between")
	for range 3 {
		run("put other x --table t")
	}
	newest := c.cursorIn(run("get k --prefix --table t -w json"))
	quiet.Stdout.Find("progress notify: " + newest)
	run("table compact t --keep 0")
	run("put k1 later --table t")
	start("watch k --prefix --table t --cursor " + newest).Stdout.Find("later")
	c.expect("", "watch k --prefix --table t --cursor "+cursor, exitFailed, "get -w json, and pass its new cursor")
	c.expectHTTP("GET /v1/range?table=t&cursor="+cursor, "", nil, 410, "that answer's cursor")
	if data := c.firstData("GET /v1/watch?table=t&prefix=none&cursor=" + cursor); !strings.Contains(data, `"next":"discard the keys, read them again with GET`) {
		t.Errorf("a watch from a compacted cursor gets %s", data)
	}

	plain := start("watch k --keyspace plain --progress-notify -w json")
	plain.Stdout.Find(`"revision":1},"Events":[]`)
	run("put other x --keyspace plain")
	plain.Stdout.Find(`"revision":2},"Events":[]`)
}
