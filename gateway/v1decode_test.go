package gateway

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// TestTransactionsDecodeAsByPackageJSON compares decodeTxn with the decoder that earlier releases used.
func TestTransactionsDecodeAsByPackageJSON(t *testing.T) {
	bodies := []string{``, `null`, ` {} `, `[]`, `7`, `{`, `{"then":[]`, `{"then":[{}`, `{"then":[],}`, `{"then":[{},]}`, `{"then":[{}{}]}`,
		`{"then" []}`, `{"then":[] "else":[]}`, `{"then":[}}`, `{1:2}`, `{"then":[{"key":"a","mod":1},{"key":"b"}]}`}
	for _, value := range []string{`null`, `true`, `0`, `-3`, `1.5`, `9223372036854775807`, `"aw=="`, `"\u00e9\ud83d\ude00"`, `[]`, `[107]`, `[null]`, `[{}]`, `{}`, `{"a":"t","A":null}`} {
		for _, name := range strings.Fields(`if then else tokens key key64 value value64 mod delete keyspace table other`) {
			for _, spelled := range []string{name, strings.ToUpper(name), fmt.Sprintf(`\u%04x%s`, name[0], name[1:])} {
				object := fmt.Sprintf("{\r\n\t\"%s\" : %s }", spelled, value)
				bodies = append(bodies, object, `{"Else":[`+object+`,null]}`)
			}
		}
	}
	for _, body := range bodies {
		var want struct {
			If, Then, Else []v1Op            `json:",omitempty"`
			Tokens         map[string]string `json:",omitempty"`
		}
		got := want
		d := json.NewDecoder(strings.NewReader(body))
		d.DisallowUnknownFields()
		wantErr := d.Decode(&want)
		in, err := decodeTxn(strings.NewReader(body))
		must(t, json.Unmarshal([]byte(asJSON(t, in)), &got))
		if (err == nil) != (wantErr == nil) || err == nil && asJSON(t, got) != asJSON(t, want) {
			t.Errorf("%s: got %s, %v; want %s, %v", body, asJSON(t, got), err, asJSON(t, want), wantErr)
		}
	}
}

func asJSON[T any](t *testing.T, value T) string {
	text, err := json.Marshal(value)
	must(t, err)
	return string(text)
}
