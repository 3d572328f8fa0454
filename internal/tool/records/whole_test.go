package records

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func loadWhole(t *testing.T, text string) (map[string]string, error) {
	store := map[string]string{}
	job := testLoader(store, nil)
	job.Options.KeyField = "id"
	return store, job.report(t.Context(), strings.NewReader(text), io.Discard)
}

func TestWholeRecords(t *testing.T) {
	const ann, nested = `{"id":"007","name":"Ann \"A\""}`, `{"n":{"id":1},"id":12345678901234567890,"key":[1.0]}`
	for text, want := range map[string]map[string]string{
		ann + "\n" + nested + "\n":                          {"007": ann, "12345678901234567890": nested},
		"[\n {\"id\": \"007\",\n  \"flags\": 1}\n]":         {"007": `{"id":"007","flags":1}`},
		`{"key":"k","value":"v","id":"a"}`:                  {"a": `{"key":"k","value":"v","id":"a"}`},
		`{"header":{"revision":1},"id":"a"}` + "\n":         {"a": `{"header":{"revision":1},"id":"a"}`},
		"id,name\r\n007,\"Ann \"\"A\"\"\"\r\n8,\r\n":        {"007": ann, "8": `{"id":"8","name":""}`},
		"People\nvalue; ID; \"a\"\"b\"\n1; 2; \"3\n4\"\n\n": {"2": `{"value":"1","ID":"2","a\"b":"3\n4"}`},
	} {
		if got, err := loadWhole(t, text); err != nil || !maps.Equal(got, want) {
			t.Errorf("%q is loaded as %q: %v", text, got, err)
		}
	}
}

var invalidWholeRecords = map[string]string{
	`{"name":"a"}`:            `no field "id"`,
	`{"id":null}`:             "neither a string nor a number",
	`{"id":"a","id":"b"}`:     "given twice",
	`{"id":""}`:               "empty",
	`{"id":"a","b":"\ud800"}`: "half a character",
	`{"id":"a"} x`:            "something follows the object",
	`[{"id":"a"},7]`:          "not a JSON object",
	"id,a,a\n1,2,3\n":         `more than one column "a"`,
	"id,a\n1,\xff\n":          "not UTF-8",
	"id,\xff\n1,2\n":          "not UTF-8",
	"id,a\n1,2,3\n":           "3 cells",
	"key,value\n1,2\n":        `no CSV header with the column "id"`,
}

func TestInvalidWholeRecords(t *testing.T) {
	for text, want := range invalidWholeRecords {
		if _, err := loadWhole(t, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzWholeObject(f *testing.F) {
	f.Add([]byte(`{"a": [1], "id": 7}`))
	for text := range invalidWholeRecords {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Check(t, len(text), allocs.Limit{PerByte: 256, Fixed: 1 << 16}, func() { _, _ = parseWholeObject(text, "id") })
		put, err := parseWholeObject(text, "id")
		if err != nil {
			return
		}
		if again, err := parseWholeObject(put.Value, "id"); err != nil || !json.Valid(put.Value) || !bytes.Equal(again.Key, put.Key) {
			t.Fatalf("%q has the key %q, and its value has %q: %v", text, put.Key, again.Key, err)
		}
	})
}

func TestOnlyEqualRowsMayShareAKey(t *testing.T) {
	if got, err := loadWhole(t, "id,n\n1,a\n1,a\n"); err != nil || len(got) != 1 {
		t.Errorf("equal rows are loaded as %q: %v", got, err)
	}
	got, err := loadWhole(t, "id,n\n1,a\n1,a\n1,b\n")
	if got["1"] != `{"id":"1","n":"a"}` || !strings.Contains(fmt.Sprint(err), "line 4 has the same key as an earlier one, line 2") {
		t.Errorf("different rows are loaded as %q: %v", got, err)
	}
}

// A second run of the pipe's producer may print other lines.
func TestPipeIsNotResumedAtAPosition(t *testing.T) {
	for _, text := range []string{lines(5) + "{}\n", lines(5) + "\xff\n", lines(50)} {
		job := testLoader(map[string]string{}, func(key string) error {
			if key == "k40" {
				return io.ErrClosedPipe
			}
			return nil
		})
		job.Piped = true
		if _, next := advice.Split(job.report(t.Context(), strings.NewReader(text), io.Discard)); !strings.Contains(next, "from its start") || strings.Contains(next, "--from-") {
			t.Errorf("the advice is %q", next)
		}
	}
}
