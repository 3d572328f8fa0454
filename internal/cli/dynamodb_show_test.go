//go:build unix

package cli

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

const (
	penKey = `{"id":{"S":"pen"}}`
	inkKey = `{"id":{"S":"ink"}}`
	// deleteInk is a line for load.
	deleteInk = `{"Metadata":{},"Keys":` + inkKey + "}\n"
)

// itemOf returns the item of a line such as redPen, with a line break.
func itemOf(line string) string { return line[len(`{"Item":`):len(line)-len("}\n")] + "\n" }

func TestRestoreRecipeKeepsTheGoodWritesOfItems(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	d.output(redPen+redInk, "load -"+table)
	d.expect("", "backup $W/backup", exitDone, "")
	for _, write := range []string{bluePen, strings.Replace(redPen, "red", "GARBAGE", 1), deleteInk} {
		d.output(write, "load -"+table)
	}

	listed := d.output("", "restore $W/backup --dry-run --save $W/later.jsonl"+table)
	if want := "overwrite " + penKey + "\nrecreate  " + inkKey + "\nbackup "; !strings.HasPrefix(listed, want) {
		t.Errorf("the dry run prints\n%s\nwant\n%s", listed, want)
	}
	if report := d.output("", "restore $W/backup --dry-run -w json"+table); !strings.Contains(report, `"item":`+inkKey) {
		t.Errorf("the dry run reports %s", report)
	}
	d.expect("", "restore $W/backup --yes"+table, exitDone, "")
	saved, err := os.ReadFile(filepath.Join(d.work, "later.jsonl"))
	d.must(err)
	d.expect("", "load $W/later.jsonl"+table, exitDone, "") // it repeats a key
	good := slices.DeleteFunc(slices.Collect(strings.Lines(string(saved))), func(line string) bool { return strings.Contains(line, "GARBAGE") })
	d.expect(strings.Join(good, ""), "load -"+table, exitDone, "")
	d.requireItems(table, bluePen+redInk)
}

func TestGetAndDumpShowItems(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.createHashed("hashed")
	for _, table := range []string{d.createColoured("first"), " --keyspace dynamodb --table hashed"} {
		d.output(redPen+redInk, "load -"+table)
		pen := penKey + "\n" + itemOf(redPen)
		for command, want := range map[string]string{
			"get " + penKey:                pen,
			"get pen":                      pen,
			"get pen --verified":           pen,
			"get pe":                       "",
			"get --prefix pe --limit 1":    pen,
			"get --prefix in --keys-only":  inkKey + "\n\n",
			"get --prefix i --count-only":  "1\n",
			"dump --prefix pe":             redPen,
			"get pen --print-value-only":   itemOf(redPen),
			"get m/ --raw --count-only":    "1\n",
			"dump --prefix pe --raw":       "",
			"dump --consistent --prefix i": redInk,
		} {
			if got := d.output("", command+table); got != want {
				t.Errorf("%s%s prints %q, want %q", command, table, got, want)
			}
		}
		if got := d.output("", "dump"+table); got != redPen+redInk && got != redInk+redPen {
			t.Errorf("dump%s prints %q", table, got)
		}
		d.expect("", "get --prefix pe --verified"+table, exitUsage, "covers one partition")
		d.expect("", "get a z"+table, exitUsage, "have no order")
		d.expect("", `get {"name":{"S":"pen"}}`+table, exitUsage, `{"id":{"S":"..."}}`)
		d.expect("\nget pen\n", "txn"+table, exitFailed, "is a DynamoDB table")
	}

	d.must(d.store.Create(t.Context(), &schema.Table{Name: "sorted", Key: schema.Key{
		Partition: []schema.Attribute{{Name: "user", Type: attr.TypeNumber}}, Sort: []schema.Attribute{{Name: "at", Type: attr.TypeBinary}}}}))
	const table, first, second = " --keyspace dynamodb --table sorted", `{"at":{"B":"AA=="},"user":{"N":"7"}}`, `{"at":{"B":"AP8="},"user":{"N":"7"}}`
	d.output(`{"Item":`+second+"}\n"+`{"Item":`+first+"}\n", "load -"+table)
	both := first + "\n\n" + second + "\n\n"
	for key, want := range map[string]string{"7.0": both, `{"user":{"N":"7"}}`: both, second: second + "\n\n"} {
		if got := d.output("", "get --keys-only "+key+table); got != want {
			t.Errorf("get %s prints %q, want %q", key, got, want)
		}
	}
}

func TestSlowSchemaDoesNotTurnItemsIntoRows(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.createHashed("hashed")
	table, err := d.client.Table(t.Context(), "hashed")
	d.must(err)
	finder := itemFinder{keyspace: "other", patience: time.Nanosecond, warn: func(text string) { t.Error(text) }}
	for _, keys := range []kv.Interval{everything, kv.Prefix([]byte("pe")), kv.Key([]byte(penKey))} {
		if items, err := finder.find(t.Context(), table, &keys); items == nil {
			t.Errorf("%q selects no items: %v", keys, err)
		}
	}
}

// linesUntil collects output, and calls stop once that has some lines.
type linesUntil struct {
	text  strings.Builder
	lines int
	stop  func()
}

func (w *linesUntil) Write(p []byte) (int, error) {
	w.text.Write(p)
	if strings.Count(w.text.String(), "\n") >= w.lines {
		w.stop()
	}
	return len(p), nil
}

func TestWatchShowsItems(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	_, cursor, _ := strings.Cut(d.expect("", "dump --print-cursor"+table, exitDone, "cursor: "), "cursor: ")
	for _, write := range []string{redPen, redInk, deleteInk} {
		d.output(write, "load -"+table)
	}
	ink := inkKey + "\n" + itemOf(redInk)
	want := "PUT\n" + ink + "DELETE\n" + ink + inkKey + "\n\n"
	for _, keys := range []string{"--prefix i", inkKey} {
		ctx, stop := context.WithCancel(t.Context())
		out := &linesUntil{lines: strings.Count(want, "\n"), stop: stop}
		var stderr strings.Builder
		a := &app{in: strings.NewReader(""), out: out, err: &stderr}
		a.run(ctx, d.words("watch "+keys+" --prev-kv --cursor "+cursor+table))
		stop()
		if got := out.text.String(); got != want {
			t.Fatalf("watch %s prints %q and %q, want %q", keys, got, &stderr, want)
		}
	}
}
