//go:build unix

package cli

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/kv"
)

// createColoured creates an empty table with a global index on "colour", and returns its flags.
func (d *dynamoTable) createColoured(name string) string {
	key := func(name string) schema.Key {
		return schema.Key{Partition: []schema.Attribute{{Name: name, Type: attr.TypeString}}}
	}
	d.must(d.store.Create(d.Context(), &schema.Table{Name: name, Key: key("id"),
		Indexes: []schema.Index{{Name: "colours", ID: "COLOURID", Key: key("colour"), State: schema.Active, Exact: true}}}))
	names, err := d.client.Tables(d.Context())
	d.must(err)
	for _, stored := range names {
		if strings.HasPrefix(stored, name[:4]) {
			return " --keyspace dynamodb --table " + stored
		}
	}
	d.Fatalf("table %s is not listed", name)
	return ""
}

func (d *dynamoTable) writeFile(name string, content []byte) {
	path := filepath.Join(d.work, name)
	d.must(os.MkdirAll(filepath.Dir(path), 0o700))
	d.must(os.WriteFile(path, content, 0o600))
}

// export writes the directory $W/NAME, with one data file for each text.
func (d *dynamoTable) export(name, exportType string, texts ...string) {
	var list []byte
	for i, text := range texts {
		var data bytes.Buffer
		z := gzip.NewWriter(&data)
		_, _ = z.Write([]byte(text)) // a buffer cannot fail
		d.must(z.Close())
		key, sum := fmt.Sprintf("%s/data/%d.json.gz", name, i), md5.Sum(data.Bytes())
		d.writeFile(key, data.Bytes())
		list = fmt.Appendf(list, `{"itemCount":%d,"md5Checksum":%q,"dataFileS3Key":%q}`+"\n", strings.Count(text, "\n"), base64.StdEncoding.EncodeToString(sum[:]), key)
	}
	d.writeFile(name+"/manifest-files.json", list)
	d.writeFile(name+"/manifest-summary.json", fmt.Appendf(nil, `{"itemCount":%d,"outputFormat":"DYNAMODB_JSON","exportType":%q}`, strings.Count(strings.Join(texts, ""), "\n"), exportType))
}

func (d *dynamoTable) output(stdin, line string) string {
	d.Helper()
	code, stdout, stderr := tagma(d.T, stdin, d.words(line)...)
	if code != exitDone || strings.Contains(stderr, "warning") {
		d.Fatalf("tagma %s: exit code %d: %s", line, code, stderr)
	}
	return stdout
}

// requireItems compares a table's dump with some lines, and its index with their colours. It returns the dump.
func (d *dynamoTable) requireItems(table, want string) string {
	d.Helper()
	dump := d.output("", "dump --format dynamodb"+table)
	if !slices.Equal(slices.Sorted(strings.Lines(dump)), slices.Sorted(strings.Lines(want))) {
		d.Fatalf("the dump is\n%.2000s\nwant\n%.2000s", dump, want)
	}
	if entries := strings.Count(d.output("", "dump --raw --prefix x"+table), "\n"); entries != strings.Count(want, `"colour"`) {
		d.Fatalf("the index has %d entries", entries)
	}
	return dump
}

func (d *dynamoTable) allTypes() string {
	items, err := os.ReadFile("../tool/dynamoitems/testdata/items.jsonl")
	d.must(err)
	for _, name := range attr.Types {
		if !bytes.Contains(items, []byte(`{"`+name+`":`)) {
			d.Fatalf("no item has the type %s", name)
		}
	}
	return string(items)
}

const (
	redPen  = `{"Item":{"colour":{"S":"red"},"id":{"S":"pen"}}}` + "\n"
	bluePen = `{"Item":{"colour":{"S":"blue"},"id":{"S":"pen"}}}` + "\n"
	redInk  = `{"Item":{"colour":{"S":"red"},"id":{"S":"ink"}}}` + "\n"
)

func TestExportLoadsDumpsAndLoadsAgain(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	items, first, second := d.allTypes(), d.createColoured("first"), d.createColoured(strings.Repeat("long", 20))
	d.export("full", "FULL_EXPORT", items, "", redPen+redInk)
	if got := d.output("", "load $W/full"+first); got != "loaded 5 items\n" {
		t.Errorf("load prints %q", got)
	}
	d.writeFile("dump", []byte(d.requireItems(first, items+redPen+redInk)))
	d.output("", "load $W/dump"+second)
	d.requireItems(second, items+redPen+redInk)

	const change = `{"Metadata":{"WriteTimestampMicros":{"N":"1"}},"Keys":{"id":{"S":%q}}%s}` + "\n"
	d.export("later", "INCREMENTAL_EXPORT", fmt.Sprintf(change, "pen", `,"NewImage":{"colour":{"S":"blue"},"id":{"S":"pen"}}`)+fmt.Sprintf(change, "ink", ""))
	for range 2 {
		if got := d.output("", "load $W/later -w json"+first); !strings.Contains(got, `"loaded":1,`) || !strings.Contains(got, `"deleted":1`) {
			t.Errorf("load prints %s", got)
		}
		d.requireItems(first, items+bluePen)
	}
	third := d.createColoured("third")
	d.output("", "load ../tool/dynamoitems/testdata/scan.json"+third)
	d.expect(redInk+strings.Repeat(redPen+bluePen, 5), "load - --from-record 2 --keep-last"+third, exitDone, "")
	d.requireItems(third, items+bluePen)

	d.expect("", "load - --keyspace dynamodb --table first", exitDone, "no records")
	if now, err := d.store.Describe(t.Context(), "first"); err != nil || !now.Indexes[0].Exact {
		t.Errorf("after the loads, the schema is %+v (%v)", now, err)
	}
}

