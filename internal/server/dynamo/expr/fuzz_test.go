package expr

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// perPathByte allows for the two trees of an update, in which each step of two bytes is a node with a map.
const perPathByte = 1024

// onItem passes the stored item, or else the example, to a function that must not change it.
func onItem(t *testing.T, stored []byte, use func(attr.Map)) {
	item, err := attr.Decode(stored)
	if err != nil || attr.Depth(item) > attr.MaxDepth+1 {
		item = example()
	}
	before := attr.Encode(item)
	use(item)
	if !bytes.Equal(attr.Encode(item), before) {
		t.Fatalf("the item became %v", item)
	}
}

// fuzzParser fuzzes a parser, and checks what it accepts on an item.
func fuzzParser[T any](f *testing.F, limit allocs.Limit, parse func(string) (*T, error), check func(*testing.T, *T, attr.Map)) {
	f.Fuzz(func(t *testing.T, text string, stored []byte) {
		var parsed *T
		var err error
		allocs.Check(t, len(text), limit, func() { parsed, err = parse(text) })
		if err != nil {
			wantRefusal(t, text, err, "")
			return
		}
		onItem(t, stored, func(item attr.Map) { check(t, parsed, item) })
	})
}

func checkCondition(t *testing.T, c *Condition, item attr.Map) {
	holds, err := c.Evaluate(item)
	if err != nil || c == nil {
		return
	}
	read := attr.Map{}
	for _, name := range c.Attributes() {
		if item[name] != nil {
			read[name] = item[name]
		}
	}
	if must(c.Evaluate(read)) != holds {
		t.Fatalf("the condition reads more than %q", c.Attributes())
	}
	if _, err := c.KeyTerms(); err != nil {
		wantRefusal(t, "KeyTerms", err, "")
	}
}

func checkUpdate(t *testing.T, u *Update, item attr.Map) {
	got, err := u.Apply(item)
	if err != nil {
		wantRefusal(t, "Apply", err, "")
		return
	}
	again, err := attr.Decode(attr.Encode(got))
	if err != nil || !attr.Equal(again, got) || got.Size() > attr.MaxItemSize || attr.Depth(got) > attr.MaxDepth+1 {
		t.Fatalf("the result %v is not a valid item: %v", got, err)
	} else if !attr.Equal(must(u.Apply(item)), got) {
		t.Fatal("the update has two results")
	}
	for name, v := range item {
		if u.touched.paths.children[step{name: name}] == nil && !attr.Equal(got[name], v) {
			t.Fatalf("the update changes %s, which it does not name", name)
		}
	}
	checkProjection(t, u.Touched(), item)
	checkProjection(t, u.Written(), got)
}

func checkProjection(t *testing.T, p *Projection, item attr.Map) {
	if got := p.Of(item); got == nil || got.Size() > item.Size() || attr.Depth(got) > attr.Depth(item) {
		t.Fatalf("the projection of %v is %v", item, got)
	}
}

func FuzzCondition(f *testing.F) {
	for _, text := range append(conditions[true], conditions[false]...) {
		f.Add(text, attr.Encode(example()))
	}
	e := exampleEnv()
	// A message may quote the longest constant.
	fuzzParser(f, allocs.Limit{PerByte: 512, Fixed: 2 << 20}, func(text string) (*Condition, error) { return e.Condition("C", text) }, checkCondition)
}

func FuzzUpdate(f *testing.F) {
	for text := range updates {
		f.Add(text, attr.Encode(example()))
	}
	fuzzParser(f, allocs.Limit{PerByte: perPathByte, Fixed: allocs.Text.Fixed}, exampleEnv().Update, checkUpdate)
}

func FuzzProjection(f *testing.F) {
	for text := range projections {
		f.Add(text, attr.Encode(example()))
	}
	fuzzParser(f, allocs.Limit{PerByte: perPathByte, Fixed: allocs.Text.Fixed}, exampleEnv().Projection, checkProjection)
}

func FuzzLegacy(f *testing.F) {
	for _, text := range append(legacyConditions[true], `["n","l"]`) {
		f.Add(text, attr.Encode(example()))
	}
	for text := range legacyUpdates {
		f.Add(text, attr.Encode(example()))
	}
	f.Fuzz(func(t *testing.T, text string, stored []byte) {
		var conditions LegacyConditions
		var updates LegacyUpdates
		var names []string
		// What is decoded before an error serves as well.
		_, _, _ = json.Unmarshal([]byte(text), &conditions), json.Unmarshal([]byte(text), &updates), json.Unmarshal([]byte(text), &names)
		allocs.Check(t, len(text), allocs.Limit{PerByte: perPathByte, Fixed: allocs.Text.Fixed}, func() {
			_, _ = conditions.Condition("")
			_, _ = updates.Update()
			_, _ = LegacyProjection(names)
		})
		onItem(t, stored, func(item attr.Map) {
			if c, err := conditions.Condition(""); err == nil {
				checkCondition(t, c, item)
			}
			if u, err := updates.Update(); err == nil {
				checkUpdate(t, u, item)
			}
			if p, err := LegacyProjection(names); err == nil {
				checkProjection(t, p, item)
			}
		})
	})
}
