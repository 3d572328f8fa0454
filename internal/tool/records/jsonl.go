package records

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

// A line of load and dump is one JSON object: {"key":"…","value":"…"} where
// both are UTF-8, and with "key64" or "value64" in base64 for what is not.
// A key that expires may also have "expires", a time of RFC 3339 or "unknown".
// One pair has one line: dumps of equal stores are equal bytes.

const hexDigits = "0123456789abcdef"

// AppendLine appends the line of a pair, newline included.
func AppendLine(b, key, value []byte) []byte { return AppendExpiring(b, key, value, time.Time{}) }

// AppendExpiring is AppendLine for a pair that expires, unless the time is zero. It rounds up to a millisecond.
func AppendExpiring(b, key, value []byte, expires time.Time) []byte {
	b = appendPair(b, key, value)
	if !expires.IsZero() {
		b = expires.Add(time.Millisecond-1).UTC().AppendFormat(append(b, `,"expires":`...), `"2006-01-02T15:04:05.000Z"`)
	}
	return append(b, '}', '\n')
}

// unknownExpiry is the "expires" of a key whose lease could not be read. No release loads it, so none makes the key permanent.
const unknownExpiry = "unknown"

// AppendUnknownExpiry is AppendLine for a pair that expires at a time that is not known.
func AppendUnknownExpiry(b, key, value []byte) []byte {
	return append(appendPair(b, key, value), `,"expires":"`+unknownExpiry+"\"}\n"...)
}

func appendPair(b, key, value []byte) []byte {
	b = appendField(append(b, '{'), "key", key)
	return appendField(append(b, ','), "value", value)
}

func appendField(b []byte, name string, value []byte) []byte {
	b = append(append(b, '"'), name...)
	if !utf8.Valid(value) {
		b = append(b, `64":"`...)
		b = base64.StdEncoding.AppendEncode(b, value)
		return append(b, '"')
	}
	return appendString(append(b, `":`...), string(value))
}

// appendString appends valid UTF-8 as a JSON string.
func appendString(b []byte, text string) []byte {
	b = append(b, '"')
	for _, c := range text {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case c == '\n':
			b = append(b, `\n`...)
		case c == '\r':
			b = append(b, `\r`...)
		case c == '\t':
			b = append(b, `\t`...)
		case c < 0x20 || c >= 0x7f && actsOnTerminal(c):
			b = append(b, '\\', 'u', hexDigits[c>>12], hexDigits[c>>8&15], hexDigits[c>>4&15], hexDigits[c&15])
		default:
			b = utf8.AppendRune(b, c)
		}
	}
	return append(b, '"')
}

