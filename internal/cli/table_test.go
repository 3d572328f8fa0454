//go:build unix

package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// tableCluster is a demo with a Go client.
type tableCluster struct {
	*cluster
	client *client.Client
}

func startTableCluster(t *testing.T, flags ...string) tableCluster {
	c := tableCluster{cluster: startDemo(t, flags...)}
	var err error
	c.client, err = client.Open(client.Options{Dir: c.dir, Timeout: time.Minute})
	c.must(err)
	t.Cleanup(c.client.Close)
	return c
}

func (c tableCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// expect compares a command's words of output, or if it must fail, a part of its error.
func (c tableCluster) expect(stdin, command string, code int, want string) {
	c.t.Helper()
	a := c.runWith(longTimeout, stdin, strings.Fields(command)...)
	if a.code != code || code == exitDone && strings.Join(strings.Fields(a.out), " ") != want || code != exitDone && !strings.Contains(a.errors, want) {
		c.t.Errorf("tagma %s: %+v, want exit code %d and %q", command, a, code, want)
	}
}

func TestTables(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.checkCommands()
	c.expect("", "get a/1 --table t --verified --max-age 1ms", exitDone, "a/1 5")
	c.expect("", "get a z --table t --verified", exitFailed, "spans several routes")
	c.checkTransactions()
	c.checkCompactionAdvice()
	c.checkHTTP()
	c.checkWatchAndDeletion()
	c.checkDeletionAtTheQuota()
	c.checkAccess()
}

// checkTransactions spans the routes of a new table, the table t and two keyspaces.
func (c tableCluster) checkTransactions() {
	c.ok("", "table", "create", "x", "--shards", "4")
	c.expect("\nput ann 100\nput bob 20\nput eve 0\nput joe 0\n", "txn --table x", exitDone, "SUCCESS OK OK OK OK")
	const transfer = `value("ann") = "100"
value("a/1") = "5" --table t
create("paid") = "0" --keyspace audit

put ann 70
put paid 30 --keyspace audit
put bob 50 --prev-kv

get paid --keyspace audit
get bob
get ann --keyspace default
get ann
`
	c.expect(transfer, "txn --table x", exitDone, "SUCCESS OK OK OK bob 20")
	c.expect(transfer, "txn --table x", exitDone, "FAILURE paid 30 bob 50 ann 70")
	if out := c.ok(transfer, "txn", "--table", "x", "-w", "json"); strings.Count(out, "response_range") != 4 || strings.Contains(out, `"revision"`) {
		c.t.Errorf("txn -w json printed %s", out)
	}
	c.expect("\nget paid --keyspace audit\n", "txn --table missing", exitDone, "SUCCESS paid 30")
	c.expect("\nput ann 0\nget a --table missing\n", "txn --table x", exitFailed, "does not exist")
	c.expect("\nput ann 0\ndel p --prefix --keyspace audit\n", "txn --table x", exitFailed, "single keys")
	lease, err := c.client.Keyspace("audit").Grant(c.t.Context(), 600)
	c.must(err)
	c.ok("", "put", "leased", "1", "--keyspace", "audit", "--lease", strconv.FormatInt(lease.ID, 16))
	c.expect("\nput ann 70\nget leased --keyspace audit\n", "txn --table x", exitDone, "SUCCESS OK leased 1")
	c.expectHTTP("POST /v1/txn?table=x", `{"then":[{"key":"eve","delete":true},{"key":"joe","delete":true},{"key":"a/1","table":"t"}]}`, nil, 200, `{"deleted":1},{"deleted":1},{"create"`)
	c.expectHTTP("POST /v1/txn", `{"then":[{"key":"paid","keyspace":"audit"}]}`, nil, 403, "--txn-keyspaces")
	c.expect("", "gateway --listen 127.0.0.1:0 --txn-keyspaces a,b", exitUsage, "without --serve")
	c.expect("", "gateway --serve a=127.0.0.1:0 --txn-keyspaces a,b", exitUsage, `"b" is listed for transactions, but is not served`)
	c.expect("", "dump --table x --consistent", exitDone, `{"key":"ann","value":"70"} {"key":"bob","value":"50"}`)
	c.expect("", "dump --table x --consistent --prefix b", exitDone, `{"key":"bob","value":"50"}`)
	c.expect("", "dump --table t --consistent --prefix b/", exitDone, `{"key":"b/1","value":"3"}`)
	c.ok("", "table", "delete", "x", "--yes")
}

// checkCompactionAdvice has doctor judge the growing table t and a fixed one.
func (c tableCluster) checkCompactionAdvice() {
	c.ok("", "table", "create", "f", "--fixed", "--shards", "1")
	c.ok("", "put", "a/1", "5", "--table", "f")
	c.ok("", "put", "a/1", "5", "--table", "t")
	for _, x := range []struct{ history, want string }{{"0", "f t"}, {"1h", "f"}} {
		c.ok("", "config", "set", "table-history", x.history)
		out := c.runWith(longTimeout, "", "doctor", "--max-revisions=0", "-w", "json").out
		var tables []string
		for _, match := range regexp.MustCompile(`compaction \d+ --keyspace=default/tables/(\w)/\w`).FindAllStringSubmatch(out, -1) {
			tables = append(tables, match[1])
		}
		if slices.Sort(tables); strings.Join(slices.Compact(tables), " ") != x.want {
			c.t.Errorf("with table-history %s, doctor advises to compact %q:\n%s", x.history, tables, out)
		}
	}
	c.ok("", "table", "delete", "f", "--yes")
}

func (c tableCluster) checkDeletionAtTheQuota() {
	c.ok("", "table", "create", "q", "--shards", "3", "--route-separator", "/")
	c.ok("", "put", "a/1", strings.Repeat("v", 100<<10), "--table", "q")
	c.ok("", "config", "set", "keyspace-quota", "100KiB")
	c.expect("", "put a/2 v --table q", exitFailed, "quota")
	c.expect("", "table delete q --yes", exitDone, "deleted table q")
	c.expect("", "get a/1 --table q", exitFailed, "it was deleted")
	testcluster.Await(c.t, func() error {
		if a := c.runWith(longTimeout, "", "keyspace", "ls"); a.code != exitDone || strings.Contains(a.out, "tables/q/") {
			return fmt.Errorf("keyspace ls: %+v", a)
		}
		return nil
	})
	for _, command := range []string{"keyspace delete defualt --yes", "keyspace reset-access defualt", "keyspace delete defualt --yes -w json"} {
		if out := c.ok("", strings.Fields(command)...); !strings.Contains(out, "stored nothing") || strings.HasSuffix(out, "complete\n") {
			c.t.Errorf("%s printed %q", command, out)
		}
	}
}

func (c tableCluster) checkCommands() {
	c.expect("", "table create t --shards 4 --route-separator /", exitDone, "created table t with 4 shards")
	c.expect("key,value\na/1,5\na/2,4\nb/1,3\nc/1,2\nd,1\n", "load - --table t", exitDone, "loaded 5 pairs")
	c.expect("value(\"a/1\") = \"5\"\n\nput a/2 6\n\n\n", "txn --table t", exitDone, "SUCCESS OK")
	c.expect("\nput a/2 7\ndel b/ --prefix\n\n\n", "txn --table t", exitFailed, `routes "a/" and "b/"; name each key, or stay within one route; a route is`)
	for _, x := range []struct {
		command string
		code    int
		want    string
	}{
		{"table create t", exitFailed, "already exists"},
		{"table create a/b", exitUsage, "not a valid table name"},
		{"table create u --route-depth 2", exitUsage, "separator"},
		{"table delete t", exitUsage, "--yes"},
		{"del a --table=", exitUsage, "name is empty"},
		{"get a --table u", exitFailed, "does not exist"},
		{"get a z", exitDone, ""},
		{"put e 0 --table t", exitDone, "OK"},
		{"get a z --table t", exitDone, "a/1 5 a/2 6 b/1 3 c/1 2 d 1 e 0"},
		{"get a z --table t --limit 3 --keys-only", exitDone, "a/1 a/2 b/1"},
		{"get a z --table t --limit 2 --order DESCEND", exitDone, "e 0 d 1"},
		{"get a z --table t --limit 3 --sort-by VALUE --keys-only", exitDone, "e d c/1"},
		{"get a z --table t --rev 1", exitFailed, "its own revisions"},
		{"get a/ --prefix --table t --rev 1", exitDone, ""},
		{"watch a z --table t --cursor x.1", exitFailed, "cursor is not from"},
		{"del c z --table t --prev-kv", exitDone, "3 c/1 2 d 1 e 0"},
		{"table compact t --keep 0", exitDone, "compacted table t"},
		{"get a/ --prefix --table t --rev 1", exitFailed, "compacted"},
		{"table ls", exitDone, "t"},
		{"table upgrade t", exitDone, "table t grows by itself"},
		{"table upgrade u", exitFailed, "does not exist"},
		{"table create u --shards 0", exitUsage, "not 0"},
		{"table create u", exitDone, "created table u with 1 shards"},
		{"table delete u --yes", exitDone, "deleted table u"},
	} {
		c.expect("", x.command, x.code, x.want)
	}
	for command, want := range map[string]string{
		"table ls --long":             `\nt +[\d.]+ \w+ +3 +4 +1 +yes +\d+/s +\d+/s +default\n$`,
		"table ls -w json":            `"tables":\["t"\],.*"bytes":[1-9]\d*,"keys":null,"groups":\[0\],"complete":true,"keyspace":"default","load":[\d.]+,"calls":[\d.]+\}\]`,
		"table ls -w json --long":     `"tables":\["t"\],"details":\[\{"format":1,"name":"t","shards":4,.*"grows":true,"current_shards":4,"bytes":[1-9]\d*,"keys":3,"groups":\[0\],"complete":true,"keyspace":.*\}\]`,
		"table describe t":            `\ngrows +yes\nhistory +1h, .*\nsize .*\nkeys +3\ngroups +1\nload +\d+/s\ncalls +\d+/s\n\n.*\n(\d +default/tables/t/.*\n){4}$`,
		"table describe t --key a/77": `CALLS\n\d .* [23] +\d+/s +\d+/s\n$`,
		"keyspace ls":                 `\nTABLE .*\nt +default +0 +[\d.]+ \w+ +\d+/s +\d+/s +default/tables/t/\n`,
		"keyspace ls --all":           `(\ndefault/tables/t/.*){5}`,
	} {
		if out := c.ok("", strings.Fields(command)...); !regexp.MustCompile(want).MatchString(out) {
			c.t.Errorf("%s printed\n%s", command, out)
		}
	}
}

// call sends a request to the demo's gateway.
func (c tableCluster) call(request, body string, header http.Header) *http.Response {
	var demo struct{ Gateway string }
	raw, err := os.ReadFile(filepath.Join(c.dir, "demo.json"))
	c.must(cmp.Or(err, json.Unmarshal(raw, &demo)))
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+demo.Gateway+path, strings.NewReader(body))
	c.must(err)
	r.Header = header
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(r)
	c.must(err)
	return response
}

