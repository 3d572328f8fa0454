package dynamoitems

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// These tests cover every format of load, because this is the lowest package that has them all.

type damageSample struct {
	text    string
	options records.Options
	oracle  oracle
}

// indented lays each line of some JSON out as jq does.
func indented(lines string) string {
	var out bytes.Buffer
	for line := range strings.Lines(lines) {
		_ = json.Indent(&out, []byte(line), "", " ") // a sample that is no JSON fails its test
	}
	return out.String()
}

func arrayOf(lines string) string {
	return "[" + strings.ReplaceAll(strings.TrimSpace(lines), "\n", ",") + "]\n"
}

const (
	pairLines = `{"key":"a","value":"Köln, \"Dom\""}` + "\n" + `{"key":"b","value":""}` + "\n" +
		`{"key":"a","value":"2"}` + "\n" + `{"key":"c","value":"3"}` + "\n"
	objectLines = `{"id":"1","name":"Ann","tags":["x","y"]}` + "\n" + `{"id":"12","name":"Bob"}` + "\n" +
		`{"name":"Cy","id":"3"}` + "\n"
	people = "id,name,city\n1,Ann,Paris\n12,\"Bob \"\"B\"\",\nJr\",Rome\n3,Cy,\n4,,Köln\n"
	consul = `[{"key":"a","flags":0,"value":"MQ=="},{"key":"b","flags":0,"value":""},{"key":"c","flags":0,"value":"MzMz"}]` + "\n"

	etcdPages = `{"header":{"revision":5},"kvs":[{"key":"YQ==","version":1}],"more":true,"count":4}` + "\n" +
		`{"header":{"revision":5},"kvs":[{"key":"Yg==","value":"Mg=="}],"more":true,"count":3}` + "\n" +
		`{"header":{"revision":5},"kvs":[{"key":"Yw==","value":"Mw=="},{"key":"ZA==","value":"NA=="}],"count":2}` + "\n"
	etcdRows = `{"header":{"revision":5},"kvs":[` + "\n" + `{"key":"YQ==","value":"MQ=="},` + "\n" + `{"key":"Yg=="},` + "\n" +
		`{"key":"Yw=="}` + "\n" + `],"count":3}` + "\n"

	ink       = `{"colour":{"S":"red"},"id":{"S":"ink"}}`
	nib       = `{"id":{"S":"nib"},"size":{"N":"2"}}`
	itemLines = penLine + `{"Item":` + ink + "}\n" + `{"Item":` + nib + "}\n"
	scanPages = `{"Items":[` + pen + `],"Count":1,"LastEvaluatedKey":` + pen + "}\n" +
		`{"Items":[` + ink + "," + nib + `],"Count":2}` + "\n"
	scanRows    = "{\"Items\":[\n" + pen + ",\n" + ink + ",\n" + nib + "\n],\"Count\":3}\n"
	changeLines = `{` + stamp + `,"Keys":{"id":{"S":"ink"}},"NewImage":` + ink + "}\n" + `{` + stamp + `,"Keys":` + pen + "}\n"
)

var byID = records.Options{KeyField: "id"}

