package typed_test

import (
	"bytes"
	"encoding/hex"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/service/internal/typed"
)

type octet byte

// digest has methods that the library would use by default.
type digest [2]byte

func (digest) MarshalBinary() ([]byte, error) { panic("called") }
func (*digest) UnmarshalBinary([]byte) error  { panic("called") }

type inner struct {
	Old int8
	New string `since:"2"`
}

type everything struct {
	Flag   bool `json:"f,omitempty"`
	Number int64
	Count  uint16
	Text   string
	Bytes  []byte
	Octets []octet
	Fixed  [2]octet
	Digest digest
	List   []inner
	Pair   [2]int
	Labels map[string]int
	Next   *inner
	Inner  inner
	When   time.Time
	Later  []string `since:"3"`
}

var sample = everything{true, -2, 500, "a\xff", []byte{1}, []octet{2}, [2]octet{0, 3}, digest{4, 5}, []inner{{}, {1, "n"}}, [2]int{0, 6},
	map[string]int{"bb": 0, "c": 7}, &inner{}, inner{New: "n"}, time.Date(2027, 1, 2, 3, 4, 5, 6e6, time.UTC), []string{"z"}}

func codecOf[T any](t testing.TB) typed.Value[T] {
	c, err := typed.NewValue[T]()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestValuesAreFrozen(t *testing.T) {
	c := codecOf[everything](t)
	for version, want := range map[int]string{
		1: "ad6166f5644c69737482a0a1634f6c6401644e657874a0645061697282000664546578746261ff645768656e7818323032372d30312d30325430333a" +
			"30343a30352e3030365a654279746573410165436f756e741901f465466978656442000366446967657374420405664c6162656c73a2616307626262" +
			"00664e756d62657221664f63746574734102",
		3: "af6166f5644c69737482a0a2634e6577616e634f6c6401644e657874a0645061697282000664546578746261ff645768656e7818323032372d30312d" +
			"30325430333a30343a30352e3030365a654279746573410165436f756e741901f465466978656442000365496e6e6572a1634e6577616e654c617465" +
			"7281617a66446967657374420405664c6162656c73a261630762626200664e756d62657221664f63746574734102",
	} {
		if got, err := c.Encode(sample, version); err != nil || hex.EncodeToString(got) != want {
			t.Errorf("version %d: %x, %v", version, got, err)
		}
	}
	encoded, _ := c.Encode(sample, typed.AllFields)
	if back, err := c.DecodeExact(encoded, 3); err != nil || !reflect.DeepEqual(back, sample) {
		t.Errorf("decoded %+v, %v", back, err)
	}
	empty := everything{Bytes: []byte{}, List: []inner{}, Labels: map[string]int{}, Inner: inner{New: "later"}, When: time.Time{}.In(time.FixedZone("", 60))}
	if got, _ := c.Encode(empty, 1); !bytes.Equal(got, []byte{0xa0}) {
		t.Errorf("zero fields are encoded: %x", got)
	}
}

func TestValuesThatCouldNotBeReadBackAreRefused(t *testing.T) {
	c := codecOf[everything](t)
	if _, err := c.Encode(everything{When: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}, 1); err == nil {
		t.Error("the year 10000 was encoded")
	}
	for _, length := range []int{typed.MaxElements, typed.MaxElements + 1} {
		encoded, err := c.Encode(everything{List: make([]inner, length)}, 1)
		if err == nil {
			_, err = c.Decode(encoded)
		}
		if (err == nil) != (length == typed.MaxElements) || err != nil && encoded != nil {
			t.Errorf("%d elements: %v", length, err)
		}
	}
}

func valueErr[T any]() error { _, err := typed.NewValue[T](); return err }

func keyErr[K comparable]() error { _, err := typed.NewKey[K](); return err }

func TestUnsupportedTypes(t *testing.T) {
	type tree struct{ Children []tree }
	type Embedded struct{ A int }
	for want, err := range map[string]error{
		"float64 has no":      valueErr[struct{ F []float64 }](),
		"interface {} has no": valueErr[map[string]any](),
		"recursive":           valueErr[tree](),
		"would not be stored": valueErr[struct{ _ int }](),
		"embedded":            valueErr[struct{ Embedded }](),
		"own CBOR":            valueErr[cbor.RawMessage](),
		"points to a pointer": valueErr[**int](),
		"neither strings":     valueErr[map[bool]int](),
		"not a version": valueErr[struct {
			A int `since:"two"`
		}](),
		"CBOR options": valueErr[struct {
			A int `cbor:"1,keyasint"`
		}](),
		"another field": valueErr[struct {
			A int
			B int `json:"A"`
		}](),
		"cannot be a key": keyErr[*int](),
		"later version":   keyErr[inner](),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want an error with %q, got %v", want, err)
		}
	}
}

