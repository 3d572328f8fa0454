package codec

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

type variant struct{ tag uint8 }

func (v *variant) Tag() uint8 { return v.tag }
func (*variant) Code(*Coder)  {}

var variants = NewVariants(func() *variant { return &variant{1} }, func() *variant { return &variant{7} })

type sample struct {
	number int64
	enum   uint8
	flag   bool
	raw    []byte
	text   string
	list   []int
	union  *variant
	hash   wire.Digest
}

func (s *sample) Code(c *Coder) {
	Numbers(c, &s.number)
	Enum(c, &s.enum, 3)
	c.Bools(&s.flag)
	c.Bytes(&s.raw, 2)
	c.Text(&s.text)
	List(c, &s.list, 1, Number)
	Union(c, &s.union, variants)
	Hash(&s.hash, c)
}

func valid() *sample {
	return &sample{-2, 2, true, []byte{0xab, 0xcd}, "é", []int{5}, &variant{7}, wire.Digest{9}}
}

func TestEncoding(t *testing.T) {
	raw := Encode(valid())
	want := "fffffffffffffffe" + "02" + "01" + "00000002abcd" + "00000002c3a9" + "000000010000000000000005" + "07" + "09" + strings.Repeat("00", 31)
	if hex.EncodeToString(raw) != want {
		t.Fatalf("got %x, want %s", raw, want)
	}
	for size := range len(raw) + 2 {
		if err := Decode(append(raw, 0)[:size], &sample{}); (err == nil) != (size == len(raw)) {
			t.Errorf("%d of %d bytes: %v", size, len(raw), err)
		}
	}
	var got sample
	MustDecode(raw, &got)
	if clear(raw); !reflect.DeepEqual(&got, valid()) {
		t.Errorf("after the input was overwritten, the value is %+v", got)
	}
}

func TestBounds(t *testing.T) {
	for name, edit := range map[string]func(*sample){
		"enum":            func(s *sample) { s.enum = 3 },
		"bytes":           func(s *sample) { s.raw = make([]byte, 3) },
		"list":            func(s *sample) { s.list = []int{1, 2} },
		"tag":             func(s *sample) { s.union.tag = 2 },
		"long text":       func(s *sample) { s.text = strings.Repeat("a", MaxText+1) },
		"invalid UTF-8":   func(s *sample) { s.text = "\xff" },
		"terminal escape": func(s *sample) { s.text = "\x1b[2J" },
		"bidi override":   func(s *sample) { s.text = "\u202e" },
	} {
		s := valid()
		edit(s)
		if err := Decode(Encode(s), &sample{}); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnionMakesOnlyTheVariantThatItReads(t *testing.T) {
	made := 0
	counted := func(tag uint8) func() *variant {
		return func() *variant {
			made++
			return &variant{tag}
		}
	}
	union := NewVariants(counted(1), counted(2), counted(3))
	made = 0
	var v *variant
	Union(&Coder{reading: true, r: wire.NewReader([]byte{3})}, &v, union)
	if made != 1 || v.tag != 3 {
		t.Errorf("%d values were made to decode %+v", made, v)
	}
}

func TestVariantsNeedDifferentTags(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("two variants share a tag")
		}
	}()
	one := func() *variant { return &variant{1} }
	NewVariants(one, one)
}

type longList []int

func (l *longList) Code(c *Coder) { List(c, l, 1<<30, Number) }

func TestClaimedCountIsNotAllocated(t *testing.T) {
	var list longList
	if err := Decode([]byte{0x10, 0, 0, 0}, &list); err == nil || cap(list) > 8 {
		t.Errorf("error %v, capacity %d", err, cap(list))
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(Encode(valid()))
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) { _ = Decode(b, new(sample)) })
		mutation.Around(t, seed, func(raw []byte) {
			if s := new(sample); Decode(raw, s) == nil && !bytes.Equal(Encode(s), raw) {
				t.Errorf("%x decodes to %+v, which encodes differently", raw, s)
			}
		})
	})
}

func TestTextAcceptsExactlyWhatIsPrintable(t *testing.T) {
	texts := []string{"", "é", "世界", "\u00a0", "\u200b", "\u2028", "\ufffd", "é\n", "é\x7f", "\xc3", "é\xa9", "\xed\xa0\x80", "\xc0\xaf"}
	for b := range 256 {
		texts = append(texts, string([]byte{byte(b)}), string(rune(b)))
	}
	for _, middle := range texts {
		for _, text := range []string{middle, "a" + middle, middle + "a"} {
			want := utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) })
			var got line
			if err := Decode(Encode((*line)(&text)), &got); (err == nil) != want || want && string(got) != text {
				t.Errorf("%q decodes as %q: %v", text, got, err)
			}
		}
	}
}

type line string

func (l *line) Code(c *Coder) { c.Text((*string)(l)) }