// dateExport gives an export the source and the times that AWS's have.
func (d *dynamoTable) dateExport(name, source string, fromHour, toHour int) {
	summary, err := os.ReadFile(filepath.Join(d.work, name, "manifest-summary.json"))
	d.must(err)
	times := fmt.Sprintf(`"exportFromTime":"2026-03-01T%02d:00:00.000Z","exportToTime"`, fromHour)
	if bytes.Contains(summary, []byte("FULL_EXPORT")) {
		times = `"exportTime"`
	}
	d.writeFile(name+"/manifest-summary.json", fmt.Appendf(nil, `{"tableId":%q,%s:"2026-03-01T%02d:00:00.000Z",%s`, source, times, toHour, summary[1:]))
}

func TestExportsLoadOnlyInOrder(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	const pen = `{"Metadata":{},"Keys":{"id":{"S":"pen"}}`
	d.export("red", "FULL_EXPORT", redPen)
	d.dateExport("red", "source", 0, 1)
	d.export("blue", "INCREMENTAL_EXPORT", pen+`,"NewImage":{"colour":{"S":"blue"},"id":{"S":"pen"}}}`+"\n")
	d.dateExport("blue", "source", 1, 2)
	d.export("gone", "INCREMENTAL_EXPORT", pen+"}\n")
	d.dateExport("gone", "source", 2, 3)
	d.export("foreign", "FULL_EXPORT", redInk)
	d.dateExport("foreign", "other", 0, 0)

	interrupted, err := dynamoitems.OpenExport(filepath.Join(d.work, "red"))
	d.must(err)
	defer interrupted.Close()
	rows, err := d.client.Table(t.Context(), "first")
	d.must(err)
	d.must(interrupted.Begin(t.Context(), rows, false))
	d.expect("", "load $W/blue"+table, exitFailed, "the load of the export that ends at 2026-03-01T01:00:00Z is unfinished")
	d.output("", "load $W/red"+table)
	d.expect("", "load $W/gone"+table, exitFailed, "the table has the changes only up to 2026-03-01T01:00:00Z")
	d.requireItems(table, redPen)
	for _, name := range []string{"blue", "blue", "gone"} {
		d.output("", "load $W/"+name+table)
	}
	for _, name := range []string{"red", "blue"} {
		d.expect("", "load $W/"+name+table, exitFailed, "old items would come back")
	}
	d.requireItems(table, "")
	d.output("", "load $W/blue --any-order"+table)
	d.output("", "load $W/foreign"+table)
	d.requireItems(table, bluePen+redInk)
	d.expect(d.output("", "dump --raw"+table), "load - --raw"+d.createColoured("copy"), exitDone, "")
}

func TestDamagedItemsWriteNothing(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	d.export("short", "FULL_EXPORT", redPen, redInk+bluePen)
	d.writeFile("short/data/1.json.gz", []byte(redInk))
	d.expect("", "load $W/short --skip-invalid"+table, exitFailed, "1.json.gz:1: the file ends after 1 items, but "+d.work+"/short/manifest-files.json:2 says 2; nothing was loaded")
	d.writeFile("cut", []byte(redPen+redInk[:20]))
	d.expect("", "load $W/cut"+table, exitFailed, "cut:2: the JSON is cut off; nothing was loaded")
	d.export("invalid", "FULL_EXPORT", redPen+`{"Item":{"id":{"N":"1"}}}`+"\n"+redInk)
	d.expect("", "load $W/invalid"+table, exitFailed, "0.json.gz:2: One or more parameter values were invalid: Type mismatch for key id")
	d.expect("", "load $W/invalid --from-line 2"+table, exitUsage, "does not apply")
	d.export("sorted", "FULL_EXPORT", redPen+redInk, bluePen) // the original had the sort key "colour"
	for _, flags := range []string{"", " --skip-invalid", " --from-record 3"} {
		d.expect("", "load $W/sorted"+flags+table, exitFailed, "1.json.gz has the same key as an earlier one")
	}
	d.requireItems(table, "")
	d.expect("", "load $W/invalid --skip-invalid"+table, exitDone, "record 2 is invalid and skipped")
	d.requireItems(table, redPen+redInk)

	d.expect("", "load $W/invalid", exitFailed, "not a DynamoDB table")
	d.expect(redPen, "load -", exitFailed, "not a DynamoDB table")
	d.expect("", "table create plain", exitDone, "")
	d.expect("", "dump --format dynamodb --table plain", exitFailed, "not a DynamoDB table")
	d.expect("", "dump --format dynamodb --raw $T", exitUsage, "excludes")
}