func (c tableCluster) expectHTTP(request, body string, header http.Header, code int, want string) []byte {
	c.t.Helper()
	response := c.call(request, body, header)
	text, err := io.ReadAll(response.Body)
	if c.must(cmp.Or(err, response.Body.Close())); response.StatusCode != code || !strings.Contains(string(text), want) {
		c.t.Errorf("%s: %d %s, want %d and %s", request, response.StatusCode, text, code, want)
	}
	return text
}

func (c tableCluster) checkHTTP() {
	firstField := func(prefix string, header http.Header) string {
		body := c.call("GET /v1/watch?table=t", "", header).Body
		defer func() { c.must(body.Close()) }()
		for lines := bufio.NewScanner(body); lines.Scan(); {
			if value, ok := strings.CutPrefix(lines.Text(), prefix); ok {
				return value
			}
		}
		return "the end of the stream"
	}
	cursor := firstField("id: ", nil)
	c.expectHTTP("PUT /v1/keys/h?table=t", "new", nil, 200, "revision")
	if got := firstField("data: ", http.Header{"Last-Event-ID": {cursor}}); !strings.Contains(got, `"value":"new"`) {
		c.t.Errorf("a watch resumed from %s got %s", cursor, got)
	}
	c.expectHTTP("PUT /v1/keys/h?table=t", "other", http.Header{"If-None-Match": {"*"}}, 412, "precondition")
	c.expectHTTP("GET /v1/keys/h?table=t", "", nil, 200, "new")
	c.expectHTTP("GET /v1/keys/h?table=u", "", nil, 404, "does not exist")
	c.expectHTTP("GET /v1/range?table=t&limit=2", "", nil, 200, `"count":4,"next":"b/1"`)
	c.expectHTTP("POST /v1/txn?table=t", `{"then":[{"key":"a/1"},{"key":"b/1"}]}`, nil, 200, `"value":"3","version":1}],"revision":0`)
	c.expectHTTP("DELETE /v1/range?table=t", "", nil, 400, "say which keys")
	c.expectHTTP("DELETE /v1/range?table=t&from=b", "", nil, 200, `"deleted":2`)
}

