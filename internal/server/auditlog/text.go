package auditlog

import (
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

const lineStart = `{"` + fieldTime + `":"`

// text is JSON under construction. Unlike encoding/json, it keeps invalid UTF-8, and escapes all but
// printable ASCII, so that neither a terminal nor a version of Unicode can change what a line says.
type text []byte

func (t *text) raw(s string) { *t = append(*t, s...) }

func (t *text) start(unixMillis int64) {
	*t = append(time.UnixMilli(unixMillis).UTC().AppendFormat(append(*t, lineStart...), "2006-01-02T15:04:05.000Z"), '"')
}

// field returns the text up to a field's value.
func (t *text) field(name string) []byte {
	b := *t
	if b[len(b)-1] != '{' {
		b = append(b, ',')
	}
	return append(append(append(b, '"'), name...), '"', ':')
}

// word adds a string that needs no escaping.
func (t *text) word(name, value string) {
	*t = append(append(append(t.field(name), '"'), value...), '"')
}

func (t *text) signed(name string, value int64) { *t = strconv.AppendInt(t.field(name), value, 10) }

func (t *text) unsigned(name string, value uint64) { *t = strconv.AppendUint(t.field(name), value, 10) }

func (t *text) hex(name string, value []byte) {
	*t = append(hex.AppendEncode(append(t.field(name), '"'), value), '"')
}

// The remaining methods leave out a zero or empty value.

func (t *text) flag(name string, set bool) {
	if set {
		*t = append(t.field(name), "true"...)
	}
}

func (t *text) nonzero(name string, value int64) {
	if value != 0 {
		t.signed(name, value)
	}
}

func (t *text) client(key *[32]byte) {
	if *key != [32]byte{} {
		t.hex(fieldClient, key[:])
	}
}

// lease adds an ID as the command line prints it. Many readers would round it as a number.
func (t *text) lease(id int64) {
	if id != 0 {
		t.hex(fieldLease, binary.BigEndian.AppendUint64(nil, uint64(id)))
	}
}

func isPlain(r rune) bool { return r >= ' ' && r <= '~' && r != '"' && r != '\\' }

// escaped adds a user's bytes: as a string if they are UTF-8, and otherwise in the field NAME_hex.
func (t *text) escaped(name string, value []byte) {
	if len(value) == 0 {
		return
	}
	if !utf8.Valid(value) {
		t.hex(name+"_hex", value)
		return
	}
	plain := 0
	for plain < len(value) && isPlain(rune(value[plain])) {
		plain++
	}
	b := append(append(t.field(name), '"'), value[:plain]...)
	for _, r := range string(value[plain:]) {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case isPlain(r):
			b = append(b, byte(r))
		case r == '\n':
			b = append(b, `\n`...)
		default:
			for _, unit := range utf16.AppendRune(make([]uint16, 0, 2), r) {
				b = hex.AppendEncode(append(b, `\u`...), []byte{byte(unit >> 8), byte(unit)})
			}
		}
	}
	*t = append(b, '"')
}