// actsOnTerminal reports whether a character is a control, or reorders or breaks the line
// around it. All of them are below U+10000.
func actsOnTerminal(c rune) bool {
	return unicode.IsControl(c) || unicode.In(c, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// lineParser reads JSON Lines.
type lineParser struct {
	lines   *input.Lines
	line    int64
	guessed bool // detection recognized no format

	keyField string // see Options
}

func (p *lineParser) next() (Pair, int64, error) {
	for {
		text, err := p.lines.Next()
		p.line++
		if _, long := errors.AsType[input.LimitError](err); long {
			err = invalid(err)
		}
		if err != nil {
			return Pair{}, p.line, err
		}
		text = bytes.TrimPrefix(text, []byte("\ufeff")) // concatenated files keep their byte order marks
		if len(bytes.TrimSpace(text)) == 0 {
			continue
		}
		if !p.guessed && comment.Match(text) {
			return Pair{}, p.line, invalid(errComment)
		}
		if p.keyField != "" {
			put, err := parseWholeObject(text, p.keyField)
			return put, p.line, invalid(err)
		}
		put, err := parseLine(text)
		if p.guessed && err == errNoObject {
			err = ErrUnknownFormat
		}
		return put, p.line, invalid(err)
	}
}

var comment = regexp.MustCompile(`^\s*(#|//|/\*|--)`)

var (
	errNoObject = errors.New("not a JSON object")
	errComment  = errors.New("not a JSON object but a comment, which JSON does not allow")
)

func parseLine(line []byte) (Pair, error) { return parseObject(line, JSONLines) }

// metadata lists the numeric fields that exports have beside key and value.
var metadata = map[Format][]string{
	Etcdctl: {"create_revision", "mod_revision", "version", "lease"},
	Consul:  {"flags"},
}

// essential has the error for each such field that cannot be loaded, and whose loss matters unless it is 0.
var essential = map[string]error{
	"lease": errors.New("the key has a lease, and would never expire, because the export does not say when that ends (`tagma import etcd` keeps leases)"),
	"flags": errors.New("the key has Consul's flags, which would be lost (to drop them, pipe the file through `jq '.[].flags = 0'`)"),
}

// parseObject reads one record of a JSON format.
func parseObject(text []byte, format Format) (Pair, error) {
	var key, value []byte
	var expires time.Time
	err := eachField(text, func(name string, content json.Token) (err error) {
		if slices.Contains(metadata[format], name) {
			number, err := strconv.ParseFloat(fmt.Sprint(content), 64) // etcd's HTTP API quotes its numbers
			if err != nil {
				return fmt.Errorf("%q is not a number", name)
			}
			if number != 0 {
				return essential[name]
			}
			return nil
		}
		if name == "expires" {
			if !expires.IsZero() {
				return fmt.Errorf("%q is given twice", name)
			}
			expires, err = parseExpiry(content)
			return err
		}
		field, encoded := &key, name == "key64" || name == "value64" || format == Etcdctl
		switch name {
		case "key", "key64":
		case "value", "value64":
			field, encoded = &value, encoded || format == Consul
		case "flags":
			return errors.New(`unknown field "flags" (for a Consul export, use --format consul)`)
		default:
			return fmt.Errorf(`unknown field %.40q (a record has "key" and "value"; to load any object, use --key-field)`, name)
		}
		text, ok := content.(string)
		if !ok {
			return fmt.Errorf("%q is not a string", name)
		}
		if *field != nil {
			return fmt.Errorf("%q is given twice", name)
		}
		*field, err = fieldBytes(name, text, encoded)
		return err
	})
	if err != nil {
		return Pair{}, err
	}
	if key == nil || value == nil && format != Etcdctl { // etcdctl omits empty values
		return Pair{}, errors.New(`"key" or "value" is missing`)
	}
	return Pair{Put: kv.Put{Key: key, Value: value}, Expires: expires}, nil
}

// parseExpiry requires a time zone, because a guess could be wrong by hours.
func parseExpiry(content json.Token) (time.Time, error) {
	text, _ := content.(string)
	if text == unknownExpiry {
		return time.Time{}, errors.New(`"expires" is "unknown", because a read-only client key made the dump (write a time there, or remove the field to make the key permanent)`)
	}
	for _, zone := range []string{"Z07:00", "Z0700", "Z07"} { // as RFC 3339, strftime and SQL write it
		if expires, err := time.Parse("2006-01-02T15:04:05"+zone, strings.Replace(text, " ", "T", 1)); err == nil && !expires.IsZero() {
			return expires, nil
		}
	}
	return time.Time{}, fmt.Errorf(`"expires" is %.40q, and not a time with its zone, such as "2030-01-31T12:00:00Z" (omit it for a key that does not expire)`, fmt.Sprint(content))
}

// eachField visits the fields of an object. visit must refuse nested values.
func eachField(text []byte, visit func(name string, content json.Token) error) error {
	if err := input.CheckJSON(text); err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if token, err := d.Token(); err != nil || token != json.Delim('{') {
		return errNoObject
	}
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return plain(err)
		}
		name, _ := token.(string)
		if token, err = d.Token(); err != nil {
			return plain(err)
		}
		if err := visit(name, token); err != nil {
			return err
		}
	}
	return endObject(d)
}

// endObject reads what follows the last field of a record.
func endObject(d *json.Decoder) error {
	if _, err := d.Token(); err != nil {
		return plain(err)
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("something follows the object (for several on a line, use --format json)")
	}
	return nil
}

// fieldBytes returns the bytes of a key or value; they are not nil on success.
func fieldBytes(name, text string, encoded bool) ([]byte, error) {
	if !encoded {
		return []byte(text), nil
	}
	raw, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, fmt.Errorf("%q is not base64", name)
	}
	return raw, nil
}

func plain(err error) error {
	if IsCutOff(err) {
		return errors.New("the JSON is cut off")
	}
	return err
}
