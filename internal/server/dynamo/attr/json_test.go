package attr

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func fromJSON(text string) (Map, error) {
	var given JSONMap
	if err := json.Unmarshal([]byte(text), &given); err != nil {
		return nil, err
	}
	return given.Map()
}

// nested returns a value within lists and maps, so that it is at some level.
func nested(level int, text string) string {
	for i := 1; i < level; i++ {
		if i%2 == 0 {
			text = `{"L":[` + text + `]}`
		} else {
			text = `{"M":{"a":` + text + `}}`
		}
	}
	return text
}

var canonicalValues = []string{
	`{"S":""}`, `{"S":"\"\\\u000a\u0000é𝄞<"}`, `{"N":"-0.015"}`, `{"B":""}`, `{"B":"AP8="}`, `{"BOOL":false}`, `{"BOOL":true}`, `{"NULL":true}`,
	`{"SS":["","a"]}`, `{"NS":["-2","0","9","10"]}`, `{"BS":["","AA=="]}`, `{"L":[]}`, `{"M":{}}`, `{"L":[{"S":"a"},{"M":{"\"":{"N":"1"}}}]}`,
	nested(MaxDepth, `{"NS":["1"]}`), nested(MaxDepth, `{"L":[]}`),
}

func TestJSONOfEachType(t *testing.T) {
	for _, text := range canonicalValues {
		if got := string(must(Map{"a": value(text)}.MarshalJSON())); got != `{"a":`+text+`}` {
			t.Errorf("%s became %s", text, got)
		}
	}
}

func TestJSONIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		`{}`: "is empty", `null`: "is empty", `{"X":"a"}`: "is empty", `{"L":[{}]}`: "is empty", `{"M":{"a":{}}}`: "is empty",
		`{"S":"a","N":"1"}`: "more than one", `{"NULL":false}`: "value of true", `{"N":"a"}`: "numeric", `{"NS":["1","a"]}`: "numeric",
		`{"SS":[]}`: "string set", `{"NS":[]}`: "number set", `{"BS":[]}`: "Binary sets",
		`{"SS":["b","a","b"]}`: "[b, a, b] contains duplicates", `{"NS":["1","1.0"]}`: "[1, 1.0] contains duplicates", `{"BS":["AA==","AA=="]}`: "BS contains duplicates",
		nested(MaxDepth+1, `{"S":""}`): "Nesting Levels",
	} {
		_, err := fromJSON(`{"a":` + text + `}`)
		wantRefusal(t, text, err, want)
	}
}

func TestLengthOfNames(t *testing.T) {
	named := func(length int) error {
		_, err := JSONMap{strings.Repeat("a", length): {S: new("")}}.Map()
		return err
	}
	wantRefusal(t, "an empty name", named(0), "Empty attribute name")
	wantRefusal(t, "a long name", named(MaxName+1), "too large")
	if err := named(MaxName); err != nil {
		t.Error(err)
	}
}

func FuzzJSON(f *testing.F) {
	for _, text := range canonicalValues {
		f.Add(`{"a":` + text + `,"b":{"NS":["1e1","+2"]}}`)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var given JSONMap
		if json.Unmarshal([]byte(text), &given) != nil {
			return
		}
		var item Map
		var err error
		allocs.Check(t, len(text), allocs.Text, func() { item, err = given.Map() })
		if err != nil {
			wantRefusal(t, text, err, "")
			return
		}
		if again, err := fromJSON(string(item.AppendJSON(nil))); err != nil || !Equal(again, item) || Depth(item) > MaxDepth+1 {
			t.Fatalf("%v became %v in JSON: %v", item, again, err)
		}
		if again, err := Decode(Encode(item)); err != nil || !Equal(again, item) {
			t.Fatalf("%v was stored as %v: %v", item, again, err)
		}
	})
}
