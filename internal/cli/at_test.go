//go:build unix

package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestTimeFlag(t *testing.T) {
	for text, valid := range map[string]bool{
		"10m": true, "1h30m": true, "2026-03-01T14:05:00Z": true, "2026-03-01T14:05:00.5+02:00": true,
		"": false, "0s": false, "-10m": false, "10": false, "7d": false, "2026-03-01": false, "2026-03-01T14:05:00": false,
	} {
		if err := new(timeFlag).Set(text); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestHistoryFlagReadsWhatDescribePrints(t *testing.T) {
	for _, text := range []string{"default", "forever", "1s", "10s", "1.5s", "10m", "1m30s", "1h", "10h", "1h10m", "1h0m10s", "87600h"} {
		var f historyFlag
		if err := f.Set(text); err != nil || periodText(f.period) != text {
			t.Errorf("%q is printed as %q: %v", text, periodText(f.period), err)
		}
	}
	for _, text := range []string{"", "0", "999ms", "-1h", "87601h", "7d"} {
		if new(historyFlag).Set(text) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

// nextSecond returns the start of a second that lies after all earlier writes, and before all later ones.
func (c tableCluster) nextSecond() string {
	now, err := c.client.Now(c.t.Context())
	c.must(err)
	second := now.Add(1200 * time.Millisecond).Truncate(time.Second)
	testcluster.Until(c.t, "the next second", func() bool {
		now, err := c.client.Now(c.t.Context())
		return err == nil && now.After(second.Add(200*time.Millisecond))
	})
	return second.UTC().Format(time.RFC3339)
}

// firstLines returns the beginning of the output of a command that does not end by itself.
func (c tableCluster) firstLines(count int, command string) string {
	p := c.cli().Env(longTimeout...).Start(strings.Fields(command)...)
	lines := make([]string, count)
	for i := range lines {
		lines[i] = p.Stdout.Next()
	}
	return strings.Join(lines, " ")
}

func TestReadsAtATime(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "table", "create", "t", "--shards", "4")
	stores := []string{"--keyspace=default", "--table=t"}
	for _, store := range stores {
		c.ok("key,value\na,1\nb,1\nc,1\n", "load", "-", store)
	}
	before := c.nextSecond()
	for _, store := range stores {
		c.ok("", "put", "a", "2", store)
		c.ok("", "del", "b", store)
	}
	after := c.nextSecond()
	for _, store := range stores {
		c.expect("", "get a z --at "+before+" "+store, exitDone, "a 1 b 1 c 1")
		c.expect("", "get a z --at "+after+" "+store, exitDone, "a 2 c 1")
		c.expect("", "get a --at 1ms "+store, exitDone, "a 2")
		for _, command := range []string{"get a z", "dump", "watch a", "revert --yes"} {
			c.expect("", command+" --at 1h "+store, exitFailed, "the oldest time that works is")
		}
		c.expect("", "dump --prefix b --at "+before+" "+store, exitDone, `{"key":"b","value":"1"}`)
		c.expect("", "get a --at 2999-01-01T00:00:00Z "+store, exitFailed, "2999")
		c.expect("", "get a --at 10m --rev 2 "+store, exitUsage, "--at excludes")
		c.expect("", "dump --at 10m --rev 2 "+store, exitUsage, "--at excludes")
		c.expect("", "watch a --at 10m --rev 2 "+store, exitUsage, "--at excludes")
		if got := c.firstLines(3, "watch a --at "+before+" "+store); got != "PUT a 2" {
			t.Errorf("watch %s: %q", store, got)
		}
	}
	c.checkAtAsJSON(before)

	c.ok("", "compaction", "--current")
	c.ok("", "table", "compact", "t", "--keep", "0")
	c.nextSecond()
	for _, store := range stores {
		refused := c.runWith(longTimeout, "", "get", "a", "z", "--at", before, store)
		times := regexp.MustCompile(`\d{4}-\S+Z`).FindAllString(refused.errors, -1)
		if refused.code != exitFailed || len(times) == 0 {
			t.Fatalf("a compacted time: %+v", refused)
		}
		c.expect("", "get a z --at "+times[len(times)-1]+" "+store, exitDone, "a 2 c 1")
	}
	c.ok("", "del", "a", "z", "--table", "t")
	refused := c.runWith(longTimeout, "", "watch", "a", "z", "--table", "t", "--rev", "1")
	_, cursor, _ := strings.Cut(refused.errors, "begins at cursor ")
	cursor, _, _ = strings.Cut(cursor, ";")
	c.expect("", "get a z --table t --cursor "+cursor, exitDone, "a 2 c 1")
	if got := c.firstLines(6, "watch a z --table t --cursor "+cursor); strings.Count(got, "DELETE") != 2 {
		t.Errorf("a watch from the oldest cursor: %q", got)
	}
}

func (c tableCluster) checkAtAsJSON(at string) {
	var got jsonPlacedRange
	a := c.runWith(longTimeout, "", "get", "a", "--at", at, "-w", "json")
	c.must(json.Unmarshal([]byte(a.out), &got))
	if got.At == nil || got.At.Time != at || a.errors != "" {
		c.t.Fatalf("a keyspace: %+v", a)
	}
	c.expect("", fmt.Sprint("get a --rev ", got.At.Revision), exitDone, "a 1")

	a = c.runWith(longTimeout, "", "get", "a", "z", "--table", "t", "--at", at, "-w", "json")
	c.must(json.Unmarshal([]byte(a.out), &got))
	if a.errors != "" {
		c.t.Errorf("a table: %+v", a)
	}
	c.expect("", "get a z --table t --cursor "+got.Cursor, exitDone, "a 1 b 1 c 1")
}

func (c tableCluster) expectHistory(table, want string) {
	c.t.Helper()
	out := c.ok("", "table", "describe", table)
	if got := regexp.MustCompile(`\nhistory +(.*)`).FindStringSubmatch(out); got == nil || got[1] != want {
		c.t.Errorf("the history is not %q:\n%s", want, out)
	}
}

func TestOwnHistoryOfATable(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c, ctx := startTableCluster(t), t.Context()
	c.expect("", "table create t --history 1h --fixed", exitUsage, "fixed table")
	c.ok("", "table", "create", "fixed", "--fixed", "--shards", "1")
	c.expect("", "table compact fixed --history 1h", exitFailed, "tagma table upgrade fixed")
	c.ok("", "table", "create", "t", "--shards", "2", "--history", "forever")
	c.expectHistory("t", "forever")
	c.expect("", "table compact t --history default", exitDone, "set the history of table t to default")
	c.expectHistory("t", "1h, from the setting table-history")
	c.expect("", "table compact t --history 2h --keep 0", exitUsage, "only sets the period")
	c.ok("", "table", "compact", "t", "--history", "2h")

	table, err := c.client.Table(ctx, "t")
	c.must(err)
	c.must(table.ControlPlane().HoldHistory(ctx, 24*time.Hour))
	c.expectHistory("t", "24h, for its stream")

	backup := filepath.Join(t.TempDir(), "backup")
	c.ok("", "backup", backup)
	c.ok("", "put", "k", "v", "--table", "t") // or the restore would leave the table alone
	c.ok("", "table", "compact", "t", "--history", "3h")
	c.ok("", "restore", backup, "--table", "t", "--yes")
	if h, err := table.History(ctx); err != nil || h != (client.TableHistory{Period: 2 * time.Hour, Stream: 24 * time.Hour}) {
		t.Errorf("after a restore: %+v, %v", h, err)
	}
	c.checkHistoryNeedsRoot()
	c.checkHistoryAtTheQuota()
}

func TestOnlyKeepZeroTrimsAStream(t *testing.T) {
	t.Parallel()
	c, ctx := startTableCluster(t, "--nodes=1"), t.Context()
	c.ok("", "table", "create", "t", "--shards", "1")
	table, err := c.client.Table(ctx, "t")
	c.must(err)
	c.must(table.ControlPlane().HoldHistory(ctx, 24*time.Hour))
	for _, value := range []string{"1", "2", "3"} {
		c.ok("", "put", "k", value, "--table", "t")
	}
	c.ok("", "table", "compact", "t", "--history", "1s", "--yes")
	c.ok("", "table", "compact", "t", "--history", "default")
	c.expectHistory("t", "24h, for its stream")

	shard := " --keyspace " + table.Keyspaces()[0]
	for _, command := range []string{"table compact t --keep 0", "table compact t --keep 1 --yes", "table compact t --yes",
		"compaction --current --table t", "compaction --current" + shard, "compaction 3" + shard} {
		c.expect("", command, exitFailed, "--keep 0 --yes")
	}
	c.ok("", "defrag", "--table", "t")
	c.expect("", "get k --rev 2"+shard, exitDone, "k 1")
	c.ok("", "table", "compact", "t", "--keep", "0", "--yes")
	c.expect("", "get k --rev 2"+shard, exitFailed, "compacted")
	c.expectHistory("t", "24h, for its stream")
}

func (c tableCluster) checkHistoryNeedsRoot() {
	ctx := c.t.Context()
	table, err := c.client.CreateTable(ctx, "guarded", client.TableOptions{RootPassword: "secret"})
	c.must(err)
	secret, err := client.NewSecret(ctx, "secret")
	c.must(err)
	for _, op := range []kv.Access{{Do: kv.RoleAdd, Role: "app"}, {Do: kv.UserAdd, User: "ann", Secret: secret}, {Do: kv.UserGrant, User: "ann", Role: "app"}} {
		_, err = table.Execute(ctx, op)
		c.must(err)
	}
	c.must(table.SetHistory(ctx, time.Minute))
	asAnn, err := c.client.LoginTable(ctx, "guarded", "ann", "secret")
	c.must(err)
	if err := asAnn.SetHistory(ctx, time.Second); !errors.Is(err, kv.CodeDenied) {
		c.t.Errorf("a user without the root role: %v", err)
	}
	if h, err := asAnn.History(ctx); err != nil || h.Period != time.Minute {
		c.t.Errorf("that user reads %+v, %v", h, err)
	}
}

func (c tableCluster) checkHistoryAtTheQuota() {
	c.ok("", "table", "create", "full", "--shards", "2", "--history", "forever")
	c.ok("", "config", "set", "table-history", "1s")
	c.ok("", "config", "set", "keyspace-quota", "256KiB")
	table, err := c.client.Table(c.t.Context(), "full")
	c.must(err)
	put := func() error {
		_, _, err := table.Put(c.t.Context(), kv.Put{Key: []byte("k"), Value: make([]byte, 20<<10)})
		return err
	}
	testcluster.Until(c.t, "the quota", func() bool { return errors.Is(put(), client.ErrQuota) })
	c.ok("", "table", "compact", "full", "--history", "1s")
	testcluster.Await(c.t, put)
}
