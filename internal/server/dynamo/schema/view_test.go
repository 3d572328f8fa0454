package schema

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/expr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func names(m attr.Map) string { return strings.Join(slices.Sorted(maps.Keys(m)), "") }

func TestOnlyActiveIndexesAreRead(t *testing.T) {
	table := example()
	table.Indexes[0].State, table.Indexes[1].State = Deleting, Creating
	for index, want := range map[string]string{"other": "does not have", "local": "does not have", "global": "backfilling"} {
		_, err := table.View(index)
		wantRefusal(t, err, want)
	}
}

func TestViews(t *testing.T) {
	for index, want := range map[string]struct{ key, shown string }{"": {"ps", "bginpsx"}, "local": {"bps", "bps"}, "global": {"bgnps", "bginps"}} {
		v := must(example().View(index))
		if names(v.KeyOf(item())) != want.key || names(v.Project(item())) != want.shown || v.Global() != (index == "global") {
			t.Errorf("view %q has the key %v, and shows %v", index, v.KeyOf(item()), v.Project(item()))
		}
		for name := range item() {
			if v.Shows(name) != strings.Contains(want.shown, name) {
				t.Errorf("view %q is wrong about %s", index, name)
			}
		}
		for _, key := range []attr.Map{item(), v.KeyOf(with("p", nil)), v.KeyOf(with("s", attr.Null{}))} {
			_, err := v.Position(key)
			wantRefusal(t, err, "starting key is invalid")
		}
	}
	_, err := must(example().View("local")).Position(attr.Map{"p": attr.String("a"), "s": attr.Int(1)})
	wantRefusal(t, err, "starting key is invalid")
}

func TestQueriesAreRefused(t *testing.T) {
	env := must(expr.NewEnv(nil, attr.JSONMap{":s": {S: new("a")}, ":n": {N: new("1")}, ":b": {B: []byte{1}}, ":empty": {S: new("")}}))
	for _, x := range [][3]string{
		{"", "s = :n", "missed key schema element: p"},
		{"", "p = :s AND x = :n", "missed key schema element: s"},
		{"", "p = :s AND s > :n AND s < :n", "one condition per key"},
		{"", "p = :s AND s = :n AND x = :n", "not supported"},
		{"", "p > :s", "not supported"},
		{"", "p = :n", "does not match schema type"},
		{"", "p = :s AND begins_with(s, :s)", "does not match schema type"},
		{"", "p = :empty", "empty string"},
		{"global", "g = :s", "missed key schema element: n"},
		{"global", "g = :s AND n > :n", "not supported"},
		{"global", "g = :s AND n = :n AND s = :n", "missed key schema element: b"},
		{"global", "g = :s AND n = :n AND b > :b AND s = :n", "not supported"},
	} {
		_, err := must(example().View(x[0])).Query(must(must(env.Condition("C", x[1])).KeyTerms()))
		wantRefusal(t, err, x[2])
	}
}

// sortConditions are all forms of a condition on the sort key a, or a and b. The partition key is p, or p and q.
var sortConditions = func() (all []string) {
	for _, form := range []string{"@ = :@", "@ < :@", "@ <= :@", "@ > :@", "@ >= :@", ":@ < @", "@ BETWEEN :@ AND :@2", "begins_with(@, :@)"} {
		all = append(all, " AND "+strings.ReplaceAll(form, "@", "a"), " AND a = :a AND "+strings.ReplaceAll(form, "@", "b"))
	}
	return append(all, "")
}()

// fuzzedKeys makes an item and placeholders from texts that "|" separates. An attribute is a number if all of its texts are.
func fuzzedKeys(own, low, high string) (key []Attribute, item attr.Map, values attr.JSONMap) {
	item, values = attr.Map{}, attr.JSONMap{}
	for i, name := range []string{"p", "q", "a", "b"} {
		var numbers, binaries []attr.JSON
		for _, all := range []string{own, low, high} {
			text := strings.SplitN(all+"|1|1|1|1", "|", 5)[i]
			binaries = append(binaries, attr.JSON{B: append([]byte{}, text...)})
			if _, err := attr.ParseNumber(text); err == nil {
				numbers = append(numbers, attr.JSON{N: &text})
			}
		}
		given := binaries
		if len(numbers) == len(binaries) {
			given = numbers
		}
		item[name], values[":"+name], values[":"+name+"2"] = must(given[0].Value()), given[1], given[2]
		key = append(key, Attribute{name, item[name].Type()})
	}
	return key, item, values
}

// FuzzRows checks the row of an item, in a table and in an index, against every form of query and against a scan's segments.
func FuzzRows(f *testing.F) {
	f.Add("p|q|a\x00|\xff", "p|q|a|\xff", "p|q|b|\xff\xff", uint32(0))
	f.Add("p|q|-1|-1.5", "p|q|-1.0|-1", "p|q|0|2", uint32(6))
	f.Add("1|2|\xff|a/", "1|2|\xff|a", "1|2|\xff|a/", uint32(999_999))
	f.Add("ab|c|1|1", "a|bc|1|1", "a|b|1|1", uint32(1))
	f.Add("p|q|\x00\x01|0", "p|q|\x00|0", "p|q|\x00\x01|0", uint32(2))
	routes := &shard.Table{Separator: Separator, RouteDepth: 1}
	f.Fuzz(func(t *testing.T, own, low, high string, segments uint32) {
		key, item, values := fuzzedKeys(own, low, high)
		env := must(expr.NewEnv(nil, values))
		table := &Table{Key: Key{key[:1], key[2:3]}}
		for partition, v := range map[string]View{"p = :p": {table, nil}, "q = :q AND p = :p": {table, &Index{ID: "aaaaaaaa", Key: Key{key[:2], key[2:]}}}} {
			var row []byte
			allocs.Check(t, len(own), allocs.Default, func() { row, _ = v.Position(v.KeyOf(item)) })
			if row == nil {
				continue
			} else if len(row) >= 5<<10 {
				t.Fatalf("the key has %d bytes", len(row))
			}
			checkSegments(t, v, row, int64(segments%1_000_000)+1)
			for _, sort := range sortConditions {
				c, err := env.Condition("C", partition+sort)
				if err != nil {
					continue
				}
				rows, err := v.Query(must(c.KeyTerms()))
				if err != nil && sort == "" && must(c.Evaluate(item)) {
					t.Fatalf("the item's partition is refused: %v", err)
				} else if err == nil && (rows.Contains(row) != must(c.Evaluate(item)) || len(rows.End) == 0 || !routes.InOneRoute(rows.Key, rows.End)) {
					t.Fatalf("%s%s reads %q, and the row is %q", partition, sort, rows, row)
				}
			}
		}
	})
}

// checkSegments finds the segment of a row. All that it passes must be adjacent to the next, and not empty.
func checkSegments(t *testing.T, v View, row []byte, total int64) {
	if !bytes.Equal(v.Segment(total-1, total).End, v.Segment(0, 1).End) {
		t.Fatalf("the last of %d segments ends early", total)
	}
	for first, end := int64(0), total; first < end; {
		middle := (first + end) / 2
		segment := v.Segment(middle, total)
		switch {
		case segment.Empty(), middle+1 < total && !bytes.Equal(segment.End, v.Segment(middle+1, total).Key):
			t.Fatalf("segment %d of %d is %q", middle, total, segment)
		case segment.Contains(row):
			return
		case bytes.Compare(row, segment.Key) < 0:
			end = middle
		default:
			first = middle + 1
		}
	}
	t.Fatalf("none of %d segments has %q", total, row)
}
