package records

import (
	"fmt"
	"strings"
	"testing"
	"testing/iotest"
)

// readBothWays describes the records, the error and the warnings of a text, which must not depend on how it arrives.
func readBothWays(t *testing.T, text string, o Options) string {
	var warnings []string
	o.Warn = func(message string) { warnings = append(warnings, message) }
	got, err := readAll(strings.NewReader(text), o)
	whole := fmt.Sprint(got, err, warnings)
	warnings = nil
	got, err = readAll(iotest.OneByteReader(strings.NewReader(text)), o)
	if bytewise := fmt.Sprint(got, err, warnings); bytewise != whole {
		t.Errorf("%q gives %s at once, and %s byte by byte", text, whole, bytewise)
	}
	return whole
}

func TestShortRows(t *testing.T) {
	const ann = `1={"id":"1","name":"Ann","city":"Köln"}`
	for rows, want := range map[string]string{
		"1,Ann,Köln\n2,Bo":        "[" + ann + " line 3: the row seems cut off: the input ends after 2 of its 3 cells",
		"1,Ann,Köln\n2":           "[" + ann + " line 3: the row seems cut off",
		"1,Ann,Köln\n2,J\xc3":     "[" + ann + " line 3: the row seems cut off",
		"1,Ann,Köln\n2,\"B\nob\"": "[" + ann + " line 3: the row seems cut off",
		"1,Ann,Köln\n2,\"B\nob":   "[" + ann + "] stop at line 3: the input ends inside a quoted cell",
		"1,Ann,Köln\n2,\"B\"o,\n": `[` + ann + `] stop at line 3: extraneous or missing "`,
		"1,Ann,Köln":              "[" + ann + "] <nil> []",
		"1,Ann,Köln\n,":           "[" + ann + "] <nil> []",
		"2,Bob,":                  `[2={"id":"2","name":"Bob","city":""}] <nil> []`,
		"2,Bob\n":                 "[line 2: the row has only 2 of 3 cells",
		"2\n3\n1,Ann,Köln":        "an empty one) " + ann + "] <nil> []",
	} {
		for _, newline := range []string{"\n", "\r\n", "\r"} {
			text := strings.ReplaceAll("id,name,city\n"+rows, "\n", newline)
			if got := readBothWays(t, text, Options{KeyField: "id"}); !strings.Contains(got, want) {
				t.Errorf("%q gives %s, want %s", text, got, want)
			}
		}
	}
	if got := readBothWays(t, "key,value,note\na,1,x\nb,10", Options{}); !strings.HasPrefix(got, "[a=1 line 3: the row seems cut off") {
		t.Errorf("a value that may be cut off gives %s", got)
	}
}

func TestErrorsInJSONNameTheLineAndTheCause(t *testing.T) {
	const record = `{"n":1,"key":"a"}`
	for text, want := range map[string]string{
		"# exported today\n" + record + "\n":    "[line 1: not a JSON object but a comment, which JSON does not allow a=" + record + "] <nil>",
		"\n// exported\n[\n" + record + "\n]\n": "[line 2: not a JSON object but a comment",
		"Exported today\n" + record + "\n":      "[line 1: not a JSON object a=" + record + "] <nil>",
		record + "\n-- the end\n":               "line 2: not a JSON object but a comment",
		record + "\n" + `{"key":"b","n":[1,`:    "line 2: the JSON is cut off",
		record + "\n" + `{"key":"b"`:            "line 2: the JSON is cut off",
		"# made by\n{\"v\":1}\nkey,n\na,1\n":    `[a={"key":"a","n":"1"}] <nil>`,
		"# exported today\nid,n\n1,2\n":         `no CSV header with the column "key"`,
	} {
		if got := readBothWays(t, text, Options{KeyField: "key"}); !strings.Contains(got, want) {
			t.Errorf("%q gives %s, want %s", text, got, want)
		}
	}
	if got := readBothWays(t, "# exported today\n"+first, Options{}); !strings.HasPrefix(got, "[line 1: not a JSON object but a comment") {
		t.Errorf("without a key field, a comment gives %s", got)
	}
}
