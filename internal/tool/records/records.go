package records

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

// MaxRecord limits the text of one record, in bytes. Escapes can make it several
// times as long as its key and value.
const MaxRecord = 8 << 20

// Format is a file format.
type Format string

// The formats that Open reads.
const (
	JSONLines Format = "jsonl"    // one object a line
	JSON      Format = "json"     // objects with any layout, in sequence or in arrays
	CSV       Format = "csv"      // also with other separators
	Etcdctl   Format = "etcdctl"  // output of `etcdctl get -w json`
	Consul    Format = "consul"   // output of `consul kv export`
	DynamoDB  Format = "dynamodb" // items, which Options.Items parses
)

// Options override detection. The zero value detects everything.
type Options struct {
	Format   Format
	Encoding string // a name of the WHATWG Encoding Standard, such as windows-1252

	// KeyField names the field or column with the key. The value is then the whole record, as a JSON object.
	KeyField string

	// Any of these implies CSV.
	Separator              string // one character, or "tab"
	KeyColumn, ValueColumn string // names in the header
	NoHeader               bool   // each row is a key and a value

	Warn func(string) // told of the title and the columns of a CSV file that are not loaded; may be nil

	// Limits, if set, is asked about a record that is larger than kv.MaxOp.
	Limits func() (kv.Limits, error)

	// Items parses the format DynamoDB. It is nil unless the destination is a DynamoDB table.
	Items func(text io.Reader) ParseFunc
	// ExpectItems gives Items all JSON apart from the lines of a dump, because items need no envelope.
	ExpectItems bool
}

// Validate refuses options that are unknown or contradict each other.
func (o Options) Validate() error {
	_, err := o.encoding()
	switch separator := o.separators(); {
	case err != nil:
		return fmt.Errorf("unknown --encoding %q", o.Encoding)
	case !slices.Contains([]Format{"", JSONLines, JSON, CSV, Etcdctl, Consul, DynamoDB}, o.Format):
		return fmt.Errorf("unknown --format %q", o.Format)
	case o.Separator != "" && (utf8.RuneCountInString(separator) != 1 || strings.ContainsAny(separator, "\"\r\n\x00\ufffd")):
		return fmt.Errorf("--separator %q is not one character that can separate columns", o.Separator)
	case o.wantsCSV() && o.Format != "" && o.Format != CSV:
		return fmt.Errorf("the flags for CSV do not apply to --format %s", o.Format)
	case o.KeyField != "" && (o.NoHeader || o.KeyColumn+o.ValueColumn != "" || o.Format == Etcdctl || o.Format == Consul || o.Format == DynamoDB):
		return errors.New("--key-field needs JSON objects or a CSV header, and excludes --key-column and --value-column")
	case o.NoHeader && o.KeyColumn+o.ValueColumn != "":
		return errors.New("--key-column and --value-column need a header, which --no-header rules out")
	}
	return nil
}

func (o Options) wantsCSV() bool {
	return o.Format == CSV || o.NoHeader || o.Separator+o.KeyColumn+o.ValueColumn != ""
}

func (o Options) encoding() (encoding.Encoding, error) {
	if o.Encoding == "" {
		return nil, nil
	}
	return htmlindex.Get(o.Encoding)
}

// Pair is a key with its value.
type Pair struct {
	kv.Put
	Expires time.Time // zero: never

	// Unique marks a row or an item, whose key the user has chosen. If two of them have one key, the choice is wrong.
	// A plain record is a put, which may replace an earlier one.
	Unique bool
}

// Record is a key-value pair and its position in the input.
type Record struct {
	Pair
	Line   int64 // on which it starts, from 1
	Number int64 // from 1; invalid records count too
}

func (r Record) place() place { return place{r.Line, r.Number} }

// refusal is a fault of the input as a whole, so no record can be skipped or resumed at.
type refusal struct{ next, cause string }

func (r refusal) Error() string { return r.cause }

// Refuse makes the error with which a ParseFunc refuses its input as a whole. The cause names the line.
func Refuse(next, cause string) error { return refusal{next, cause} }

// InvalidError is the fault of a single record: reading can continue after it.
type InvalidError struct{ error }

// Unwrap returns the cause.
func (e InvalidError) Unwrap() error { return e.error }

