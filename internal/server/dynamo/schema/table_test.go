package schema

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantRefusal(t *testing.T, err error, words string) {
	t.Helper()
	if !apierr.Is(err, apierr.Validation) || !strings.Contains(err.Error(), words) {
		t.Errorf("got %v, want a refusal with %q", err, words)
	}
}

// example has a value in every field.
func example() *Table {
	p, s, g, n, b := Attribute{"p", "S"}, Attribute{"s", "N"}, Attribute{"g", "S"}, Attribute{"n", "N"}, Attribute{"b", "B"}
	return &Table{
		Format: Format, Version: "v", Name: "t", ID: "id", Created: 7, Key: Key{[]Attribute{p}, []Attribute{s}},
		Indexes: []Index{
			{Name: "local", ID: "aaaaaaaa", Local: true, Key: Key{[]Attribute{p}, []Attribute{b}}, Projection: KeysOnly, State: Active},
			{
				Name: "global", ID: "bbbbbbbb", Key: Key{[]Attribute{g, n}, []Attribute{b, s}}, Projection: Include, Included: []string{"i", "j"},
				State: Active, Capacity: Capacity{Warm: Units{8, 9}},
			},
		},
		TTL: "e", FormerTTL: "f", Settling: true, Deleting: true, Protected: true, Tags: map[string]string{"k": "w"},
		OnDemand: true, Class: "STANDARD", Capacity: Capacity{Units{1, 2}, Units{3, 4}, Units{5, 6}},
	}
}

// storedExample is in a stored format, which must never change.
const storedExample = `{"format":1,"version":"v","name":"t","id":"id","created":7,` +
	`"key":{"partition":[{"name":"p","type":"S"}],"sort":[{"name":"s","type":"N"}]},"indexes":[` +
	`{"name":"local","id":"aaaaaaaa","local":true,"key":{"partition":[{"name":"p","type":"S"}],"sort":[{"name":"b","type":"B"}]},` +
	`"projection":"KEYS_ONLY","state":"ACTIVE"},{"name":"global","id":"bbbbbbbb",` +
	`"key":{"partition":[{"name":"g","type":"S"},{"name":"n","type":"N"}],"sort":[{"name":"b","type":"B"},{"name":"s","type":"N"}]},` +
	`"projection":"INCLUDE","included":["i","j"],"state":"ACTIVE","capacity":{"warm":{"read":8,"write":9}}}],` +
	`"ttl":"e","former_ttl":"f","settling":true,"deleting":true,"protected":true,"tags":{"k":"w"},"on_demand":true,"class":"STANDARD",` +
	`"capacity":{"provisioned":{"read":1,"write":2},"maximum":{"read":3,"write":4},"warm":{"read":5,"write":6}}}`

func TestStoredSchema(t *testing.T) {
	if got := string(example().Encode()); got != storedExample {
		t.Errorf("the schema is stored as\n%s, want\n%s", got, storedExample)
	}
	if got := must(Decode([]byte(storedExample))); !reflect.DeepEqual(got, example()) {
		t.Errorf("the schema is read as %+v", got)
	}
	for _, state := range []State{"CREATING", "DELETING"} {
		table := must(Decode([]byte(strings.Replace(storedExample, "ACTIVE", string(state), 1))))
		if table.Pending() != table.Index("local") || example().Pending() != nil {
			t.Errorf("the index that is %s must be pending, and no other", state)
		}
	}
}

func TestDecodeRefuses(t *testing.T) {
	const attribute = `{"name":"x","type":"S"},`
	for _, change := range [][2]string{
		{`{`, ``}, {`"format":1`, `"format":2`}, {`"created":7`, `"created":"7"`}, {`"version":"v"`, `"version":""`},
		{`"partition"`, `"x"`}, {`"partition":[`, `"partition":[` + attribute}, {`"sort":[`, `"sort":[` + attribute}, {`"type":"N"`, `"type":"L"`},
		{`"type":"B"`, `"type":""`}, {`ACTIVE`, `UPDATING`}, {`aaaaaaaa`, `a`}, {`aaaaaaaa`, `aaa/aaaa`}, {`"partition":[{"name":"g"`, `"x":[{"name":"g"`},
	} {
		if _, err := Decode([]byte(strings.Replace(storedExample, change[0], change[1], 1))); err == nil {
			t.Errorf("a schema with %s for %s is accepted", change[1], change[0])
		}
	}
}

func TestCloneSharesNothing(t *testing.T) {
	table := example()
	clone := table.Clone()
	if !reflect.DeepEqual(clone, table) {
		t.Errorf("the clone is %+v", clone)
	}
	clone.Tags["k"], clone.Indexes[1].Included[0], clone.Key.Sort[0].Name = "", "", ""
	if !reflect.DeepEqual(table, example()) {
		t.Errorf("the original became %+v", table)
	}
}

func TestAttributesAreListedOnce(t *testing.T) {
	want := []Attribute{{"p", attr.TypeString}, {"s", attr.TypeNumber}, {"b", attr.TypeBinary}, {"g", attr.TypeString}, {"n", attr.TypeNumber}}
	if got := example().Attributes(); !slices.Equal(got, want) {
		t.Errorf("the attributes are %v", got)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(storedExample))
	// Two bytes of a list can become an Index of 176, and the list grows about five times over.
	limit := allocs.Limit{PerByte: 640, Fixed: allocs.Text.Fixed}
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, limit, raw, func(raw []byte) { _, _ = Decode(raw) })
		table, err := Decode(raw)
		if err != nil {
			return
		}
		if again, err := Decode(table.Encode()); err != nil || !reflect.DeepEqual(again, table) || !bytes.Equal(table.Clone().Encode(), table.Encode()) {
			t.Fatalf("%+v became %+v: %v", table, again, err)
		}
		if row, err := table.RowOfItem(item()); err == nil {
			table.EntryChanges(row, nil, item())
		}
	})
}
