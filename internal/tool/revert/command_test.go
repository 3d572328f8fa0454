package revert

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// command is the real program, for one world.
type command struct {
	*world
	cli testcluster.CLI
}

func (w *world) command(binary string) command {
	w.path = filepath.Join(w.cluster.Dir, "client", w.scope.FileName())
	return command{w, testcluster.NewCLI(w.TB, binary, "TAGMA_DIR="+w.cluster.Dir, "TAGMA_TIMEOUT=1m")}
}

// line returns the arguments of a command on the world's keys.
func (c command) line(words string) []string {
	args := append(strings.Fields(words), "--keyspace", c.scope.Keyspace)
	if c.scope.Table != "" {
		args = append(args, "--table", c.scope.Table)
	}
	return args
}

func (c command) expectExit(code int, says, words string) string {
	c.Helper()
	return c.cli.Expect(code, says, c.line(words)...)
}

func (c command) planned() bool {
	_, err := os.Stat(c.path)
	return err == nil
}

// save leaves a plan as a command does that is killed before its first write.
func (c command) save(at time.Time) {
	p, err := c.target().Plan(c.Context(), c.path, Span{At: at, Given: "1h "}, func(int64) {})
	c.must(err)
	p.Close()
}

// killWhen runs a revert until a condition holds. Its output is a full pipe, so it cannot finish however fast it is.
func (c command) killWhen(args []string, holds func() bool) {
	unread, full, err := os.Pipe()
	c.must(err)
	defer func() { _, _ = full.Close(), unread.Close() }()
	go func() { _, _ = full.Write(make([]byte, 4<<20)) }() // until the pipe is closed
	cmd := c.cli.Command(args...)
	cmd.Stdout = full
	c.must(cmd.Start())
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	testcluster.Until(c, "the revert has come far enough", holds)
}

// restored counts the keys that have a good value.
func (c command) restored() int {
	return len(slices.DeleteFunc(c.rows(allKeys), func(pair kv.KV) bool { return !bytes.Contains(pair.Value, []byte("good")) }))
}

func TestKilledRevertIsFinishedBesideWriters(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	binary := testcluster.Tagma(t)
	inEachKind(t, startCluster(t, 4, nil), func(w *world) { testKills(w.command(binary)) })
}

func testKills(c command) {
	const count = 1500
	good, bad, theirs := numbered(count, "good"), numbered(count+count/5, "bad"), map[string][]string{}
	for i, key := range slices.Sorted(maps.Keys(bad)) {
		if i%3 == 0 && i < count {
			bad[key] = ""
		}
		if i%7 == 0 {
			theirs[key] = [][]string{{"theirs"}, {"theirs", ""}}[i%2]
		}
	}
	c.write(good)
	lock := c.newContendedLock()
	at := c.mark()
	c.write(bad)
	lock.passOn()

	var writers sync.WaitGroup
	defer writers.Wait()
	args := c.line("revert --yes --leased -w json --at " + at.Format(time.RFC3339))
	if c.besideWriters().Partial {
		args = append(args, "--partial")
	}
	c.killWhen(args, func() bool {
		_, err := os.Stat(c.path + files.PartialSuffix)
		return err == nil || c.planned()
	})
	c.killWhen(args, c.planned)
	c.write(values{"k0000": "theirs"})
	c.startWriters(&writers, theirs)
	for _, keys := range []int{count / 10, count / 2} {
		c.killWhen(args, func() bool { return c.restored() >= keys })
	}
	c.Logf("after the last kill, %d of %d keys have their old values", c.restored(), count)
	result := c.cli.Run(args...)
	c.must(result.Check(4, `"resumed":true`))
	writers.Wait()
	if c.planned() {
		c.Error("the finished revert has left its plan")
	}
	lock.check()
	c.checkKeys(good, theirs, result.Stdout)
}

func (c command) startWriters(writers *sync.WaitGroup, writes map[string][]string) {
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(writes)), len(writes)/8) {
		writers.Go(func() {
			for _, key := range keys {
				for _, value := range writes[key] {
					if err := c.tryWrite(key, value); err != nil {
						c.Error(err)
					}
				}
			}
		})
	}
}

// checkKeys requires that the writers' keys have their last writes, that only those were left, and that all others are as they were.
func (c command) checkKeys(good values, theirs map[string][]string, output string) {
	left := 0
	for text := range strings.Lines(output) {
		var listed struct {
			Action, Key, Reason string
			Item                json.RawMessage
		}
		c.must(json.Unmarshal([]byte(text), &listed))
		if listed.Action == "" || listed.Reason == string(Lock) {
			continue
		}
		if left++; theirs[nameOf([]byte(listed.Key), listed.Item)] == nil || listed.Reason != string(Changed) {
			c.Errorf("the revert has listed %s", text)
		}
	}
	want, got := maps.Clone(good), c.read()
	for key, writes := range theirs {
		if want[key] = writes[len(writes)-1]; want[key] == "" {
			delete(want, key)
		}
	}
	maps.DeleteFunc(got, func(key, _ string) bool { return strings.HasPrefix(key, lockName) })
	for key := range numbered(2*len(good), "") {
		if got[key] != want[key] {
			c.Errorf("key %s is %q, want %q", key, got[key], want[key])
		}
	}
	if left == 0 {
		c.Error("no writer has met the revert")
	}
}

