package dynamoitems

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

var table = &schema.Table{Name: "shop", Key: schema.Key{Partition: []schema.Attribute{{Name: "id", Type: attr.TypeString}}},
	Indexes: []schema.Index{{Name: "colours", Key: schema.Key{Partition: []schema.Attribute{{Name: "colour", Type: attr.TypeString}}}}}}

func sample(t testing.TB, name string) string {
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// dumpAll returns the records as dump writes them, with a line for each delete, up to the first error.
func dumpAll(r *records.Reader, out *bytes.Buffer) (string, error) {
	write := (&Selection{Table: table}).PageWriter(out)
	for {
		record, err := r.Next()
		switch {
		case err == io.EOF:
			return out.String(), nil
		case err != nil:
			return out.String(), err
		case record.Value == nil:
			out.WriteString("delete\n")
		default:
			_ = write(kv.RangeReply{KVs: []kv.KV{{Key: record.Key, Value: record.Value}}}, 0) // a buffer cannot fail
		}
	}
}

func parse(text string, format records.Format) (string, error) {
	var out bytes.Buffer
	r, err := records.Open(strings.NewReader(text), records.Options{Format: format, Items: Parser(table, "f"), ExpectItems: true})
	if err != nil {
		return "", err
	}
	return dumpAll(r, &out)
}

const (
	pen     = `{"id":{"S":"pen"}}`
	penLine = `{"Item":` + pen + "}\n"
	stamp   = `"Metadata":{"WriteTimestampMicros":{"N":"1680109764000000"}}`
)

func TestFormatsAreDetected(t *testing.T) {
	items := sample(t, "items.jsonl")
	for text, want := range map[string]string{
		items:                  items,
		sample(t, "scan.json"): items,
		"\ufeff" + strings.ReplaceAll(items, "\n", "\r\n\r\n"):                      items,
		"[" + penLine + "," + penLine + "]":                                         penLine + penLine,
		`{"Count":0,"Items":[],"LastEvaluatedKey":null}`:                            "",
		`{"Items":[` + pen + `],"NextToken":"a"}{"Count":1,"Items":[` + pen + `]}`:  penLine + penLine,
		`{` + stamp + `,"Keys":` + pen + `,"OldImage":` + pen + `}`:                 "delete\n",
		`{"Keys":` + pen + `,"OldImage":{},"NewImage":` + pen + `,` + stamp + "}\n": penLine,
		`{"Item":{"n":{"NS":["1E2","0.50"]},"id":{"S":"\u0061"}}}`:                  `{"Item":{"id":{"S":"a"},"n":{"NS":["0.5","100"]}}}` + "\n",
	} {
		if got, err := parse(text, ""); got != want || err != nil {
			t.Errorf("%s\ngives %s (%v), want %s", text, got, err, want)
		}
	}
}

func TestItemsNeedNoEnvelope(t *testing.T) {
	const putPen, deletePen = `{"PutRequest":{"Item":` + pen + `}}`, `{"DeleteRequest":{"Key":` + pen + `}}`
	const lookalike = `{"Count":{"N":"1"},"Item":{"S":"a"},"Items":{"L":[]},"id":{"S":"pen"},"key":{"S":"b"}}`
	for text, want := range map[string]string{
		pen + "\n" + pen:                     penLine + penLine,
		"[\n" + pen + ",\n" + pen + "]":      penLine + penLine,
		lookalike:                            `{"Item":` + lookalike + "}\n",
		`{"key":{"S":"b"},"id":{"S":"pen"}}`: `{"Item":{"id":{"S":"pen"},"key":{"S":"b"}}}` + "\n",
		`{"TableName":"t","Items" : [` + pen + `],"ItemCount":1}`:                    penLine,
		`{"other":[` + putPen + `],"shop":[` + putPen + "," + deletePen + `]}`:       penLine + "delete\n",
		`{"RequestItems":{"shop":[` + putPen + `]},"ReturnConsumedCapacity":"NONE"}`: penLine,
		`{"ModelName":"m","DataModel":[{"TableName":"other","TableData":[{}]},
			{"TableName":"shop","TableData":[` + pen + `],"TableFacets":[{"TableData":[` + pen + `]}]}]}`: penLine + penLine,
	} {
		if got, err := parse(text, ""); got != want || err != nil {
			t.Errorf("%s\ngives %s (%v), want %s", text, got, err, want)
		}
		p := Parser(table, "f")(iotest.OneByteReader(strings.NewReader(text)))
		if _, _, err := p(); err != nil {
			t.Errorf("%s\ngives %v if it arrives byte by byte", text, err)
		}
	}
}

// If a table lacks the sort key of a file's items, they would replace each other unnoticed.
func TestPutsOfARequestMustHaveDifferentKeys(t *testing.T) {
	pair, _, err := Parser(table, "f")(strings.NewReader(`{"shop":[{"PutRequest":{"Item":` + pen + `}}]}`))()
	if err != nil || !pair.Unique {
		t.Errorf("the put is %+v (%v)", pair, err)
	}
}

func TestFaultsHaveTheirLine(t *testing.T) {
	with := func(value string) string { return `{"Item":{"id":{"S":"a"},"v":` + value + "}}" }
	for _, c := range []struct {
		text, want string
		skippable  bool
	}{
		{`{"Item":{"id":{"S":"pe`, "f:2: the JSON is cut off", false},
		{`{"Item":` + pen, "f:2: the JSON is cut off", false},
		{`{"Item":{"id":{"S":"pe` + "\n" + penLine, "f:2: invalid character", false},
		{"{\"Items\":[\n" + pen + ",\n{\"id\":", "f:4: the JSON is cut off", false},
		{"{\"Items\":[\n" + pen + "],\n\"Count\":2}", `f:4: "Count" is 2, but the scan has 1 items`, false},
		{"{\"Items\":[\n" + pen + ",\n{\n}]}", "f:4: One or more parameter values were invalid: Missing the key id", true},
		{`{"Items":[],"NextToken":"a"}` + penLine, "f:2: the scan is incomplete", false},
		{`{"Items":{}}`, "not an array", false},
		{`{"id":"pen"}`, `f:2: unknown field "id", and the object is no item, because it lacks the table's key with its type, as in {"id":{"S":"..."}}`, false},
		{`{"id":{"S":"pen"},"id":{"S":"ink"}}`, "repeats a name", true},
		{`{"id":{"S":"pen"},"\ud800":{"S":"ink"}}`, "may not be UTF-8", false},
		{`{"Count":3}`, `has no "Items"`, false},
		{`{"Items":[],"Items":[]}`, "given twice", false},
		{`{"other":[{"PutRequest":{"Item":` + pen + `}}]}`, `f:2: the object has items for "other", and none for table "shop"`, false},
		{`{"shop":[{"Put":{}}]}`, `needs either "PutRequest"`, true},
		{with(strings.Repeat(`{"L":[`, attr.MaxDepth) + `{"X":0}` + strings.Repeat("]}", attr.MaxDepth)), "Nesting", true},
		{with(`{"L":[` + strings.Repeat(`{"L":[{"L":[{"X":0}]}]},`, attr.MaxItemSize/4) + `{}]}`), "larger than 400 KiB", true},
		{`{"Item":` + pen + `,"Item":` + pen + `}`, "given twice", false},
		{`{"Item":` + pen + `,"Keys":` + pen + `}`, "does not belong to an item", false},
		{`"text"`, "f:2: expected an object", false},
		{`{}`, "neither", true},
		{`{"Keys":` + pen + `}`, `needs "Keys" and "Metadata"`, true},
		{`{` + stamp + `,"Keys":` + pen + `,"NewImage":null}`, "Missing the key id", true},
		{`{` + stamp + `,"Keys":` + pen + `,"NewImage":{"id":{"S":"ink"}}}`, "another key", true},
		{`{` + stamp + `,"Keys":{"id":{"S":"a"},"sort":{"S":"b"}}}`, "does not match the schema", true},
		{`{"Item":{"id":{"S":"a"},"colour":{"N":"1"}}}`, "IndexName: colours", true},
		{with(`"plain"`), "has a JSON string", true},
		{with(`{"N":1}`), "has a JSON number", true},
		{with(`{"B":"*"}`), "not base64", true},
		{with(`{"S":"a"},"v":{"S":"b"}`), "repeats a name", true},
		{with(`{"S":"a","X":"b"}`), "unknown type", true},
		{with(`{"SS":[null]}`), "stray null", true},
		{with(`{"S":"\ud800"}`), "half a character", true},
		{with("{\"S\":\"\xff\"}"), "not UTF-8", true},
		{with(`{"S":"` + strings.Repeat("x", attr.MaxItemSize) + `"}`), "larger than 400 KiB", true},
		{with(`{"L":[` + strings.Repeat("0,", attr.MaxItemSize) + `0]}`), "larger than 400 KiB", true},
		{with(`{"S":"` + strings.Repeat("x", maxText) + `"}`), "32 MiB", false},
	} {
		_, err := parse(penLine+c.text, "")
		if _, skippable := errors.AsType[records.InvalidError](err); err == nil || !strings.Contains(err.Error(), c.want) || skippable != c.skippable {
			t.Errorf("%.100s gives %v (skippable: %t), want %q", c.text, err, skippable, c.want)
		}
	}
	if _, err := parse(`$ion_1_0 {Item:{id:"pen"}}`, ""); err == nil || !strings.Contains(err.Error(), "Amazon Ion") {
		t.Errorf("Ion gives %v", err)
	}
}

func TestNoPartOfAScanPassesForTheWhole(t *testing.T) {
	scan := strings.TrimSpace(sample(t, "scan.json"))
	for end := 1; end < len(scan); end++ {
		if _, err := parse(scan[:end], records.DynamoDB); !errors.Is(err, errCutOff) {
			t.Fatalf("the first %d bytes give %v", end, err)
		}
	}
}

func FuzzParser(f *testing.F) {
	f.Add(sample(f, "items.jsonl"))
	f.Add(`[{"Items":[` + pen + `],"Count":1,"NextToken":null}]`)
	f.Add(`{` + stamp + `,"Keys":` + pen + `,"NewImage":` + pen + `}`)
	f.Add(pen + `{"shop":[{"DeleteRequest":{"Key":` + pen + `}}]}{"ModelName":"","DataModel":[{"TableName":"shop","TableData":[` + pen + `]}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		// An element of 2 bytes becomes an attr.JSON of about 200 in a growing list. parseItem bounds their number.
		allocs.Decoder(t, allocs.Limit{PerByte: 1024, Fixed: 1 << 20}, text, func(text string) {
			_, _, _ = Parser(table, "f")(strings.NewReader(text))()
		})
		var items string
		first, _ := parse(text, records.DynamoDB) // what precedes an error must be right too
		for line := range strings.Lines(first) {
			if strings.HasPrefix(line, "{") {
				items += line
			} else if strings.HasPrefix(line, "warning") {
				t.Fatal(line)
			}
		}
		if again, err := parse(items, ""); again != items || err != nil {
			t.Errorf("%s\nis read as %s (%v)", items, again, err)
		}
	})
}

func TestRequestOrModelOfManyElementsIsRefusedBeforeItIsDecoded(t *testing.T) {
	elements := strings.Repeat("{},", maxCommas+1) + "{}"
	for _, text := range []string{`{"shop":[` + elements + `]}`, `{"ModelName":"m","DataModel":[` + elements + `]}`} {
		if _, _, err := Parser(table, "f")(strings.NewReader(text))(); !errors.Is(err, errTooManyElements) {
			t.Errorf("%.20s gives %v", text, err)
		}
	}
}