// A release whose type has gained fields accepts the same requests at version 1 as the one before it.
func FuzzReleasesAcceptTheSameRequests(f *testing.F) {
	type before struct {
		Text  string
		Inner struct{ Old int8 }
	}
	type after struct {
		Text  string
		Inner inner
		Added everything `since:"2"`
	}
	first, second := codecOf[before](f), codecOf[after](f)
	for _, seed := range []any{
		before{"a", struct{ Old int8 }{1}}, map[string]any{"Text": "a"}, map[string]any{"text": "a"}, map[string]any{"Text": ""},
		map[string]any{"Added": 1}, map[string]any{"Added": map[string]any{}}, map[string]any{"Inner": map[string]any{"New": "n"}}, nil,
	} {
		encoded, _ := cbor.Marshal(seed)
		f.Add(encoded)
	}
	all, _ := second.Encode(after{Added: sample}, typed.AllFields)
	f.Add(all)
	f.Fuzz(func(t *testing.T, encoded []byte) {
		// A zero struct in a list has one byte, and is allocated as itself and as a map.
		allocs.Decoder(t, allocs.Text, encoded, func(b []byte) { _, _ = second.DecodeExact(b, 3) })
		old, oldErr := first.DecodeExact(encoded, 1)
		now, err := second.DecodeExact(encoded, 1)
		if (oldErr == nil) != (err == nil) || err == nil && !reflect.DeepEqual(now, after{Text: old.Text, Inner: inner{Old: old.Inner.Old}}) {
			t.Fatalf("the releases disagree: %+v, %v and %+v, %v", old, oldErr, now, err)
		}
		if lenient, err := second.Decode(encoded); err == nil {
			if canonical, err := second.Encode(lenient, 3); err == nil {
				if _, err := second.DecodeExact(canonical, 3); err != nil {
					t.Fatalf("%x is refused: %v", canonical, err)
				}
			}
		}
	})
}

type tuple struct {
	Text   string
	Number int32
	Flag   bool
	Count  uint8
	Fixed  [2]octet
}

func TestKeysAreFrozenAndSortNaturally(t *testing.T) {
	var c typed.Key[tuple]
	if got := hex.EncodeToString(c.Append(nil, tuple{"a\x00", -1, true, 2, [2]octet{3, 4}})); got != "6100ff00017fffffffffffffff0100000000000000020304" {
		t.Errorf("the key is %s", got)
	}
	var last []byte
	for _, key := range []tuple{
		{Number: math.MinInt32}, {Number: -1}, {}, {Fixed: [2]octet{0, 1}}, {Count: 1}, {Flag: true}, {Number: 1}, {Number: 256},
		{Text: "\x00"}, {Text: "\x00\x00"}, {Text: "\x00\x01"}, {Text: "a", Number: math.MaxInt32}, {Text: "a\x00"}, {Text: "ab"}, {Text: "b"}, {Text: "\xff"},
	} {
		encoded := c.Append(nil, key)
		if back, err := c.Decode(encoded); err != nil || back != key || bytes.Compare(last, encoded) >= 0 {
			t.Errorf("%+v is %x after %x, and decodes as %+v, %v", key, encoded, last, back, err)
		}
		last = encoded
	}
}

func FuzzKey(f *testing.F) {
	var c typed.Key[tuple]
	f.Add(c.Append(nil, tuple{Text: "a\x00", Count: 1}))
	f.Add([]byte{0})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		allocs.Decoder(t, allocs.Default, encoded, func(b []byte) { _, _ = c.Decode(b) })
		if key, err := c.Decode(encoded); err == nil && !bytes.Equal(c.Append(nil, key), encoded) {
			t.Fatalf("%+v has two encodings", key)
		}
		key := tuple{Text: string(encoded), Number: int32(len(encoded))}
		if back, err := c.Decode(c.Append(nil, key)); err != nil || back != key {
			t.Fatalf("%+v came back as %+v, %v", key, back, err)
		}
	})
}

func elementsOf(item any) (count int) {
	switch item := item.(type) {
	case []any:
		for _, e := range item {
			count += 1 + elementsOf(e)
		}
	case map[any]any:
		for _, e := range item {
			count += 1 + elementsOf(e)
		}
	}
	return count
}

func FuzzElements(f *testing.F) {
	c := codecOf[everything](f)
	for _, seed := range []everything{sample, {Text: strings.Repeat("\x81", 300), Number: 0x8181818181, List: make([]inner, 300)}} {
		encoded, _ := c.Encode(seed, 3)
		f.Add(encoded)
		f.Add(encoded[:len(encoded)-1])
	}
	f.Add([]byte("\x9b\xff\xff\xff\xff\xff\xff\xff\xff"))
	f.Add([]byte("\x5b\xff\xff\xff\xff\xff\xff\xff\xff\x9f"))
	lenient, _ := cbor.DecOptions{UTF8: cbor.UTF8DecodeInvalid}.DecMode()
	f.Fuzz(func(t *testing.T, encoded []byte) {
		allocs.Decoder(t, allocs.Default, encoded, func(b []byte) { typed.Elements(b) })
		got := typed.Elements(encoded)
		if got < 0 || got > typed.MaxElements+1 {
			t.Fatalf("the count is %d", got)
		}
		if _, err := c.DecodeExact(encoded, 3); err != nil {
			return
		}
		var item any
		if err := lenient.Unmarshal(encoded, &item); err != nil || got != min(elementsOf(item), typed.MaxElements+1) {
			t.Fatalf("the count is %d, and the library finds %d: %v", got, elementsOf(item), err)
		}
	})
}
