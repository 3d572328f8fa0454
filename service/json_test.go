package service

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

type jsonBase struct{ ID int }

// JSONNested is embedded with a name, so that JSON does not promote its field.
type JSONNested struct{ Inner struct{} }

type jsonRequest struct {
	jsonBase
	JSONNested `json:"base"`
	INNER      []int
	Text       string `json:"text,omitempty"`
	Upper      string `json:"TEXT"`
	Pairs      []*[2]int
	Counts     map[string][1]int
	Bytes      []byte
	Raw        json.RawMessage
	At         time.Time
}

var jsonRequests = map[string]string{
	`{"id":1,"text":"a","TEXT":"b","Pairs":[[1,2],null],"Counts":{"a":[1],"A":[2]},"Bytes":"AA==","At":"2027-01-01T00:00:00Z"}`: "",
	`{"Raw":{"a":1,"A":[1,2,3]},"Bytes":[1,2]}`: "",
	`null`:                                "",
	`{"Pairs":[[1,2],[1,2,3]]}`:           "too many array elements",
	`{"Counts":{"a":[1,2]}}`:              "too many array elements",
	`{"Counts":{"a":[1],"a":[2]}}`:        `"a" is given more than once`,
	`{"ID":1,"id":2}`:                     `"id" is given more than once`,
	`{"inner":[1,2],"base":{"Inner":{}}}`: "",
	`{"text":"a","text":"b"}`:             `"text" is given more than once`,
	`{"Counts":{"\ud800":[1]}}`:           "invalid surrogate pair",
	"{\"text\":\"\xff\"}":                 "invalid UTF-8",
}

func TestRequestInJSONLosesNothing(t *testing.T) {
	for text, want := range jsonRequests {
		if err := decodeJSON([]byte(text), new(jsonRequest)); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func FuzzRequestInJSON(f *testing.F) {
	for text := range jsonRequests {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var request jsonRequest
		var err error
		allocs.Check(t, len(text), allocs.Limit{PerByte: 1024, Fixed: 1 << 20}, func() { err = decodeJSON(text, &request) })
		again, unwritable := json.Marshal(request)
		if err == nil && unwritable == nil && decodeJSON(again, new(jsonRequest)) != nil {
			t.Fatalf("%s is accepted, and %s is not", text, again)
		}
	})
}
