package expr

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

const one, two, letter = `{"N":"1"}`, `{"N":"2"}`, `{"S":"a"}`

func compared(name, operator string, values ...string) string {
	return `{"` + name + `":{"ComparisonOperator":"` + operator + `","AttributeValueList":[` + strings.Join(values, ",") + `]}}`
}

var legacyConditions = map[bool][]string{
	true: {
		`{}`, `{"n":{"Value":` + two + `}}`, `{"n":{"Exists":true,"Value":` + two + `},"x":{"Exists":false}}`, `{"n":{"ComparisonOperator":"GT","Value":` + one + `}}`,
		compared("n", "EQ", two), compared("x", "NE", two), compared("n", "LE", two), compared("n", "GE", two), compared("s", "GT", letter), compared("n", "LT", `{"N":"10"}`),
		compared("n", "BETWEEN", one, two), compared("n", "IN", one, two), compared("x", "NULL"), compared("z", "NOT_NULL"), compared("a.b", "NOT_NULL"),
		compared("s", "BEGINS_WITH", letter), compared("l", "CONTAINS", one), compared("ss", "NOT_CONTAINS", one),
	},
	false: {
		`{"n":{"Value":` + one + `}}`, `{"n":{"Exists":false},"x":{"Exists":false}}`, compared("n", "NE", two), compared("n", "LT", two), compared("n", "GT", two),
		compared("n", "IN", one), compared("z", "NULL"), compared("m.k", "NOT_NULL"), compared("ss", "NOT_CONTAINS", letter),
		compared("x", "NOT_CONTAINS", letter),
	},
}

func TestLegacyConditions(t *testing.T) {
	for want, texts := range legacyConditions {
		for _, text := range texts {
			if must(must(decoded[LegacyConditions](text).Condition("")).Evaluate(example())) != want {
				t.Errorf("%s is not %v", text, want)
			}
		}
	}
	mixed := decoded[LegacyConditions](`{"n":{"Exists":false},"x":{"Exists":false}}`)
	if !must(must(mixed.Condition("OR")).Evaluate(example())) || must(must(mixed.Condition("AND")).Evaluate(example())) {
		t.Error("the ConditionalOperator is ignored")
	}
}

// numbered returns an object with some equal fields.
func numbered(count int, value string) string {
	var fields []string
	for i := range count {
		fields = append(fields, `"`+strconv.Itoa(i)+`":`+value)
	}
	return "{" + strings.Join(fields, ",") + "}"
}

var longName = strings.Repeat("a", attr.MaxName+1)

func TestLegacyConditionsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		compared("", "NULL"):                                  "Empty attribute name",
		compared(longName, "NULL"):                            "too large",
		`{"n":{"Value":` + one + `,"AttributeValueList":[]}}`: "Value and AttributeValueList",
		`{"n":{"Exists":true,"ComparisonOperator":"NULL"}}`:   "Exists and ComparisonOperator",
		`{"n":{"AttributeValueList":[]}}`:                     "only be used with a ComparisonOperator",
		`{"n":{"Exists":false,"Value":` + one + `}}`:          "Exists is false",
		`{"n":{"Exists":true}}`:                               "must be provided",
		`{"n":{}}`:                                            "must be provided",
		compared("n", "eq", one):                              "Unknown ComparisonOperator",
		compared("n", "EQ"):                                   "number of argument",
		compared("n", "NULL", one):                            "number of argument",
		compared("n", "IN", joined(one, ",", maxChoices+1)):   "number of argument",
		compared("n", "EQ", `{}`):                             "is empty",
		compared("n", "LT", `{"BOOL":true}`):                  "not valid for BOOL",
		compared("n", "BEGINS_WITH", one):                     "not valid for N",
		compared("n", "CONTAINS", `{"SS":["a"]}`):             "not valid for SS",
		compared("n", "BETWEEN", two, one):                    "upper bound",
		compared("n", "BETWEEN", one, letter):                 "same data type",
		numbered(maxOperators+1, `{"Exists":false}`):          "at most 300",
	} {
		_, err := decoded[LegacyConditions](text).Condition("")
		wantRefusal(t, text, err, want)
	}
	_, err := decoded[LegacyConditions](compared("n", "NULL")).Condition("OR")
	wantRefusal(t, "OR of one", err, "two or more")
}

var legacyUpdates = map[string]string{
	`{}`: "",
	`{"n":{"Value":` + letter + `},"m.k":{"Action":"PUT","Value":` + one + `}}`:             "m.k=1 n=a",
	`{"n":{"Action":"DELETE"},"ss":{"Action":"DELETE","Value":{"SS":["a"]}}}`:               "n=<nil> ss={S [b]}",
	`{"n":{"Action":"ADD","Value":` + one + `},"ss":{"Action":"ADD","Value":{"SS":["c"]}}}`: "n=3 ss={S [a b c]}",
	`{"l":{"Action":"ADD","Value":{"L":[` + two + `]}}}`:                                    "l=[1 a map[k:2] 2]",
}

func TestLegacyUpdates(t *testing.T) {
	for text, want := range legacyUpdates {
		if got := changes(must(must(decoded[LegacyUpdates](text).Update()).Apply(example()))); got != want {
			t.Errorf("%s changes %q, want %q", text, got, want)
		}
	}
	for text, want := range map[string]string{
		`{"":{"Action":"DELETE"}}`:                        "Empty attribute name",
		`{"n":{"Value":{}}}`:                              "is empty",
		`{"n":{"Action":"REMOVE"}}`:                       "Only DELETE",
		`{"n":{"Action":"SET","Value":` + one + `}}`:      "Unknown Action",
		`{"n":{"Action":"ADD","Value":` + letter + `}}`:   "not supported for the type S",
		`{"n":{"Action":"DELETE","Value":` + one + `}}`:   "not supported for the type N",
		numbered(maxLegacyNames+1, `{"Action":"DELETE"}`): "at most",
	} {
		_, err := decoded[LegacyUpdates](text).Update()
		wantRefusal(t, text, err, want)
	}
}

func TestLegacyProjection(t *testing.T) {
	got := must(LegacyProjection([]string{"n", "m.k"})).Of(example())
	if !attr.Equal(got, attr.Map{"n": attr.Int(2)}) || must(LegacyProjection(nil)) != nil {
		t.Errorf("the projection selects %v", got)
	}
	for want, names := range map[string][]string{
		"must not be empty": {}, "Empty attribute name": {""}, "too large": {longName}, "Duplicate": {"a", "a"},
		"can have at most": slices.Repeat([]string{"a"}, maxLegacyNames+1),
	} {
		_, err := LegacyProjection(names)
		wantRefusal(t, want, err, want)
	}
}
