//go:build unix

package cli

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const (
	firstPair = `{"key":"a","value":"1"}` + "\n"
	orders    = "customer,order\nann,book\nbob,pen\nann,ink\n"
	keysOnly  = `{"header":{"revision":3},"kvs":[{"key":"a2VwdA==","version":1},{"key":"Yg==","version":1}],"count":2}`
)

// lossyFiles would each lose data. $I stands for the flags of a DynamoDB table.
var lossyFiles = []struct{ text, flags, want string }{
	{"id,name,city\n0,Al,Oslo\n1,Ann\nSmith,Paris\n", "--key-field id", "line 3 is invalid: the row has only 2 of 3 cells"},
	{"key,value,note\na,1,x\nb,2\n3,y\n", "", "line 3 is invalid: the row has only 2 of 3 cells"},
	{"a,1\nkey,value\nz,2\n", "", "line 1 is invalid: a row stands above the header"},
	{orders, "--key-field customer", "line 4 has the same key as an earlier one, line 2, and a different value"},
	{orders, "--key-field customer --skip-invalid", "line 4 has the same key"},
	{orders, "--key-column customer --value-column order", "line 4 has the same key"},
	{`[{"id":1,"n":1},` + "\n" + `{"id":1,"n":2}]`, "--key-field id", "record 2 (line 2) has the same key"},
	{firstPair + `{"key":"b","val`, "", "line 2 is invalid: the JSON is cut off"},
	{`{"kvs":[{"key":"YQ==","value":"MQ=="}],"more":true,"count":2}`, "", "line 1: the export is incomplete"},
	{`{"kvs":[{"key":"YQ==","value":"MQ=="}],"count":2}`, "", `line 1: "count" is 2, but the export has 1 keys`},
	{keysOnly, "", "the keys on lines 1 to 1 have no values"},
	{`{"kvs":[{"key":"YQ==","value":"MQ==","lease":7}]}`, "", "record 1 (line 1) is invalid: the key has a lease"},
	{`[{"key":"a","flags":7,"value":""}]`, "", "record 1 (line 1) is invalid: the key has Consul's flags"},
	{`{"Items":[{"id":{"S":"1"}}],"Count":1,` + "\n" + `"LastEvaluatedKey":{"id":{"S":"1"}}}`, "$I", "input:2: the scan is incomplete"},
	{`{"Items":[{"id":{"S":"1"},"n":{"N":"1"}},` + "\n" + `{"id":{"S":"1"},"n":{"N":"2"}}]}`, "$I", "record 2 (line 2) has the same key"},
	{redPen + bluePen, "$I", "create the table with the partition key and the sort key of the original"},
}

func TestLoadRefusesAFileThatWouldLoseData(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	d.output("", "put kept 1")
	for _, c := range lossyFiles {
		d.writeFile("input", []byte(c.text))
		code, _, stderr := tagma(t, "", d.words("load $W/input "+strings.Replace(c.flags, "$I", table, 1))...)
		if code != exitFailed || !strings.Contains(stderr, c.want) || !strings.Contains(stderr, "nothing was loaded") {
			t.Errorf("%q: exit code %d and %q, want %q", c.text, code, stderr, c.want)
		}
	}
	d.expect(keysOnly, "load -", exitFailed, "have no values") // not even a pipe empties a key
	if got := d.output("", "dump"); got != `{"key":"kept","value":"1"}`+"\n" {
		t.Fatalf("the keyspace has %s", got)
	}
	d.requireItems(table, "")

	d.expect(orders, "load - --key-field customer --keyspace piped", exitUnknown, "line 4 has the same key")
	d.output(orders, "load - --key-column customer --value-column order --keep-last --keyspace last")
	d.output("key,value\nbob,1\nbob,2\n", "load - --keyspace last")
	if got := d.output("", "dump --keyspace last"); got != `{"key":"ann","value":"ink"}`+"\n"+`{"key":"bob","value":"2"}`+"\n" {
		t.Errorf("the last records are %s", got)
	}
}

// A script may have read the first line of its standard input.
func TestRedirectedFileIsCheckedFromItsOffset(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	for _, c := range []struct {
		text, want string
		code       int
	}{{firstPair + "{\n", "", exitFailed}, {firstPair, firstPair, exitDone}} {
		d.writeFile("input", []byte("skipped\n"+c.text))
		f, err := os.Open(filepath.Join(d.work, "input"))
		d.must(err)
		_, err = f.Seek(int64(len("skipped\n")), io.SeekStart)
		d.must(err)
		code := (&app{in: f, out: t.Output(), err: t.Output()}).run(t.Context(), d.words("load -"))
		d.must(f.Close())
		if got := d.output("", "dump"); code != c.code || got != c.want {
			t.Errorf("%q: exit code %d, and the keyspace has %q", c.text, code, got)
		}
	}
}