var damageSamples = map[string]damageSample{
	"JSON Lines":       {text: pairLines, oracle: pairsOracle(false)},
	"indented objects": {text: indented(pairLines), oracle: pairsOracle(false)},
	"indented array":   {text: indented(arrayOf(pairLines)), oracle: pairsOracle(false)},
	"whole lines":      {objectLines, byID, objectsOracle},
	"whole array":      {indented(arrayOf(objectLines)), byID, objectsOracle},
	"CSV":              {text: "key,value\na,1\nb,\"x,\ny\"\na,\nc,333\n", oracle: csvOracle("key", "value")},
	"CSV, no header":   {"a,1\nb,\"x,\ny\"\nc,333\n", records.Options{NoHeader: true}, csvOracle("", "")},
	"CSV, two columns": {people, records.Options{KeyColumn: "id", ValueColumn: "name"}, csvOracle("id", "name")},
	"CSV, whole rows":  {people, byID, csvOracle("id", "")},
	"Consul":           {text: indented(consul), oracle: pairsOracle(true)},
	"etcdctl, pages":   {text: etcdPages, oracle: etcdctlOracle},
	"etcdctl, rows":    {text: etcdRows, oracle: etcdctlOracle},
	"etcdctl, by jq":   {text: indented(etcdPages), oracle: etcdctlOracle},
	"items":            {text: itemLines, oracle: itemsOracle},
	"changes":          {text: changeLines, oracle: itemsOracle},
	"scan, pages":      {text: scanPages, oracle: itemsOracle},
	"scan, rows":       {text: scanRows, oracle: itemsOracle},
	"scan, indented":   {text: indented(scanPages), oracle: itemsOracle},
}

// damage cuts, splits, repeats or drops one or two lines, or cuts the whole text off.
func damage(random *rand.Rand, text string) string {
	for range 1 + random.IntN(2) {
		lines := slices.Collect(strings.Lines(text))
		if len(lines) == 0 {
			break
		}
		i := random.IntN(len(lines))
		line := lines[i]
		at := random.IntN(len(line))
		switch random.IntN(5) {
		case 0:
			lines = append(lines[:i], line[:at])
		case 1:
			lines[i] = line[:at] + "\n"
		case 2:
			lines[i] = line[:at] + "\n" + line[at:]
		case 3:
			lines[i] = line + line
		case 4:
			lines[i] = ""
		}
		text = strings.Join(lines, "")
	}
	return text
}

func newJob(o records.Options) *records.Job {
	o.Items = Parser(table, "f")
	return &records.Job{Options: o, Note: func(string, ...any) {}, Progress: func(int64, int) {}}
}

// loadInto runs a job as the command does, and returns what it has stored. It checks the input first unless that is piped.
func loadInto(t *testing.T, job *records.Job, open func() (*records.Reader, error)) (contents, error) {
	r, err := open()
	if err == nil && !job.Piped {
		if err = job.Check(t.Context(), r); err == nil {
			r, err = open()
		}
	}
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	stored := contents{}
	job.Loader = records.NewLoader(func(_ context.Context, op kv.Put) (_ kv.PutReply, _ int64, err error) {
		key, value := string(op.Key), string(op.Value)
		if r.Format == records.DynamoDB {
			key, value, err = asItem(op)
		} else if job.Options.KeyField != "" {
			value = canonical(op.Value)
		}
		mu.Lock()
		defer mu.Unlock()
		stored[key] = value
		return kv.PutReply{}, 0, err
	}, time.Minute)
	_, err = job.Load(t.Context(), r)
	return stored, err
}

func asItem(op kv.Put) (id, text string, _ error) {
	if op.Value == nil {
		row, err := table.RowOfKey(attr.Map{"id": attr.String("pen")}) // the samples delete no other
		return map[string]string{string(row): "pen"}[string(op.Key)], deleted, err
	}
	item, err := table.DecodeItem(op.Key, op.Value)
	if err != nil {
		return "", "", err
	}
	object := item.AppendSortedJSON(nil)
	return idOf(object), canonical(object), nil
}