func (c tableCluster) checkWatchAndDeletion() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	table, err := c.client.Table(ctx, "t")
	c.must(err)
	keys, want := kv.Prefix([]byte("w")), strings.Fields("w1 w2 w3 w4 w5 w6 w7 w8")
	watch := table.Watch(ctx, keys, client.TableWatchOptions{})
	for _, key := range append([]string{"other"}, want...) {
		_, _, err := table.Put(ctx, kv.Put{Key: []byte(key)})
		c.must(err)
	}
	var got []string
	for range want { // resume after every event
		for r, err := range watch {
			c.must(err)
			got, watch = append(got, string(r.Events[0].KV.Key)), table.Watch(ctx, keys, client.TableWatchOptions{Cursor: r.Cursor})
			break
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.t.Errorf("watched %v, want %v", got, want)
	}
	c.expect("", "table delete t --yes", exitDone, "deleted table t")
	c.expect("", "table ls", exitDone, "")
	c.expect("", "table create t --shards 1", exitDone, "created table t with 1 shards")
	c.expect("", "dump --table t", exitDone, "")
	if _, _, err := table.Put(ctx, kv.Put{Key: []byte("late")}); !errors.Is(err, client.ErrNoTable) {
		c.t.Errorf("a put into the deleted table: %v", err)
	}
	for r, err := range watch {
		if !errors.Is(err, client.ErrNoTable) {
			c.t.Errorf("a watch of the deleted table: %v, %v", r, err)
		}
	}
}

