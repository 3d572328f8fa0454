package expr

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func decoded[T any](text string) T {
	v := new(T)
	return *must(v, json.Unmarshal([]byte(text), v))
}

func wantRefusal(t *testing.T, what string, err error, words string) {
	t.Helper()
	if !apierr.Is(err, apierr.Validation) || !strings.Contains(err.Error(), words) {
		t.Errorf("%.100s: got %.300v, want a refusal with %q", what, err, words)
	}
}

const exampleItem = `{"n":{"N":"2"},"s":{"S":"abc"},"b":{"B":"YWJj"},"t":{"BOOL":true},"z":{"NULL":true},"ss":{"SS":["a","b"]},"ns":{"NS":["1","2"]},
	"l":{"L":[{"N":"1"},{"S":"a"},{"M":{"k":{"N":"2"}}}]},"m":{"M":{"k":{"N":"1"},"j":{"L":[{"N":"2"}]}}},"a.b":{"S":"é𝄞"}}`

func example() attr.Map { return must(decoded[attr.JSONMap](exampleItem).Map()) }

// deep returns a value with some levels.
func deep(levels int) attr.Value {
	if levels == 1 {
		return attr.Null{}
	}
	return attr.List{deep(levels - 1)}
}

// exampleEnv has the placeholders of all examples.
func exampleEnv() *Env {
	e := must(NewEnv(map[string]string{"#dot": "a.b", "#n": "n"}, decoded[attr.JSONMap](`{
		":1":{"N":"1"},":2":{"N":"2.0"},":3":{"N":"3"},":10":{"N":"10"},":huge":{"N":"9e125"},":a":{"S":"a"},":bc":{"S":"bc"},":N":{"S":"N"},":SS":{"S":"SS"},
		":b":{"B":"YQ=="},":t":{"BOOL":true},":z":{"NULL":true},":ab":{"SS":["b","a"]},":ac":{"SS":["a","c"]},":ns":{"NS":["3"]},
		":l":{"L":[{"N":"3"}]},":m":{"M":{"k":{"N":"2"}}}}`)))
	e.values[":deep"], e.values[":half"] = deep(attr.MaxDepth), attr.String(strings.Repeat("a", attr.MaxItemSize/2-10))
	return e
}

// joined repeats a text with a separator.
func joined(text, separator string, count int) string {
	return strings.Join(slices.Repeat([]string{text}, count), separator)
}

func TestPlaceholdersAreRefused(t *testing.T) {
	long := func(length int) string { return strings.Repeat("a", length) }
	for _, x := range []struct {
		names  map[string]string
		values attr.JSONMap
		want   string
	}{
		{map[string]string{}, nil, "Names must not be empty"},
		{nil, attr.JSONMap{}, "Values must not be empty"},
		{map[string]string{"#": "a"}, nil, "Syntax error"},
		{map[string]string{":a": "a"}, nil, "Syntax error"},
		{nil, attr.JSONMap{":a-b": {}}, "Syntax error"},
		{map[string]string{"#" + long(maxPlaceholder): "a"}, nil, "too long"},
		{map[string]string{"#a": ""}, nil, "Empty attribute name"},
		{map[string]string{"#a": long(attr.MaxName + 1)}, nil, "too large"},
		{nil, attr.JSONMap{":a": {}}, "datatypes for key :a"},
		{map[string]string{"#a": "a"}, attr.JSONMap{":a": {S: new(long(maxSubstitutions - 4))}}, "together exceed"},
	} {
		_, err := NewEnv(x.names, x.values)
		wantRefusal(t, x.want, err, x.want)
	}
	if _, err := NewEnv(map[string]string{"#" + long(maxPlaceholder-1): long(attr.MaxName)}, nil); err != nil {
		t.Error(err)
	}
}

func TestEveryPlaceholderMustBeUsed(t *testing.T) {
	e := must(NewEnv(map[string]string{"#a": "a", "#b": "b"}, attr.JSONMap{":a": {S: new("")}}))
	wantRefusal(t, "at first", e.CheckUsed(), "Names unused in expressions: keys: {#a, #b}")
	must(e.Projection("#a, #b"))
	wantRefusal(t, "after the names", e.CheckUsed(), "Values unused in expressions: keys: {:a}")
	must(e.Update("SET a = :a"))
	if err := e.CheckUsed(); err != nil {
		t.Error(err)
	}
}

func TestReservedWords(t *testing.T) {
	if !slices.IsSorted(reservedWords) || len(slices.Compact(slices.Clone(reservedWords))) != 573 {
		t.Errorf("the list must have DynamoDB's 573 words in order, and has %d", len(reservedWords))
	}
}

var projections = map[string]string{
	"n, #dot":                       `{"n":{"N":"2"},"a.b":{"S":"é𝄞"}}`,
	"l[2].k, l[9], l[0]":            `{"l":{"L":[{"N":"1"},{"M":{"k":{"N":"2"}}}]}}`,
	"m . j [ 0 ], m.x":              `{"m":{"M":{"j":{"L":[{"N":"2"}]}}}}`,
	"x, m[0], l.k, s.k, ss[0]":      `{}`,
	"m.x, l[9]":                     `{}`,
	joined("a", ".", attr.MaxDepth): `{}`,
}

func TestProjections(t *testing.T) {
	for text, want := range projections {
		p := must(exampleEnv().Projection(text))
		if got := p.Of(example()); got == nil || !attr.Equal(got, must(decoded[attr.JSONMap](want).Map())) || p.Of(nil) != nil {
			t.Errorf("%s selects %s, want %s", text, got.AppendJSON(nil), want)
		}
	}
	var all *Projection
	if !attr.Equal(all.Of(example()), example()) || all.Attributes() != nil {
		t.Error("the nil projection must select all")
	}
	if got := must(exampleEnv().Projection("m.k, #dot, m.j")).Attributes(); !slices.Equal(got, []string{"a.b", "m"}) {
		t.Errorf("the attributes are %q", got)
	}
}

func TestProjectionsAreRefused(t *testing.T) {
	for want, texts := range map[string][]string{
		"Invalid ProjectionExpression: The expression can not be empty": {"", " \t\r\n"},
		"Expression size":                 {strings.Repeat("a", maxExpression+1)},
		"Syntax error":                    {"a,", "a.", "a[", "a[]", "a[-1]", "a[b]", "a[0", "[0]", "1a", "_a", "#", ":a", "é", "and", "a)", "name, !"},
		`token: "b", near: "a b c"`:       {"a b c d"},
		"reserved keyword: Name":          {"Name", "a.Name"},
		"not defined; attribute name: #x": {"#x"},
		"allowable range":                 {"a[2147483648]"},
		"too many nesting levels":         {joined("a", ".", attr.MaxDepth+1)},
		"overlap":                         {"n, #n", "a, a.b", "a.b, a", "a[0].b, a[00]"},
		"conflict":                        {"a.b, a[0]", "a[0].b, a[0][0]"},
		"one: [a, [1]], path two: [a, b]": {"a[1], a.b"},
	} {
		for _, text := range texts {
			_, err := exampleEnv().Projection(text)
			wantRefusal(t, text, err, want)
		}
	}
	must(exampleEnv().Projection(strings.Repeat("a", maxExpression)))
}