func TestMissingDynamoDBTableLeadsToItsKeyspaceOrToAGateway(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.createColoured("first")
	d.export("full", "FULL_EXPORT", redPen)
	for _, command := range []string{"load $W/full", "dump", "revert --at 1s"} {
		d.expect("", command+" --table first", exitFailed, "so add --keyspace=dynamodb")
		d.expect("", command+" --table other --keyspace dynamodb", exitFailed, "aws dynamodb create-table")
	}
	d.expect("", "load $W/full --table other", exitFailed, "aws dynamodb create-table")
	d.expect("", "dump --table other", exitFailed, "tagma table create")
}

func TestRegisteredKeyIsBlockedAndAdmittedWithoutItsFile(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.output("", "client add --out $W/batch")
	key := regexp.MustCompile(`(?m)^batch .* ([0-9a-f]{64}) `).FindStringSubmatch(d.output("", "client ls"))[1]
	d.output("", "client add "+key+" --read-only --keyspaces none")
	d.expect("", "get k --dir $W/batch", exitFailed, "may not use keyspace")
	d.expect("", "client ls --dir $W/batch", exitDone, "sees only itself")
	d.expect("", "client add "+key+" --read-only", exitFailed, "add --keyspaces none to keep that")
	d.expect("", "client add "+key+" --keyspaces default", exitFailed, "would gain the default rights write")
	d.expect("", "get k --dir $W/batch", exitFailed, "may not use keyspace")
	d.output("", "client add "+key+" --grant default=read --grant other=write")
	d.expect("", "put k v --dir $W/batch", exitFailed, `is read-only in keyspace "default"`)
	d.output("", "client add "+key+" --rights write,proofs --keyspaces *")
	d.output("", "put k v --dir $W/batch")
	d.output("", "client revoke batch")
	d.expect("", "client add "+key, exitFailed, "is not registered")
}

func TestLoadIntoADeletedTableOffersNoResumption(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	rows, err := d.client.Table(t.Context(), "first")
	d.must(err)
	in, feed := io.Pipe()
	defer func() { _ = feed.Close() }()
	var stdout, stderr strings.Builder
	a, exit := &app{in: in, out: &stdout, err: &stderr}, make(chan int, 1)
	go func() {
		defer func() { _ = in.Close() }()
		exit <- a.run(t.Context(), d.words("load - --format dynamodb"+table))
	}()
	_, err = io.WriteString(feed, redPen)
	d.must(err)
	testcluster.Until(t, "the first item is loaded", func() bool {
		reply, _, err := rows.Range(t.Context(), kv.Range{Interval: schema.Items, CountOnly: true})
		return err == nil && reply.Count == 1
	})
	d.must(rows.Drop(t.Context()))
	_, err = io.WriteString(feed, redInk)
	d.must(err)
	d.must(feed.Close())
	if code := <-exit; code == exitDone || !strings.Contains(stderr.String(), "load the whole input again") || strings.Contains(stderr.String(), "resume") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}

func TestInterruptedLoadOfItemsResumes(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	var texts [3]string
	for i := range 1500 {
		texts[i%3] += strings.Replace(redPen, "pen", fmt.Sprint(i), 1)
	}
	d.export("full", "FULL_EXPORT", texts[:]...)
	d.output("", "load $W/full --from-record 1401"+table)
	d.requireItems(table, strings.Join(strings.SplitAfter(texts[2], "\n")[400:], ""))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() {
		defer interrupt()
		rows, err := d.client.Table(ctx, "first")
		for err == nil {
			var reply kv.RangeReply
			if reply, _, err = rows.Range(ctx, kv.Range{Interval: schema.Items, CountOnly: true}); reply.Count > 100 {
				return
			}
		}
	}()
	var stdout, stderr strings.Builder
	a := &app{in: strings.NewReader(""), out: &stdout, err: &stderr}
	if code := a.run(ctx, d.words("load $W/full"+table)); code != exitDone { // a fast machine may finish first
		resume := regexp.MustCompile("to resume, run `tagma (load .* --from-record \\d+)`").FindStringSubmatch(stderr.String())
		if code != exitUnknown || resume == nil {
			t.Fatalf("exit code %d: %s", code, &stderr)
		}
		d.output("", resume[1])
	}
	d.requireItems(table, strings.Join(texts[:], ""))
}
