package records

import (
	"bytes"
	"compress/gzip"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

const (
	first  = `{"key":"a","value":"Köln"}`
	second = `{"key":"b","value":""}`
	export = `{"header":{"cluster_id":18446744073709551615,"revision":3},"kvs":[{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"S8O2bG4="},{"key":"Yg==","version":1}],"count":2}`
)

var wantPairs = []string{"a=Köln", "b="}

// samples all hold wantPairs.
var samples = map[string]string{
	"JSON Lines":      first + "\n\n" + second + "\n",
	"array":           "[" + first + "," + second + "]",
	"indented array":  "\n[\n " + first + ",\n " + second + "\n]\n",
	"two arrays":      "[" + first + "]\n[]\n[" + second + "]",
	"indented":        "{\n \"key\": \"a\",\n \"value\": \"Köln\"\n}\n" + second,
	"wrapped":         "{\"key\": \"a\",\n \"value\": \"Köln\"}\n" + second,
	"etcdctl":         export + "\n",
	"etcdctl, sorted": "{\n\"count\": 1,\n\"header\": {},\n" + `"kvs": [{"key":"YQ==","value":"S8O2bG4="}]} {"header":{}} {"kvs":[{"key":"Yg=="}]}`,
	"etcd over HTTP":  `{"count":"2","kvs":[{"value":"S8O2bG4=","version":"1","key":"YQ=="},{"key":"Yg=="}],"header":{"revision":"3"}}`,
	"Consul":          "[\n" + `{"key":"a","flags":0,"value":"S8O2bG4="},{"key":"b","flags":0,"value":""}]`,
	"CSV":             "key,value\na,Köln\nb,",
	"spreadsheet":     "[draft] Cities, \"2026;;\n;;\nKey;VALUE;\na;Köln;\n;;\n\nb;;\n",
	"tabs":            "\tvalue\tnote\tkey\n0\tKöln\tx, y\ta\n1\t\t\tb\n",
	"quoted":          "sep=|\n\"key\"|\"value64\"\n\"a\"|\"S8O2bG4=\"\n\"b\"|\"\"\n",
	"spaced":          "key, value\na, \"Köln\"\nb, \n",
}

// readAll returns pairs and invalid records in order, and the error that ended the input.
func readAll(in io.Reader, o Options) (got []string, err error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	r, err := Open(in, o)
	for err == nil {
		record, err := r.Next()
		switch _, skippable := errors.AsType[InvalidError](err); {
		case err == io.EOF:
			return got, nil
		case skippable:
			got = append(got, fmt.Sprintf("line %d: %v", record.Line, err))
		case err != nil:
			return got, fmt.Errorf("stop at line %d: %w", record.Line, err)
		default:
			got = append(got, fmt.Sprintf("%s=%s", record.Key, record.Value))
		}
	}
	return nil, err
}

func gzipped(t testing.TB, text string) string {
	var out strings.Builder
	z := gzip.NewWriter(&out)
	_, err := io.WriteString(z, text)
	if err = errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestLayersAreIndependent(t *testing.T) {
	for e, flag := range map[encoding.Encoding]string{
		unicode.UTF8: "", unicode.UTF8BOM: "", charmap.Windows1252: "cp1252",
		unicode.UTF16(unicode.LittleEndian, unicode.UseBOM): "", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM): "utf-16be",
	} {
		for name, sample := range samples {
			for _, newline := range []string{"\n", "\r\n", "\r"} {
				text, err := e.NewEncoder().String(strings.ReplaceAll(sample, "\n", newline))
				if err != nil {
					t.Fatal(err)
				}
				for _, file := range []string{text, gzipped(t, text)} {
					got, err := readAll(iotest.OneByteReader(strings.NewReader(file)), Options{Encoding: flag})
					if err != nil || !slices.Equal(got, wantPairs) {
						t.Errorf("%s, %v, %q, gzip %t: %q, %v", name, e, newline, file != text, got, err)
					}
				}
			}
		}
	}
}

func TestWideTextIsNeverReadAsUTF8(t *testing.T) {
	for _, e := range []encoding.Encoding{
		unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	} {
		text, err := e.NewEncoder().String("a,1\nb,2\n")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := readAll(strings.NewReader(text), Options{NoHeader: true}); !errors.Is(err, errWideText) {
			t.Errorf("%v: %q, %v", e, got, err)
		}
	}
}

func TestBzip2(t *testing.T) {
	const compressedCSV = "425a6839314159265359544dbc9f000005d58c001000040008320d032001000800200031000008233531a244c0201636f9389d3bbf177245385090544dbc9f"
	if got, err := readAll(hex.NewDecoder(strings.NewReader(compressedCSV)), Options{}); err != nil || !slices.Equal(got, wantPairs) {
		t.Errorf("%q, %v", got, err)
	}
}

func TestAmbiguousAndInvalidInput(t *testing.T) {
	for _, c := range []struct {
		text    string
		options Options
		want    string
	}{
		{"", Options{}, "[] <nil>"},
		{"[]", Options{}, "[] <nil>"},
		{`{"header":{"revision":1}}`, Options{}, "[] <nil>"},
		{first + "\n\ufeff" + second, Options{}, "[a=Köln b=] <nil>"},
		{"[INFO] start\n" + first, Options{}, "[line 1: not a JSON object a=Köln] <nil>"},
		{`{"key":"x",` + "\n" + first, Options{}, "cut off a=Köln] <nil>"},
		{first + second, Options{}, "--format json"},
		{first + second, Options{Format: JSON}, "[a=Köln b=] <nil>"},
		{`[{"key":"a","value":"YQ=="}]`, Options{}, "[a=YQ==] <nil>"},
		{`[{"key":"a","value":"YQ=="}]`, Options{Format: Consul}, "[a=a] <nil>"},
		{"[" + first + ",\n{\n},\n" + second + "]", Options{}, `line 2: "key" or "value" is missing b=] <nil>`},
		{"[" + first + "\n" + second + "]", Options{}, "[a=Köln] stop at line 2"},
		{first, Options{Format: Etcdctl}, `stop at line 1: unknown field "key"`},
		{strings.Replace(export, `"count"`, `"more":true,"count"`, 1), Options{}, "the export is incomplete"},
		{strings.ReplaceAll(export, `"version"`, `"lease"`), Options{}, "would never expire"},
		{`[{"key":"a","flags":7,"value":""}]`, Options{}, "flags, which would be lost"},
		{`{"kvs":[{"key":"YQ=="},{"key":"Yg==","value":"MQ=="}]}`, Options{}, "[a= b=1] <nil>"},
		{`{"kvs":[{"key":"YQ==","value":""}],"count":1.0}`, Options{}, "[a=] <nil>"},
		{`{"kvs":[` + strings.Repeat(`{"key":"YQ=="},`, maxHeld/lineOverhead), Options{}, "[] stop at line 1: the keys on lines 1 to 1 have no values"},
		{`{"header":{"revision":1},"count":5}`, Options{}, `"count" is 5, but the export has 0 keys`},
		{"Prices, March\nkey,value\na,1\n", Options{}, "[a=1] <nil> [the header is on line 2"},
		{"a,1\nkey,value\nz,2\n", Options{}, "[line 1: a row stands above the header (if that is a title, add --from-line 2) z=2] <nil> []"},
		{"a,1\n", Options{}, "no CSV header"},
		{"a,1\nb,007\n", Options{NoHeader: true}, "[a=1 b=007] <nil>"},
		{"a;1,5\n", Options{NoHeader: true}, "name it with --separator"},
		{"a;1,5\n", Options{NoHeader: true, Separator: ";"}, "[a=1,5] <nil>"},
		{"SKU,x,Price\na,b, 1 \n", Options{KeyColumn: "sku", ValueColumn: "price"}, "[a= 1 ] <nil> [of 3 columns"},
		{"sku,price\n", Options{Format: CSV}, "--key-column"},
		{"key,value,Value\n", Options{}, "more than one column"},
		{"title\nkey,value\na,\"1\n2\"\nb,1,5\n", Options{}, "[a=1\n2 line 5: the row has 3 cells"},
		{"key,value\na\n", Options{}, "line 2: the row has only 1 of 2 cells"},
		{"key,value\nkey,value\n", Options{}, "line 2: the row repeats the header"},
		{"key,value\na,\"1\nb,2\n", Options{}, "[] stop at line 2"},
		{"key,value\na,K\xf6ln\n", Options{}, "line 2: the text is not UTF-8"},
		{"key,value\na,1\nb,\x81\n", Options{Encoding: "shift_jis"}, "[a=1] stop at line 3: the text is not valid in its encoding"},
		{"key,value\n" + strings.Repeat(",", maxColumns), Options{}, "more than 16384 cells"},
		{"PK\x03\x04", Options{}, "save the sheet as CSV"},
		{"", Options{Format: "xml"}, "unknown --format"},
		{"", Options{Encoding: "morse"}, "unknown --encoding"},
		{"", Options{Separator: "::"}, "not one character"},
		{"", Options{Format: JSON, NoHeader: true}, "do not apply"},
	} {
		var warnings []string
		c.options.Warn = func(message string) { warnings = append(warnings, message) }
		pairs, err := readAll(strings.NewReader(c.text), c.options)
		if got := fmt.Sprint(pairs, err, warnings); !strings.Contains(got, c.want) {
			t.Errorf("%.80q: %s, want %s", c.text, got, c.want)
		}
	}
}

// No prefix of a file that marks its own end passes for the whole, and no read
// error yields half a record.
func TestTruncation(t *testing.T) {
	for _, file := range []string{export, samples["array"], gzipped(t, samples["CSV"]), gzipped(t, export)} {
		for end := 1; end < len(file); end++ {
			if got, err := readAll(strings.NewReader(file[:end]), Options{}); err == nil && !strings.Contains(fmt.Sprint(got), "line 1") {
				t.Errorf("%q is accepted as %q", file[:end], got)
			}
		}
	}
	for name, file := range samples {
		for end := range len(file) {
			got, err := readAll(io.MultiReader(strings.NewReader(file[:end]), iotest.ErrReader(io.ErrClosedPipe)), Options{})
			if !errors.Is(err, io.ErrClosedPipe) || len(got) > 0 && strings.HasPrefix(got[0], "a=") && got[0] != wantPairs[0] {
				t.Errorf("%s, failing after %d bytes: %q, %v", name, end, got, err)
			}
		}
	}
}

type endless byte

func (e endless) Read(p []byte) (int, error) {
	return copy(p, bytes.Repeat([]byte{byte(e)}, len(p))), nil
}

func TestEndlessRecordIsRefused(t *testing.T) {
	for start, fill := range map[string]endless{"": 1, `{"key":"`: 'x', `[{"key":"`: 'x', `{"kvs":[],"`: 'x', "key,value\na,": 'x', "key,value\na,\"": ','} {
		r, err := Open(io.MultiReader(strings.NewReader(start), fill), Options{})
		if err == nil {
			_, err = r.Next()
		}
		if !errors.Is(err, input.LimitError(MaxRecord)) {
			t.Errorf("%q: %v", start, err)
		}
	}
}

type unexpectedRead struct{ t *testing.T }

func (u unexpectedRead) Read([]byte) (int, error) {
	u.t.Error("waited for input beyond the first record")
	return 0, io.EOF
}

func TestSlowProducerIsNotHeldBack(t *testing.T) {
	for _, text := range []string{first + "\n", "key,value\r\na,1\r\n"} {
		r, err := Open(io.MultiReader(strings.NewReader(text), unexpectedRead{t}), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if record, err := r.Next(); err != nil || string(record.Key) != "a" {
			t.Errorf("%q: %+v, %v", text, record, err)
		}
	}
}

// FuzzReader checks that positions never go back, and that every record survives
// a dump and a load.
func FuzzReader(f *testing.F) {
	for _, name := range []string{"JSON Lines", "indented", "etcdctl", "Consul", "spreadsheet"} {
		f.Add([]byte(samples[name]))
	}
	f.Add([]byte(gzipped(f, "\xff\xfe[\x00]\x00")))
	f.Fuzz(func(t *testing.T, file []byte) {
		// Compressed input is read as a stream, so the limit applies to one record, and to the tables of bzip2.
		allocs.Decoder(t, allocs.Limit{PerByte: 128, Fixed: MaxRecord}, file, func(b []byte) {
			if r, err := Open(bytes.NewReader(b), Options{}); err == nil {
				_, _ = r.Next()
			}
		})
		mutation.Around(t, file, func(file []byte) {
			r, err := Open(bytes.NewReader(file), Options{})
			for line := int64(1); err == nil; {
				record, err := r.Next()
				if _, skippable := errors.AsType[InvalidError](err); skippable {
					continue
				} else if err != nil {
					return
				}
				again, err := parseLine(AppendLine(nil, record.Key, record.Value))
				if err != nil || record.Line < line || !bytes.Equal(again.Encode(), record.Encode()) {
					t.Fatalf("%q: %+v after line %d, %v", file, record, line, err)
				}
				line = record.Line
			}
		})
	})
}

// FuzzCSVCell checks that any text survives as a quoted cell.
func FuzzCSVCell(f *testing.F) {
	f.Add(" a\r\nb\r\r\n\n\r\",\x00\r")
	f.Add(strings.Repeat("\r\n", 5000))
	f.Fuzz(func(t *testing.T, value string) {
		allocs.Decoder(t, allocs.Limit{PerByte: 128, Fixed: 1 << 20}, "key,value\na,"+value, func(s string) { _, _ = readAll(strings.NewReader(s), Options{}) })
		value = strings.ToValidUTF8(value, "?")
		for _, newline := range []string{"\n", "\r\n", "\r"} {
			file := "key,value" + newline + `a,"` + strings.ReplaceAll(value, `"`, `""`) + `"` + newline
			if got, err := readAll(strings.NewReader(file), Options{}); err != nil || !slices.Equal(got, []string{"a=" + value}) {
				t.Errorf("%.80q: %.80q, %v", file, got, err)
			}
		}
	})
}