func (c tableCluster) checkAccess() {
	c.ok("secret\n", "table", "create", "p", "--shards", "2", "--auth")
	for _, command := range []string{"user add ann", "role add clerk", "role grant-permission clerk readwrite a z", "user grant-role ann clerk", "user login ann"} {
		c.ok("password\n", strings.Fields(command+" --table p --user root")...)
	}
	c.expect("", "put a 1 --table p --user ann", exitDone, "OK")
	c.expect("", "get a z --table p --user ann", exitDone, "a 1")
	for _, command := range []string{"put z 1 --table p", "table delete p --yes", "del descriptor --keyspace default/tables/p/"} {
		c.expect("", command+" --user ann", exitFailed, kv.CodeDenied.Error())
	}
	table, err := c.client.LoginTable(c.t.Context(), "p", "ann", "password")
	c.must(err)
	for _, shard := range table.Keyspaces() {
		c.expect("", "get a --keyspace "+shard, exitFailed, kv.CodeNoUser.Error())
	}
	c.expectHTTP("GET /v1/keys/a?table=p", "", nil, 400, kv.CodeNoUser.Error())
	c.expect("", "table delete p --yes --user root", exitDone, "deleted table p")
	c.expect("", "get a --table p", exitFailed, "does not exist")

	tables, err := c.client.Tables(c.t.Context())
	c.must(err)
	for _, name := range tables {
		c.must(c.client.DeleteTable(c.t.Context(), name))
	}
	for _, command := range []string{"user add root", "user grant-role root root", "auth enable", "table create t", "auth disable --table t --user root"} {
		c.ok("secret\n", strings.Fields(command)...)
	}
	c.expectHTTP("PUT /v1/keys/a?table=t", "", nil, 400, "Authorization")
	var login struct{ Token string }
	c.must(json.Unmarshal(c.expectHTTP("POST /v3/auth/authenticate", `{"name":"root","password":"secret"}`, nil, 200, "token"), &login))
	c.expectHTTP("PUT /v1/keys/a?table=t", "", http.Header{"Authorization": {login.Token}}, 200, "revision")
}