const lockName = "lock"

// contendedLock has a former holder whose lease lives, a holder, and a client that waits. It is nil in a DynamoDB table.
type contendedLock struct {
	*world
	route  *client.Client
	holder client.Held
	taken  chan error // by the client that waits
}

func (w *world) newContendedLock() *contendedLock {
	if w.store != nil {
		return nil
	}
	route, err := w.target().holder([]byte(lockName + "/"))
	w.must(err)
	l := &contendedLock{world: w, route: route, taken: make(chan error, 1)}
	l.holder, err = l.take()
	w.must(err)
	return l
}

func (l *contendedLock) take() (client.Held, error) {
	lease, err := l.route.Grant(l.Context(), 3600)
	if err != nil {
		return client.Held{}, err
	}
	return l.route.Lock(l.Context(), lockName, lease.ID, nil, nil)
}

func (l *contendedLock) keys() []kv.KV { return l.rows(kv.Prefix([]byte(lockName + "/"))) }

func (l *contendedLock) passOn() {
	if l == nil {
		return
	}
	err := l.tryWrite(string(l.holder.Key), "")
	l.must(err)
	l.holder, err = l.take()
	l.must(err)
	go func() {
		_, err := l.take()
		l.taken <- err
	}()
	testcluster.Until(l, "a client waits for the lock", func() bool { return len(l.keys()) == 2 })
}

func (l *contendedLock) check() {
	if l == nil {
		return
	}
	first, _, _, err := l.route.Holder(l.Context(), lockName)
	if l.must(err); first.Create != l.holder.Created || len(l.keys()) != 2 || len(l.taken) > 0 {
		l.Errorf("%s holds the lock, but its keys are %+v", l.holder.Key, l.keys())
	}
	l.must(l.tryWrite(string(l.holder.Key), ""))
	l.must(<-l.taken)
}

func TestUnfinishedRevertIsFinishedOrCancelled(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aTable).command(testcluster.Tagma(t))
	c.write(values{"changed": "good", "deleted": "good"})
	at := c.mark()
	c.write(values{"changed": "bad", "deleted": ""})
	when := at.Format(time.RFC3339)
	c.expectExit(2, "revert needs --at", "revert --yes")
	c.expectExit(2, "the prefix is empty", "revert --yes --prefix= --at "+when)
	c.expectExit(2, "--until must be", "revert --until 2h --at "+when)
	c.expectExit(1, "there is no unfinished revert", "revert --cancel")
	c.expectExit(0, "put    \"deleted\"\n", "revert --at "+when)
	until := c.mark()
	c.expectExit(0, "Writes from "+until.Format(time.RFC3339)+" on stay", "revert --at "+when+" --until "+until.Add(time.Second/2).Format(time.RFC3339Nano))
	if c.planned() {
		t.Error("a dry run has saved a plan")
	}

	forgotten := c.target().header(Span{At: at.Add(-3 * time.Hour), Given: "1h "})
	c.must(os.WriteFile(c.path, []byte(encodePlan(t, forgotten)), 0o600))
	c.expectExit(1, "is unfinished", "revert --yes --at 1h")
	c.expectExit(0, "cancelled the revert", "revert --cancel")

	c.save(at)
	c.expectExit(1, "to "+when+" is unfinished", "revert --yes --at 2h")
	c.expectExit(0, "cancelled the revert", "revert --cancel")
	c.expect(values{"changed": "bad"})

	c.save(at)
	c.write(values{"deleted": "brief"})
	c.write(values{"deleted": ""})
	c.compact()
	out := c.expectExit(4, `"deleted" (unproven)`, "revert --yes --at 1h") // the age of the first run
	c.expect(values{"changed": "good"})
	for range 2 { // a preview, which prints the command that writes
		_, next, _ := strings.Cut(out, "\n  tagma ")
		next, _, _ = strings.Cut(next, "\n")
		out = c.cli.Expect(0, "put: 1", strings.Fields(next)...)
	}
	c.expect(values{"changed": "good", "deleted": "good"})
	if c.planned() {
		t.Error("the finished revert has left its plan")
	}
}

func TestCommandKeepsToLeasesAndPermissions(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aKeyspace).command(testcluster.Tagma(t))
	c.write(values{"app/k": "good", "app/leased": "good", "hidden": "good"})
	revert := "revert --yes --at " + c.mark().Format(time.RFC3339)
	c.write(values{"app/k": "bad", "hidden": "bad"})
	lease, err := c.client.Grant(c.Context(), 3600)
	c.must(err)
	_, _, err = c.client.Put(c.Context(), kv.Put{Key: []byte("app/leased"), Value: []byte("good"), Lease: lease.ID})
	c.must(err)
	c.cli = c.cli.Stdin("a long password\n")
	for _, words := range []string{"user add root", "user grant-role root root", "user add app", "role add app",
		"role grant-permission app readwrite app/ --prefix", "user grant-role app app", "auth enable", "user login app"} {
		c.expectExit(0, "", words)
	}
	c.expectExit(1, "permission", revert+" --user app") // the history would leave out the hidden key
	c.expectExit(4, "keys put: 1, deleted: 0, left: 1", revert+" --user app --prefix app/")
	c.expectExit(0, "keys put: 1, deleted: 0, left: 0", revert+" --user app --prefix app/ --leased")
}