// Invalid makes an InvalidError for a ParseFunc, unless err is nil.
func Invalid(err error) error { return invalid(err) }

func invalid(err error) error {
	if err == nil {
		return nil
	}
	return InvalidError{err}
}

// ErrUnknownFormat is the cause for records of a file whose format was not detected.
var ErrUnknownFormat = errors.New(`not a JSON object, and there is no CSV header with the columns "key" and "value"`)

// parser is the format layer. It returns a line number with errors too.
type parser interface {
	next() (_ Pair, line int64, err error)
}

// ParseFunc is a parser of another package.
type ParseFunc func() (_ Pair, line int64, err error)

func (f ParseFunc) next() (Pair, int64, error) { return f() }

// ErrItems refuses the format DynamoDB without Options.Items.
var ErrItems = errors.New("the input has DynamoDB items, and the destination is not a DynamoDB table")

// Reader streams the records of one input.
type Reader struct {
	Format Format
	// Locate, unless nil, says where a record that was read is in an input of several files.
	Locate func(number int64) string

	parser parser
	number int64
	limits func() (kv.Limits, error)
}

// NewReader returns the records of a parser.
func NewReader(format Format, parse ParseFunc) *Reader { return &Reader{Format: format, parser: parse} }

var errWideText = fmt.Errorf("%w UTF-8, because it has zero bytes: add --encoding utf-16le or utf-16be, or convert UTF-32 with iconv", input.ErrEncoding)

// Open detects the layers of r. The options must be valid.
func Open(r io.Reader, o Options) (*Reader, error) {
	declared, err := o.encoding()
	if err != nil {
		return nil, err
	}
	if r, err = decompress(r); err != nil {
		return nil, err
	}
	text := bufio.NewReaderSize(&stickyReader{r: input.Text(r, declared)}, maxHead)
	if head, _ := text.Peek(2); bytes.Contains(head, []byte{0}) { // detect reports an error of reading
		return nil, errWideText
	}
	format, layout, err := detect(text, o)
	if err != nil {
		return nil, err
	}
	switch format {
	case "", JSONLines:
		return &Reader{Format: JSONLines, limits: o.Limits, parser: &lineParser{lines: input.NewLines(text, MaxRecord), guessed: format == "", keyField: o.KeyField}}, nil
	case CSV:
		p, err := newCSVParser(text, layout, o.Warn)
		return &Reader{Format: CSV, limits: o.Limits, parser: p}, err
	case DynamoDB:
		if o.Items == nil {
			return nil, ErrItems
		}
		return &Reader{Format: DynamoDB, limits: o.Limits, parser: o.Items(text)}, nil
	case Etcdctl:
		return &Reader{Format: Etcdctl, limits: o.Limits, parser: &valueGuard{parser: newJSONParser(text, format, "")}}, nil
	}
	return &Reader{Format: format, limits: o.Limits, parser: newJSONParser(text, format, o.KeyField)}, nil
}

// Next returns the next record, which is within the store's limits, or io.EOF.
// With any other error the record holds only the position. Next may be called
// again only after an InvalidError.
func (r *Reader) Next() (Record, error) {
	pair, line, err := r.parser.next()
	if r.number++; err == nil {
		pair, err = r.checked(pair)
	}
	return Record{Pair: pair, Line: line, Number: r.number}, err
}

// checked applies the store's limits.
func (r *Reader) checked(pair Pair) (Pair, error) {
	put := pair.Put
	if !pair.Expires.IsZero() {
		put.Lease = 1 // its ID counts too
	}
	raw := put.Encode()
	_, err := kv.DecodeOp(raw)
	if errors.Is(err, kv.CodeTooLarge) && r.limits != nil {
		var limits kv.Limits
		if limits, err = r.limits(); err != nil {
			return Pair{}, err
		}
		_, err = limits.DecodeOp(raw)
	}
	if err != nil {
		return Pair{}, invalid(err)
	}
	return pair, nil
}

// stickyReader repeats its first error, so that looking ahead cannot swallow it.
type stickyReader struct {
	r   io.Reader
	err error
}

// Read implements io.Reader.
func (s *stickyReader) Read(p []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.r.Read(p)
	}
	return n, s.err
}
