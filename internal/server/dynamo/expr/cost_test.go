package expr

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// expensive is one of the most expensive expressions that fit the limits of a request.
type expensive struct {
	run     func() error // parses it, and evaluates it on one item
	refusal string       // empty if it succeeds
}

func expensiveExpressions() map[string]expensive {
	text := func(length int) attr.Value { return attr.String(strings.Repeat("é", length/2)) }
	list := func(length int) attr.Value { return slices.Repeat(attr.List{attr.String("")}, length) }
	set := func(count, first int) attr.Value {
		s := attr.Set{Of: attr.TypeString}
		for i := range count {
			s.Members = append(s.Members, strconv.Itoa(100000+first+i))
		}
		return s
	}
	wide := func(last bool) attr.Value {
		m := attr.Map{"": attr.Bool(last)}
		for i := range 30000 {
			m[strconv.FormatInt(int64(i), 36)] = attr.Null{}
		}
		return m
	}
	each := func(format string, count int) string {
		var all []string
		for i := range count {
			all = append(all, fmt.Sprintf(format, i))
		}
		return strings.Join(all, ",")
	}
	e := exampleEnv()
	e.names["#l"] = strings.Repeat("a", attr.MaxName)
	e.values[":text"], e.values[":set"], e.values[":some"] = text(2<<20-9), set(340000, 1), set(60000, 1)
	condition := func(text string, item attr.Map) func() error {
		return func() error {
			c, err := e.Condition("C", text)
			if err == nil {
				_, err = c.Evaluate(item)
			}
			return err
		}
	}
	update := func(text string, item attr.Map) func() error {
		return func() error {
			u, err := e.Update(text)
			if err == nil {
				_, err = u.Apply(item)
			}
			return err
		}
	}
	const large = "maximum allowed size"
	appends := "SET a=" + strings.Repeat("list_append(a,", 270) + "a" + strings.Repeat(")", 270)
	return map[string]expensive{
		"open brackets":       {condition(strings.Repeat("(", maxExpression), nil), "Syntax error"},
		"deep brackets":       {condition(strings.Repeat("(", 2000)+"a=b"+strings.Repeat(")", 2000), nil), "redundant"},
		"size of a constant":  {condition(joined("a=size(:text)", " OR ", 100), nil), tooExpensive},
		"size of a string":    {condition(joined("size(a)=b", " OR ", 100), attr.Map{"a": text(409000)}), tooExpensive},
		"equal maps":          {condition(joined("a IN("+joined("b", ",", 100)+")", "OR ", 19), attr.Map{"a": wide(true), "b": wide(false)}), tooExpensive},
		"searches of a list":  {condition(joined("contains(a,:a)", "OR ", 150), attr.Map{"a": list(409000)}), tooExpensive},
		"search of a list":    {condition("contains(a,:a)", attr.Map{"a": list(409000)}), ""},
		"searches of a set":   {condition(joined("contains(a,:a)", "OR ", 150), attr.Map{"a": set(60000, 0)}), ""},
		"search for a string": {condition("contains(a,:half)", attr.Map{"a": text(409000)}), tooExpensive},
		"long names":          {update("REMOVE "+joined("#l", ".", 32)+","+joined("#l", ",", 1300), nil), "overlap"},
		"many paths":          {update("REMOVE "+each("a%d"+strings.Repeat(".a", 31), 60), nil), "invalid for update"},
		"many copies":         {update("SET "+each("a%d=a", 500), attr.Map{"a": wide(true)}), large},
		"large union":         {update("ADD a :set", attr.Map{"a": set(60000, 0)}), large},
		"many additions":      {update("ADD "+each("a%d :some", 350), nil), large},
		"large difference":    {update("DELETE a :set", attr.Map{"a": set(60000, 0)}), ""},
		"repeated element":    {update(appends, attr.Map{"a": attr.List{list(409000)}}), large},
		"repeated copies":     {update(strings.Replace(appends, ",a)", ",b)", 1), attr.Map{"a": attr.List{}, "b": list(409000)}), large},
	}
}

func TestExpensiveExpressionsAreBounded(t *testing.T) {
	for name, x := range expensiveExpressions() {
		t.Run(name, func(t *testing.T) {
			var err error
			allocs.Check(t, 0, allocs.Limit{Fixed: 32 << 20}, func() { err = x.run() })
			if x.refusal != "" {
				wantRefusal(t, name, err, x.refusal)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
}

func BenchmarkExpensiveExpressions(b *testing.B) {
	for name, x := range expensiveExpressions() {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_ = x.run() // the test checks the outcome
			}
		})
	}
}
