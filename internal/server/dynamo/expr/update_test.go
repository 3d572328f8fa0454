package expr

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// changes describes how an item differs from the example.
func changes(item attr.Map) string {
	old, all := example(), example()
	maps.Copy(all, item)
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !attr.Equal(old[name], item[name]) {
			texts = append(texts, fmt.Sprintf("%s=%v", name, item[name]))
		}
	}
	return strings.Join(texts, " ")
}

var updates = map[string]string{
	"SET x = :a, #dot = :1":                               "a.b=1 x=a",
	"set n = s, s = n":                                    "n=abc s=2",
	"SET n = n + :1, x = :1 - n, y = (n - :3)":            "n=3 x=-1 y=-1",
	"SET x = if_not_exists(x, :10) + if_not_exists(n, y)": "x=12",
	"SET x = list_append(:l, m.j), y = list_append(if_not_exists(y, :l), list_append(m.j, :l))": "x=[3 2] y=[3 2 3]",
	"SET m.x = :a, m.j[0] = :3 REMOVE m.k":                                                      "m=map[j:[3] x:a]",
	"SET l[9] = :3, l[2] = :2, l[5] = :10":                                                      "l=[1 a 2 10 3]",
	"REMOVE l[0], l[2], l[7]":                                                                   "l=[a]",
	"REMOVE l[0] SET l[1] = l[0], l[2].k = :3":                                                  "l=[1 map[k:3]]",
	"REMOVE n, x, m.x":                                                                          "n=<nil>",
	"ADD n :10, x :1, m.k :1":                                                                   "m=map[j:[2] k:2] n=12 x=1",
	"ADD ss :ac, x :ab":                                                                         "ss={S [a b c]} x={S [a b]}",
	"DELETE ss :ac, x :ac, ns :ns":                                                              "ss={S [b]}",
	"DELETE ss :ab ADD n :1 REMOVE t SET z = :t":                                                "n=3 ss=<nil> t=<nil> z=true",
	"SET x = :deep":                                                                             fmt.Sprint("x=", deep(attr.MaxDepth)),
}

func TestUpdates(t *testing.T) {
	for text, want := range updates {
		item := example()
		if got := changes(must(must(exampleEnv().Update(text)).Apply(item))); got != want || changes(item) != "" {
			t.Errorf("%s changes %q, want %q; in its input it changes %q", text, got, want, changes(item))
		}
	}
	if got := must(new(Update).Apply(example())); changes(got) != "" {
		t.Errorf("the zero update changes %s", changes(got))
	}
	if got := must(must(exampleEnv().Update("ADD n :1")).Apply(nil)); !attr.Equal(got, attr.Map{"n": attr.Int(1)}) {
		t.Errorf("a missing item became %v", got)
	}
}

func TestPathsOfAnUpdate(t *testing.T) {
	u := must(exampleEnv().Update("SET m.k = s REMOVE l[0]"))
	got := fmt.Sprint(u.Touched().Of(example()), u.Written().Of(example()), new(Update).Written().Of(example()))
	if want := "map[l:[1] m:map[k:1]] map[m:map[k:1]] map[]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestUpdatesAreRefused(t *testing.T) {
	for want, texts := range map[string][]string{
		"Syntax error":                    {"n = :1", "SET", "SET n", "SET n = :1,", "SET :1 = n", "SET n = n + :1 + :1", "SET n = -:1", "ADD n s", "ADD n = :1", "DELETE ss", "REMOVE"},
		"only be used once":               {"SET a = :1 REMOVE b set c = :1"},
		"overlap":                         {"SET a = :1, a = :2", "SET a.b = :1 REMOVE a"},
		"conflict":                        {"REMOVE a.b, a[0]"},
		"Incorrect operand type":          {"ADD n :a", "ADD l :l", "DELETE n :1", "SET n = n + :a", "SET l = list_append(l, :1)"},
		"requires a document path":        {"SET n = if_not_exists(:1, :1)"},
		"Incorrect number of operands":    {"SET n = if_not_exists(n)", "SET l = list_append(l, l, l)"},
		"Invalid function name":           {"SET n = f(n, n)"},
		"not allowed to be used this way": {"SET n = size(s)"},
		"redundant parentheses":           {"SET n = ((n))"},
		"too many operators":              {"SET n = " + strings.Repeat("n+(", maxOperators) + "n+n" + strings.Repeat(")", maxOperators)},
	} {
		for _, text := range texts {
			_, err := exampleEnv().Update(text)
			wantRefusal(t, text, err, want)
		}
	}
}

func TestUpdatesFailOnTheItem(t *testing.T) {
	for want, texts := range map[string][]string{
		"does not exist in the item": {"SET a = x", "SET a = x + :1", "SET a = :1 + x", "SET a = if_not_exists(x, y)", "SET x = :1, y = x"},
		"incorrect data type":        {"SET a = s + :1", "SET a = n - s", "SET a = list_append(l, ss)", "ADD s :1", "ADD ss :ns", "DELETE ns :ab"},
		"invalid for update":         {"SET x.y = :1", "SET m[0] = :1", "SET l.k = :1", "SET l[7].k = :1", "REMOVE x.y", "ADD s.k :1"},
		"overflow":                   {"SET a = :huge + :huge"},
		"significant digits":         {"ADD n :huge"},
		"Nesting Levels":             {"SET m.x = :deep"},
		"maximum allowed size":       {"SET x = :half, y = :half", "SET x = :half, y = :half, w = :half"},
	} {
		for _, text := range texts {
			_, err := must(exampleEnv().Update(text)).Apply(example())
			wantRefusal(t, text, err, want)
		}
	}
}

func TestUpdateMayFillTheItem(t *testing.T) {
	item := attr.Map{"l": attr.List{attr.String(strings.Repeat("a", attr.MaxItemSize-8))}}
	got := must(must(exampleEnv().Update("SET l = list_append(if_not_exists(l, :l), :l)")).Apply(item))
	if got.Size() != attr.MaxItemSize {
		t.Errorf("the item has %d bytes", got.Size())
	}
}
