package dynamo_test

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
)

// itemSource draws items with all types of attributes.
type itemSource struct{ *rand.Rand }

func (s itemSource) text() string {
	parts := []rune("abZ \"\\/\x00\n\x1f\x7f<é\u2028\ufffd𝄞")
	var b strings.Builder
	for range s.IntN(1 << s.IntN(8)) {
		b.WriteRune(parts[s.IntN(len(parts))])
	}
	return b.String()
}

func (s itemSource) number() attr.Number {
	for {
		text := []string{"", "-"}[s.IntN(2)]
		for range 1 + s.IntN([]int{3, 20, 38}[s.IntN(3)]) {
			text += fmt.Sprint(s.IntN(10))
		}
		exponent := []int{0, s.IntN(9) - 4, s.IntN(300) - 170}[s.IntN(3)]
		if n, err := attr.ParseNumber(fmt.Sprint(text, "e", exponent)); err == nil {
			return n
		}
	}
}

// value returns one of a type, with at most so many levels within it.
func (s itemSource) value(t attr.Type, levels int) attr.Value {
	switch t {
	case attr.TypeString:
		return attr.String(s.text())
	case attr.TypeNumber:
		return s.number()
	case attr.TypeBinary:
		return attr.Binary(strings.ReplaceAll(s.text(), "a", "\xff"))
	case attr.TypeBool:
		return attr.Bool(s.IntN(2) == 0)
	case attr.TypeNull:
		return attr.Null{}
	case attr.TypeMap:
		return s.attributes(levels)
	case attr.TypeList:
		list := attr.List{}
		for range s.count(levels) {
			list = append(list, s.element(levels))
		}
		return list
	}
	set := attr.Set{Of: t[:1]}
	for range 1 + s.count(1) {
		member, _ := attr.Scalar(s.value(set.Of, 0))
		set = set.Union(attr.Set{Members: []string{member}})
	}
	return set
}

// count is sometimes over 23, from where CBOR needs a further byte for it.
func (s itemSource) count(levels int) int {
	if levels == 0 {
		return 0
	}
	return s.IntN([]int{3, 5, 5, 30}[s.IntN(4)])
}

func (s itemSource) element(levels int) attr.Value {
	return s.value(attr.Types[s.IntN(len(attr.Types))], levels-1)
}

func (s itemSource) attributes(levels int) attr.Map {
	m := attr.Map{}
	for range s.count(levels) {
		m[s.text()] = s.element(levels)
	}
	return m
}

// item returns one for the table of createForScans. Some have the greatest depth, and some are long.
func (s itemSource) item(i int) attr.Map {
	item := s.attributes(3)
	delete(item, "")
	item["id"], item["serial"] = attr.String(fmt.Sprint(`"é`, i%3)), s.number()
	if s.IntN(8) > 0 {
		item["colour"] = attr.Binary("\x00" + s.text())
	}
	switch i % 10 {
	case 0:
		deep := s.element(1)
		for range attr.MaxDepth - 1 {
			deep = []attr.Value{attr.List{deep}, attr.Map{s.text(): deep}}[s.IntN(2)]
		}
		item["deep"] = deep
	case 1:
		item["long"] = attr.String(strings.Repeat("x", 200<<10+s.IntN(4<<10)))
	}
	return item
}

// createForScans makes the table "items", with a key of each type and with indexes of each kind.
func (g *gateway) createForScans() {
	const keys = `"KeySchema": [{"AttributeName": %q, "KeyType": "HASH"}, {"AttributeName": %q, "KeyType": "RANGE"}]`
	index := func(name, partition, sort, projection string) string {
		const format = `{"IndexName": %q, ` + keys + `, "Projection": {"ProjectionType": %q}}`
		return fmt.Sprintf(format, name, partition, sort, projection)
	}
	g.do("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", `+keys+`, "AttributeDefinitions": [
		{"AttributeName": "id", "AttributeType": "S"}, {"AttributeName": "serial", "AttributeType": "N"},
		{"AttributeName": "colour", "AttributeType": "B"}],
		"GlobalSecondaryIndexes": [%s], "LocalSecondaryIndexes": [%s, %s]}`,
		"id", "serial", index("global", "colour", "serial", "ALL"),
		index("local", "id", "colour", "ALL"), index("keys", "id", "colour", "KEYS_ONLY"))
}

// putForeignRows stores three rows that are no items, and an item in a form of CBOR that no gateway writes.
func (g *gateway) putForeignRows() {
	key := func(n int64) attr.Map { return attr.Map{"id": attr.String(`"é0`), "serial": attr.Int(n)} }
	for n, value := range map[int64][]byte{
		1001: []byte("text"),
		1002: attr.Encode(key(1002))[:9],
		1003: attr.Encode(key(1)),
		1004: slices.Concat([]byte{1, 0xbf}, attr.Encode(key(1004))[2:], []byte{0xff}), // a map of indefinite length
	} {
		row, err := g.schema().RowOfItem(key(n))
		g.must(err)
		g.putRow(row, value)
	}
}

