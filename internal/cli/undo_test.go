//go:build unix

package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/records"
)

func TestDeleteInATableCanBeUndone(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "table", "create", "t", "--shards", "4")
	c.ok("id,town\nother,Rome\nuser1,Oslo\nuser2,Bern\nuser3,Riga\n", "load", "-", "--table", "t", "--key-field", "id")
	all := c.ok("", "dump", "--table", "t")

	var deleted struct {
		Deleted int
		Cursor  string `json:"cursor_before"`
	}
	if err := json.Unmarshal([]byte(c.ok("", "del", "--prefix", "user", "--table", "t", "-w", "json")), &deleted); err != nil || deleted.Deleted != 3 {
		t.Fatalf("got %+v, %v", deleted, err)
	}
	c.ok(c.ok("", "dump", "--table", "t", "--prefix", "user", "--cursor", deleted.Cursor), "load", "-", "--table", "t")
	if again := c.ok("", "dump", "--table", "t"); again != all || strings.Count(all, "\n") != 4 {
		t.Errorf("the table had %q, and has %q", all, again)
	}

	one := c.runWith(longTimeout, "", "del", "other", "--table", "t")
	hint := regexp.MustCompile(`--cursor \S+`).FindString(one.errors)
	if one.out != "1\n" || hint == "" {
		t.Fatalf("del: %+v", one)
	}
	c.expect("", "get other --table t "+hint, exitDone, `other {"id":"other","town":"Rome"}`)
	for _, format := range []string{"simple", "json"} {
		c.ok("", "put", "lost", format, "--table", "t")
		var stderr strings.Builder
		fault := &stepFault{kind: lostReply, n: 1, steps: map[stepKind]int{}}
		a := &app{in: strings.NewReader(""), out: fault, err: &stderr}
		code := a.run(context.WithValue(t.Context(), faultKey{}, fault), []string{"del", "lost", "--table", "t", "-w", format, "--dir", c.dir, "--timeout=1m"})
		cursor := regexp.MustCompile(`--cursor [^\s;"]+`).FindString(stderr.String())
		if code != exitUnknown || cursor == "" {
			t.Fatalf("with a lost reply, del exits with %d: %s", code, &stderr)
		}
		c.expect("", "get lost --table t "+cursor, exitDone, "lost "+format)
	}
	c.expect("", "dump "+hint, exitUsage, "needs --table")
	c.ok("", "table", "compact", "t", "--keep", "0")
	c.expect("", "dump --table t --cursor "+deleted.Cursor, exitFailed, "restore them from a backup")
}

func TestWatchSaysWhereTheHistoryBegins(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	for _, value := range []string{"1", "2", "3"} {
		c.ok("", "put", "a", value)
	}
	c.ok("", "compaction", "3")
	c.expect("", "watch a --rev 1", exitFailed, "the history begins at revision 3")
}

func TestCopyOfATableKeepsExpiry(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "table", "create", "old", "--shards", "3")
	c.ok("", "table", "create", "new", "--shards", "2", "--route-separator", "/")
	now, want := time.Now(), map[string]time.Time{"permanent": {}}
	for i := range 40 {
		want[fmt.Sprint(i, "/cart")] = now.Add(time.Duration(150+i%4*10) * time.Second)
	}
	text := records.AppendExpiring(nil, []byte("expired"), nil, now)
	for key, expires := range want {
		text = records.AppendExpiring(text, []byte(key), nil, expires)
	}
	c.expect(string(text), "load - --table old", exitDone, "loaded 41 pairs, left out 1 that have expired")
	c.ok(c.ok("", "dump", "--table", "old"), "load", "-", "--table", "new")
	c.ok(c.ok("", "dump", "--table", "new", "--consistent"), "load", "-")

	copied := c.runWith(longTimeout, "", "dump", "--expiry")
	if copied.errors != "" || strings.Count(copied.out, "\n") != len(want) {
		t.Fatalf("%+v", copied)
	}
	slack := 3*2*time.Second + time.Since(now) // each load rounds up twice
	for line := range strings.Lines(copied.out) {
		var got struct {
			Key     string
			Expires time.Time
		}
		c.must(json.Unmarshal([]byte(line), &got))
		if late := got.Expires.Sub(want[got.Key]); late < 0 || late > slack {
			t.Errorf("%s expires at %v, want %v", got.Key, got.Expires, want[got.Key])
		}
	}
}