func TestRevertWithoutSpaceForItsPlanWritesNothing(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aKeyspace).command(testcluster.Tagma(t))
	c.write(values{"k": strings.Repeat("good", 64<<10)})
	revert := "revert --at " + c.mark().Format(time.RFC3339)
	c.write(values{"k": "bad"})
	limited := testcluster.NewCLI(t, "sh", "TAGMA_DIR="+c.cluster.Dir, "TAGMA_TIMEOUT=1m")
	for words, next := range map[string]string{revert: "set TMPDIR", revert + " --yes": "give --plan"} {
		limited.Expect(1, next, append([]string{"-c", `ulimit -f 100; exec "$0" "$@"`, testcluster.Tagma(t)}, c.line(words)...)...)
	}
	c.expect(values{"k": "bad"})
	if c.planned() {
		t.Error("a part of the plan has its name")
	}
}

func TestPlanSurvivesAMoveAndSparesARestore(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	g := testcluster.Genesis(2)
	g.Settings = map[string]string{"rebalance": "off"} // its own move would make the groups refuse the test's
	g.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Lo: 1, Hi: directory.Space}}}, {ID: 1, Nodes: []int{1}, Ranges: directory.Ranges{{Hi: 1}}}}
	c := newWorld(t, testcluster.Start(t, g, node.Options{}), aKeyspace).command(testcluster.Tagma(t))
	good, bad := values{"changed": "good", "deleted": "good"}, values{"changed": "bad", "deleted": "", "new": "bad"}
	c.write(good)
	at := c.mark()
	c.write(bad)
	backup := filepath.Join(t.TempDir(), "backup")
	c.cli.Output("backup", backup)
	c.save(at)
	c.cli.Output("keyspace", "move", c.scope.Keyspace, "1", "--wait")
	c.expectExit(0, "keys put: 2, deleted: 1, left: 0", "revert --yes --at 1h")
	c.expect(good)

	at = c.mark()
	c.write(bad)
	c.write(values{"new": "worse"})
	c.save(at)
	c.expectExit(0, "", "restore --yes "+backup)
	c.expectExit(4, "keys put: 0, deleted: 0, left: 3", "revert --yes --at 1h")
	c.expect(values{"changed": "bad", "new": "bad"})
	if !c.planned() {
		t.Error("the old value of the unproven key is gone")
	}
}

func TestStreamHasTheWritesOfARevert(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	w.scope = Scope{Keyspace: "dynamodb", Table: "orders"}
	c := w.command(testcluster.Tagma(t))
	gateway := c.cli.DynamoDBGateway(filepath.Join(c.cluster.Dir, "client"))
	var answer struct {
		TableDescription  struct{ LatestStreamArn string }
		StreamDescription struct{ Shards []struct{ ShardID string } }
		ShardIterator     string
		Records           []struct{ EventName string }
	}
	call := func(operation, body string, args ...any) {
		status, raw, err := gateway.Call(operation, fmt.Sprintf(body, args...))
		if c.must(errors.Join(err, json.Unmarshal(raw, &answer))); status != http.StatusOK {
			t.Fatalf("%s: %s", operation, raw)
		}
	}
	const put, streams = `{"TableName": "orders", "Item": {"id": {"S": %q}, "v": {"S": %q}}}`, "DynamoDBStreams_20120810."
	call("CreateTable", `{"TableName": "orders", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}], "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"}}`)
	call("PutItem", put, "old", "good")
	var err error
	w.table, err = w.client.Keyspace("dynamodb").Table(t.Context(), "orders") // for mark
	c.must(err)
	at := c.mark().Format(time.RFC3339)
	call("PutItem", put, "old", "bad")
	call("PutItem", put, "new", "bad")
	c.expectExit(2, "is a DynamoDB table", "revert --prefix old --at "+at)
	c.expectExit(0, `delete {"id":{"S":"new"}}`, "revert --at "+at)
	c.expectExit(0, "keys put: 1, deleted: 1, left: 0", "revert --yes --at "+at)

	events, arn := map[string]int{}, answer.TableDescription.LatestStreamArn
	call(streams+"DescribeStream", `{"StreamArn": %q}`, arn)
	for _, shard := range answer.StreamDescription.Shards {
		call(streams+"GetShardIterator", `{"StreamArn": %q, "ShardId": %q, "ShardIteratorType": "TRIM_HORIZON"}`, arn, shard.ShardID)
		call(streams+"GetRecords", `{"ShardIterator": %q}`, answer.ShardIterator)
		for _, record := range answer.Records {
			events[record.EventName]++
		}
	}
	if !maps.Equal(events, map[string]int{"INSERT": 2, "MODIFY": 2, "REMOVE": 1}) {
		t.Errorf("the stream has %v", events)
	}
}