func TestSecondFullExportIsRefused(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	table := d.createColoured("first")
	d.export("monday", "FULL_EXPORT", redPen+redInk)
	d.dateExport("monday", "source", 0, 1)
	d.export("tuesday", "FULL_EXPORT", bluePen)
	d.dateExport("tuesday", "source", 0, 2)
	d.output("", "load $W/monday"+table)
	d.expect("", "load $W/tuesday"+table, exitFailed, "the items that were deleted in between would stay")
	d.output("", "load $W/monday"+table)
	d.requireItems(table, redPen+redInk)
}

func TestRepeatedKeyOfAnExportIsNamedWithItsFile(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.export("export", "FULL_EXPORT", redInk, "", redPen, redInk+bluePen)
	data := filepath.Join(d.work, "export", "data")
	d.expect("", "load $W/export"+d.createColoured("first"), exitFailed,
		"item 2 of "+data+"/3.json.gz has the same key as an earlier one, item 1 of "+data+"/2.json.gz,")
}

func TestDumpFailsIfItLeavesOutARow(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	items := d.output("", "dump $T")
	d.output("", "put i stray --raw $T")
	for _, line := range []string{"dump $T", "dump --consistent $T"} {
		code, stdout, stderr := tagma(t, "", d.words(line)...)
		if code != exitFailed || stdout != items || !strings.Contains(stderr, `leaves out rows that are not items, first "i"`) {
			t.Errorf("%s: exit code %d, %q and %q", line, code, stdout, stderr)
		}
	}
}

// The table is deleted after the last row, so the load cannot make the gateways read its schema again.
func TestLoadOfRowsFailsIfItsLastStepDoes(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	row := d.output("", "dump --raw --prefix i $T")
	d.expect("", "del i --prefix --raw $T", exitDone, "")
	in, feed := io.Pipe()
	defer func() { _ = feed.Close() }()
	var stderr strings.Builder
	a, exit := &app{in: in, out: io.Discard, err: &stderr}, make(chan int, 1)
	go func() {
		defer func() { _ = in.Close() }()
		exit <- a.run(t.Context(), d.words("load - --raw $T"))
	}()
	_, err := io.WriteString(feed, row)
	d.must(err)
	testcluster.Until(t, "the row is loaded", func() bool { return d.has("pen") })
	d.expect("", "table delete stock --keyspace dynamodb --yes --raw", exitDone, "")
	d.must(feed.Close())
	if code := <-exit; code != exitUnknown || !strings.Contains(stderr.String(), "the records are loaded, but") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}

func TestDumpIntoLoadKeepsExpiry(t *testing.T) {
	t.Parallel()
	d := newDynamoTable(t, nil)
	d.output("", "client add --out $W/reader --read-only")
	d.output("", "put permanent 1")
	d.output("", "dump --timeout 1m --dir $W/reader")
	began := time.Now()
	d.output("", "put session 1 --lease "+strings.Fields(d.output("", "lease grant 3600"))[1])
	d.output("", "table create copy --shards 2")
	d.output(d.output("", "dump"), "load - --table copy")
	for _, line := range []string{"dump --table copy", "dump --table copy --consistent"} {
		permanent, session, _ := strings.Cut(d.output("", line), "\n")
		var got struct{ Expires time.Time }
		d.must(json.Unmarshal([]byte(session), &got))
		end := got.Expires.Add(-time.Hour)
		if permanent != `{"key":"permanent","value":"1"}` || end.Before(began) || time.Until(end) > time.Minute {
			t.Errorf("%s prints %s and %s", line, permanent, session)
		}
	}
	unknown := d.output("", "dump --timeout 1m --dir $W/reader")
	if unknown != `{"key":"permanent","value":"1"}`+"\n"+`{"key":"session","value":"1","expires":"unknown"}`+"\n" {
		t.Errorf("a read-only key dumps %s", unknown)
	}
	d.writeFile("unknown", []byte(unknown))
	d.expect("", "load $W/unknown --keyspace other", exitFailed, `line 2 is invalid: "expires" is "unknown", because`)
	if got := d.output("", "dump --expiry=false --timeout 1m --dir $W/reader"); strings.Count(got, `"value":"1"}`) != 2 {
		t.Errorf("without expiry, the dump is %s", got)
	}
}