// TestTableSurvivesMovesAndALiar moves shards in the middle of a load and of a dump.
// TABLE_RECORDS sets its size.
func TestTableSurvivesMovesAndALiar(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t, "--nodes", "8", "--group-size", "4", "--byzantine", "2=lie", "--set", "remove-liars=off")
	count, err := strconv.Atoi(cmp.Or(os.Getenv("TABLE_RECORDS"), "6000"))
	c.must(err)
	var records []byte
	for i := range count {
		records = fmt.Appendf(records, `{"key":"record/%08d","value":"%064x"}`+"\n", i, uint64(i)*0x9e3779b97f4a7c15)
	}
	c.ok("", "table", "create", "big", "--shards", "16")
	for shard, command := range []string{"load -", "dump"} {
		began := time.Now()
		cmd := exec.CommandContext(t.Context(), testcluster.Tagma(t), append(strings.Fields(command), "--table", "big", "--dir", c.dir, "--timeout", "2m")...)
		var dump strings.Builder
		var from io.Reader = strings.NewReader(string(records))
		in, err := cmd.StdinPipe()
		c.must(err)
		to := io.Writer(in)
		if cmd.Stderr = t.Output(); command == "dump" {
			from, err = cmd.StdoutPipe()
			to = &dump
		}
		c.must(cmp.Or(err, cmd.Start()))
		// The second quarter flows during the move, and the second half only after it.
		if command != "dump" { // a dump has read everything by the time that it writes
			_, err = io.CopyN(to, from, int64(len(records)/4))
			c.must(err)
		}
		moved := c.moveShard("big", shard)
		_, err = io.CopyN(to, from, int64(len(records)/4))
		c.must(err)
		testcluster.Await(t, moved)
		_, err = io.Copy(to, from)
		c.must(cmp.Or(err, in.Close(), cmd.Wait()))
		if command == "dump" && dump.String() != string(records) {
			t.Errorf("the dump of %d bytes differs from the %d that were loaded", dump.Len(), len(records))
		}
		t.Logf("%s: %d records in %v", command, count, time.Since(began).Round(time.Millisecond))
	}
	table, err := c.client.Table(t.Context(), "big")
	c.must(err)
	testcluster.Await(t, func() error { // a lie is noticed only if it arrives among the first replies
		_, _, err := table.Delete(t.Context(), kv.DeleteRange{Interval: kv.Prefix([]byte("absent"))})
		if c.must(err); !slices.Equal(c.client.Suspects(), []int{2}) {
			return fmt.Errorf("the suspects are %v", c.client.Suspects())
		}
		return nil
	})
}

// moveShard starts to move a table's nth shard at node 2 to another group.
func (c tableCluster) moveShard(table string, nth int) (moved func() error) {
	describe := func() []shardEntry {
		var report tableReport // sizes may be missing during a move
		c.must(json.Unmarshal([]byte(c.runWith(longTimeout, "", "table", "describe", table, "-w", "json").out), &report))
		return report.Placement
	}
	all := describe()
	s := slices.DeleteFunc(slices.Clone(all), func(s shardEntry) bool { return !slices.Contains(s.Nodes, 2) })[nth]
	target := all[slices.IndexFunc(all, func(other shardEntry) bool { return other.Group != s.Group })].Group
	testcluster.Await(c.t, func() error { // until both groups have finished their previous change
		if a := c.runWith(longTimeout, "", "keyspace", "move", s.Name, fmt.Sprint(target)); a.code != exitDone {
			return errors.New(a.errors)
		}
		return nil
	})
	return func() error {
		if now := describe()[s.Shard].Group; now != target {
			return fmt.Errorf("shard %d is in group %d, not %d", s.Shard, now, target)
		}
		return nil
	}
}

func TestCommandsNameTheKeyspaceOfAMissingTable(t *testing.T) {
	testenv.FullTier(t)
	c := startTableCluster(t)
	c.ok("", "table", "create", "orders", "--keyspace", "dynamodb")
	for _, command := range []string{"get a --table", "get a --verified --table", "revert --at 1s --table",
		"compaction --current --table", "defrag --table", "table compact"} {
		c.expect("", command+" orders", exitFailed, "there is table orders of keyspace dynamodb, so add --keyspace=dynamodb")
	}
	c.expect("", "get a --table other", exitFailed, "tagma table create")
}
