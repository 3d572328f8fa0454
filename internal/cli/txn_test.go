package cli

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
	"github.com/tagma-db/tagma/internal/tool/txntext"
	"github.com/tagma-db/tagma/kv"
)

func key(s string) kv.Interval { return kv.Interval{Key: []byte(s)} }

// parseParts parses the input of `txn --keyspace shop --table orders --user ann`.
func parseParts(in io.Reader, toEOF bool) (txnparts.Txn, map[txnparts.Store]string, error) {
	lines := newTxnLines(txnparts.Store{Keyspace: "shop", Table: "orders"}, "ann")
	txn, err := txntext.Parser{Op: lines.parseOp, Compare: lines.parseCompare, ToEOF: toEOF}.Parse(in)
	return txn, lines.users, err
}

// parseTxn returns the first part.
func parseTxn(in io.Reader, toEOF bool) (kv.Txn, error) {
	txn, _, err := parseParts(in, toEOF)
	if len(txn.Parts) == 0 {
		return kv.Txn{}, err
	}
	return txn.Parts[0].Op, err
}

func TestParseTxnOfSeveralStores(t *testing.T) {
	txn, users, err := parseParts(strings.NewReader(`mod("a") = "0" --keyspace "the bank" --user=bob

del a
del a --keyspace shop
del --table stock a
del -- --table

del a --user bob --keyspace 'the bank'
`), false)
	bank, orders := txnparts.Store{Keyspace: "the bank"}, txnparts.Store{Keyspace: "shop", Table: "orders"}
	del := []kv.Op{kv.DeleteRange{Interval: key("a")}}
	want := []txnparts.Part{
		{Store: bank, Op: kv.Txn{Compares: []kv.Compare{kv.ModIs([]byte("a"), 0)}, Else: del}},
		{Store: orders, Op: kv.Txn{Then: []kv.Op{del[0], kv.DeleteRange{Interval: key("--table")}}}},
		{Store: txnparts.Store{Keyspace: "shop"}, Op: kv.Txn{Then: del}},
		{Store: txnparts.Store{Keyspace: "shop", Table: "stock"}, Op: kv.Txn{Then: del}},
	}
	if err != nil || !reflect.DeepEqual(txn.Parts, want) || users[bank] != "bob" || users[orders] != "ann" {
		t.Errorf("got  %+v, %v, %v\nwant %+v", txn.Parts, users, err, want)
	}
	many := "\n"
	for i := range 257 {
		many += fmt.Sprintf("get a --table t%d\n", i)
	}
	for text, want := range map[string]string{
		many:                                "line 258: the transaction names more than 256 keyspaces and tables; split",
		"\nget a\nget b --user bob":         `line 3: table "orders" of keyspace "shop" has user "bob" here and "ann" on an earlier line`,
		"\nget a --user bob:secret":         "passwords are not accepted",
		"\ndel a --keyspace ''":             "1 to 255 bytes, not 0",
		"\ndel a --table=":                  "the table's name is empty",
		`mod("a") = "1" --prefix`:           "unknown flag",
		`mod("a") = "1" --table stock more`: `unexpected trailing text "more"`,
	} {
		if _, _, err := parseParts(strings.NewReader(text), false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestParseTxn(t *testing.T) {
	op, err := parseTxn(strings.NewReader(`mod("key1") > "0"
value("a\tb") = "x y"
create("k") != "7"
ver("k")<"3"

put key1 "over written"
put --prev-kv 'single "quoted"' v
get --prefix users/ --limit 3
del a m

put key1 created
`), false)
	if err != nil {
		t.Fatal(err)
	}
	want := kv.Txn{
		Compares: []kv.Compare{
			{Interval: key("key1"), Target: kv.TargetMod, Relation: kv.Greater},
			{Interval: key("a\tb"), Target: kv.TargetValue, Relation: kv.Equal, Value: []byte("x y")},
			{Interval: key("k"), Target: kv.TargetCreate, Relation: kv.NotEqual, Number: 7},
			{Interval: key("k"), Target: kv.TargetVersion, Relation: kv.Less, Number: 3},
		},
		Then: []kv.Op{
			kv.Put{Key: []byte("key1"), Value: []byte("over written")},
			kv.Put{Key: []byte(`single "quoted"`), Value: []byte("v"), PrevKV: true},
			kv.Range{Interval: kv.Prefix([]byte("users/")), Limit: 3},
			kv.DeleteRange{Interval: kv.Interval{Key: []byte("a"), End: []byte("m")}},
		},
		Else: []kv.Op{kv.Put{Key: []byte("key1"), Value: []byte("created")}},
	}
	if !reflect.DeepEqual(op, want) {
		t.Errorf("got  %+v\nwant %+v", op, want)
	}
}

func TestParseTxnParts(t *testing.T) {
	for text, want := range map[string][3]int{
		"":                                    {0, 0, 0},
		"\n\n\n":                              {0, 0, 0},
		"\nput a b":                           {0, 1, 0},
		"\n\nput a b\n":                       {0, 0, 1},
		"mod(\"a\") = \"1\"":                  {1, 0, 0},
		"  mod(\"a\") = \"1\"  \n \n get a\n": {1, 1, 0},
	} {
		op, err := parseTxn(strings.NewReader(text), false)
		if got := [3]int{len(op.Compares), len(op.Then), len(op.Else)}; err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestParseTxnErrors(t *testing.T) {
	for text, want := range map[string]string{
		"mod\n":                         "line 1: invalid comparison \"mod\"",
		"lease(\"a\") = \"1\"\n":        "is not value, mod, create or version",
		"mod(a) = \"1\"\n":              "the key in",
		"mod(\"a\" = \"1\"\n":           "no ) after the key",
		"mod(\"a\") ~ \"1\"\n":          "is not =, !=, < or >",
		"mod(\"a\") == \"1\"\n":         "\"==\" is not =, !=, < or >",
		"mod(\"a\") = 1\n":              "the operand in",
		"mod(\"a\") = \"x\"\n":          "is not a number",
		"mod(\"a\") = \"1\" x\n":        "unexpected trailing text",
		"\nfetch a\n":                   "line 2: \"fetch\" is not put, get or del",
		"\nput a\n":                     "put does not take 1 arguments",
		"\nput \"a\n":                   "double quotes",
		"\nput 'a\n":                    "the quote is not closed",
		"\nget --frobnicate a\n":        "unknown flag",
		"\nget --sort-by NOISE a\n":     "unknown sort target",
		"\nget \"\"\n":                  "the key is empty",
		"\ndel --prefix --from-key a\n": "mutually exclusive",
	} {
		if _, err := parseTxn(strings.NewReader(text), false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// FuzzParseTxn: any text is a transaction or an error.
func FuzzParseTxn(f *testing.F) {
	f.Add([]byte("mod(\"k\") > \"0\"\n\nput k v\n\nget k --prefix\ndel k\n"))
	f.Add([]byte("value(\"a\\x00\") = 'b'\ncreate(\"c\") != \"9\"\n\nget --order DESCEND --sort-by MODIFY 'a b' \"z\"\n\n"))
	f.Add([]byte("mod(\"k\") > \"0\" --keyspace a --user u\n\nput k v --table t\n\nget k --keyspace a --user u\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Text, text, func(b []byte) { parseTxn(bytes.NewReader(b), false) })
		mutation.Around(t, text, func(text []byte) {
			parseTxn(bytes.NewReader(text), false)
		})
	})
}