// inOrder sorts the members of JSON objects, which decoded items have in random order. It keeps all other bytes.
func inOrder(t testing.TB, raw []byte) []byte {
	t.Helper()
	text := jsontext.Value(slices.Clone(raw))
	if err := text.Format(jsontext.ReorderRawObjects(true), jsontext.PreserveRawStrings(true)); err != nil {
		t.Fatal(err)
	}
	return text
}

// compareWithDecoded reads all pages, and again with a filter that only makes the gateway decode the items.
func (g *gateway) compareWithDecoded(operation, parameters string) (pages, items int) {
	g.Helper()
	parameters += `, "ReturnConsumedCapacity": "INDEXES"`
	got := g.pages(operation, parameters)
	want := g.pages(operation, parameters+`, "FilterExpression": "attribute_not_exists(nothing)"`)
	same := func(a, b answer) bool {
		return len(a.Raw) == len(b.Raw) && bytes.Equal(inOrder(g, a.Raw), inOrder(g, b.Raw))
	}
	if !slices.EqualFunc(got, want, same) {
		g.Errorf("%s%s: its %d pages differ from the %d of decoded items", operation, parameters, len(got), len(want))
	}
	for _, page := range got {
		items += page.Count
	}
	return len(got), items
}

func TestScanFromStoredBytesEqualsThatOfDecodedItems(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) { // so that no page ends for taking long
		const items = 80
		g.createForScans()
		source := itemSource{rand.New(rand.NewPCG(1, 2))}
		for i := range items {
			g.do("PutItem", `{"TableName": "items", "Item": %s}`, source.item(i).AppendJSON(nil))
		}
		g.putForeignRows()
		if pages, found := g.compareWithDecoded("Scan", ""); pages != 2 || found != items+1 {
			t.Errorf("a scan has %d items in %d pages", found, pages)
		}
		const partition = `, "KeyConditionExpression": "id = :id", "ExpressionAttributeValues": {":id": {"S": "\"é0"}}`
		for _, read := range [][2]string{
			{"Scan", `, "Limit": 7, "ConsistentRead": true`},
			{"Scan", `, "Select": "COUNT"`},
			{"Scan", `, "IndexName": "global"`},
			{"Query", partition + `, "Limit": 1, "ScanIndexForward": false`},
			{"Query", partition + `, "Limit": 5, "IndexName": "local", "ConsistentRead": true`},
			{"Query", partition + `, "Limit": 5, "IndexName": "keys", "Select": "ALL_ATTRIBUTES"`},
		} {
			if pages, found := g.compareWithDecoded(read[0], read[1]); pages < 2 || found < items/5 {
				t.Errorf("%s has %d items in %d pages", read, found, pages)
			}
		}
	})
}

// A page reports sizes only in units of 4 KB, so this compares them to the byte.
func TestCheckedItemsEqualDecodedOnes(t *testing.T) {
	source := itemSource{rand.New(rand.NewPCG(3, 4))}
	for i := range 300 {
		item := source.item(i)
		checked, ok := attr.Check(attr.Encode(item))
		if !ok || checked.Size() != item.Size() || checked.JSONSize() != item.JSONSize() {
			t.Fatalf("item %d is accepted: %t, and has %d of %d bytes", i, ok, checked.Size(), item.Size())
		}
		got, want := inOrder(t, checked.AppendJSON(nil)), inOrder(t, item.AppendJSON(nil))
		sameKeys := checked.Key("serial") == item["serial"] && checked.Key("colour") == item["colour"]
		if !bytes.Equal(got, want) || !sameKeys {
			t.Fatalf("item %d is %.300s, want %.300s", i, got, want)
		}
	}
}