func TestDamagedFileLoadsExactlyOrNotAtAll(t *testing.T) {
	for name, s := range damageSamples {
		t.Run(name, func(t *testing.T) {
			loaded, refused := 0, 0
			for seed := range uint64(200) {
				text := s.text
				if seed > 1 {
					text = damage(rand.New(rand.NewPCG(seed, 0)), text)
				}
				file, job := text, newJob(s.options)
				if job.Piped = seed%2 == 1; seed%25 == 0 {
					file = gzipped(text)
				}
				got, err := loadInto(t, job, func() (*records.Reader, error) { return job.Open(strings.NewReader(file)) })
				switch want := s.oracle(text); {
				case err == nil && (want == nil || !maps.Equal(got, want)):
					t.Errorf("seed %d: %q\nis loaded as %q, but has %q (damaged: %t)", seed, text, got, want, want == nil)
				case err == nil:
					loaded++
				case text == s.text, !job.Piped && len(got) > 0:
					t.Errorf("seed %d: %q\nfails after it has stored %q: %v", seed, text, got, err)
				default:
					refused++
				}
			}
			if loaded < 5 || refused < 20 {
				t.Errorf("%d files were loaded and %d refused, so the test shows little", loaded, refused)
			}
		})
	}
}

// The manifests show any damage to a data file. Damage to themselves may be harmless, as a line break between two fields is.
func TestDamagedExportLoadsExactlyOrNotAtAll(t *testing.T) {
	for seed := range uint64(80) {
		random, kind, texts := rand.New(rand.NewPCG(seed, 0)), "FULL_EXPORT", []string{`{"Item":{"id":{"S":"cap"}}}` + "\n", itemLines}
		if seed%2 == 1 {
			kind, texts = "INCREMENTAL_EXPORT", []string{"", changeLines}
		}
		export, data := exportOf(kind, texts...), texts[1]
		delete(export, "manifest-summary.md5") // these would show all damage to the manifests
		delete(export, "manifest-files.md5")
		if name := []string{"", summaryFile, listFile}[seed%3]; name != "" {
			export[name] = damage(random, export[name])
		} else if seed > 3 {
			data = damage(random, data)
			export[strings.Repeat("../", int(seed%2))+secondFile] = gzipped(data)
		}
		var got contents
		e, err := OpenExport(export.write(t))
		if err == nil {
			got, err = loadInto(t, newJob(records.Options{}), func() (*records.Reader, error) { return e.Records(table, func(int) {}), nil })
			e.Close()
		}
		if err == nil && (data != texts[1] || !maps.Equal(got, itemsOracle(strings.Join(texts, "")))) ||
			err != nil && (len(got) > 0 || seed == 0 || seed == 3) {
			t.Errorf("seed %d: stored %q (%v) of %q", seed, got, err, export)
		}
	}
}

// generated is a file of many records, which it makes as they are read. It samples the live heap meanwhile.
type generated struct {
	bytes.Buffer
	record      string // a format for the record's number
	next, count int
	peak        uint64
}

func liveHeap() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (g *generated) Read(p []byte) (int, error) {
	for ; g.Len() < len(p) && g.next < g.count; g.next++ {
		fmt.Fprintf(&g.Buffer, g.record, g.next)
		if g.next%20_000 == 0 {
			g.peak = max(g.peak, liveHeap())
		}
	}
	return g.Buffer.Read(p)
}

// The last record repeats a key that has left the memory, so only the merge can find it. All keys would take over 30 MB.
func TestCheckFindsAnyRepeatedKeyInBoundedMemory(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		head, record, tail, want string
		options                  records.Options
	}{
		{"id,n\n", "%d,1\n", "7,1\n270000,2\n", "line 320003 has the same key as an earlier one, line 270002,", byID},
		{"{\"Items\":[\n", `{"id":{"S":"%d"}},` + "\n", `{"id":{"S":"0"},"n":{"N":"1"}}]}`,
			"record 320001 (line 320002) has the same key as an earlier one, record 1 (line 2),", records.Options{}},
	} {
		before, body, job := liveHeap(), &generated{record: c.record, count: 320_000}, newJob(c.options)
		r, err := job.Open(io.MultiReader(strings.NewReader(c.head), body, strings.NewReader(c.tail)))
		if err == nil {
			err = job.Check(t.Context(), r)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
		if body.peak > before+10<<20 {
			t.Errorf("%q: the live heap has grown from %d to %d bytes", c.head, before, body.peak)
		}
	}
}
