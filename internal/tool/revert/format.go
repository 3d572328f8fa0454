package revert

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

// A plan has one JSON object on each line: a header, an entry for each key, and a seal. The seal is the SHA-256 of
// the lines before it as this package encodes them, so other line endings or spaces do no harm, and any other edit shows.
const (
	// Format 1 has no Author, and marks no entry as MultiKey.
	format = 2

	// maxLine has room for the largest key and value in base64.
	maxLine = (kv.MaxKey+kv.OpCeiling)/3*4 + 4<<10
)

// Span is the time whose changes a revert undoes.
type Span struct {
	At    time.Time `json:"at"`
	Until time.Time `json:"until,omitzero"` // zero: the time of the plan
	// Given is how the command line has named both. An age means another time at each repetition.
	Given string `json:"given"`
	By    Author `json:"by,omitzero"` // zero: everybody's changes
}

// Author narrows a revert to the changes of one client key, whatever their cause.
type Author struct {
	Client kv.WriterKey `json:"client"`
	User   []byte       `json:"user,omitempty"` // empty for all users of the key, and for none
}

// IsZero reports whether a names nobody.
func (a Author) IsZero() bool { return a.Client == kv.WriterKey{} }

func (a Author) made(w *kv.Writer) bool {
	ofUser := len(a.User) == 0 || w.User == string(a.User)
	return w.Client == a.Client && ofUser
}

// repetitionWindow is how long after a plan the same age still names it. Later, it is more likely meant for a new mistake.
const repetitionWindow = time.Hour

// Repeats reports whether a command that has asked for s means the plan of an earlier one.
func (s Span) Repeats(planned Span) bool {
	if s.By.Client != planned.By.Client || !bytes.Equal(s.By.User, planned.By.User) {
		return false
	}
	if s.At.Equal(planned.At) && s.Until.Equal(planned.Until) {
		return true
	}
	return s.Given == planned.Given && max(s.At.Sub(planned.At), s.Until.Sub(planned.Until)) <= repetitionWindow
}

// header binds a plan to its cluster and its target.
type header struct {
	Format   int    `json:"format"`
	Cluster  string `json:"cluster"`
	Keyspace []byte `json:"keyspace"`
	Table    string `json:"table,omitzero"`
	TableID  string `json:"table_id,omitzero"`
	Prefix   []byte `json:"prefix,omitempty"`
	Items    bool   `json:"items,omitzero"` // the entries are items of a DynamoDB table
	Span
}

func (h *header) scope() Scope { return Scope{string(h.Keyspace), h.Table, h.Prefix} }

// entry is a key whose state at the plan differs from its old one.
type entry struct {
	Key     []byte    `json:"key"`
	Old     *oldValue `json:"old,omitzero"`     // nil if it did not exist
	Missing bool      `json:"missing,omitzero"` // at the plan
	Lease   int64     `json:"lease,omitzero"`   // at the plan
	Changed int64     `json:"changed"`          // the revision of its last put or delete
	Planned int64     `json:"planned"`          // the revision of its shard at the plan, or a later one that found it untouched
	Later   bool      `json:"later,omitzero"`   // it was written again after Span.Until

	MultiKey    bool `json:"multi_key,omitzero"`   // a change that it undoes is from a transaction with several keys
	Overwritten bool `json:"overwritten,omitzero"` // another writer has written it after Span.By
	Interleaved bool `json:"interleaved,omitzero"` // Old is the version of another writer, and follows a change of Span.By
}

type oldValue struct {
	Value []byte `json:"value,omitempty"`
	Lease int64  `json:"lease,omitzero"`
}

// valid reports whether the planner could have made the entry for some keys.
func (e *entry) valid(keys kv.Interval) bool {
	return len(e.Key) > 0 && len(e.Key) <= kv.MaxKey && keys.Contains(e.Key) &&
		0 < e.Changed && e.Changed <= e.Planned && (e.Old != nil || !e.Missing)
}

// line has exactly one of its fields.
type line struct {
	Header *header `json:"revert,omitzero"`
	Entry  *entry  `json:"entry,omitzero"`
	Seal   string  `json:"seal,omitzero"`
}

// encoder writes a plan.
type encoder struct {
	out   *bufio.Writer
	sum   hash.Hash
	lines *json.Encoder
}

func newEncoder(w io.Writer) *encoder {
	e := &encoder{out: bufio.NewWriterSize(w, 64<<10), sum: sha256.New()}
	e.lines = json.NewEncoder(io.MultiWriter(e.out, e.sum))
	return e
}

func (e *encoder) write(l line) error { return e.lines.Encode(l) }

func (e *encoder) seal() error {
	if err := e.write(line{Seal: hex.EncodeToString(e.sum.Sum(nil))}); err != nil {
		return err
	}
	return e.out.Flush()
}

// decoder reads a plan's lines.
type decoder struct {
	lines  *input.Lines
	number int // of the last line
}

func newDecoder(r io.Reader) *decoder {
	return &decoder{lines: input.NewLines(input.Text(r, nil), maxLine)}
}

// next skips blank lines, and returns io.EOF after the last.
func (d *decoder) next() (l line, _ error) {
	for {
		d.number++
		text, err := d.lines.Next()
		if err != nil {
			return l, err
		}
		if len(bytes.TrimSpace(text)) > 0 {
			err := json.Unmarshal(text, &l)
			return l, err
		}
	}
}

var errNewerFormat = errors.New("a newer release has written it")

// verify reads a whole plan, and returns its header and the number of its entries.
func verify(r io.Reader) (h header, entries int64, _ error) {
	d := newDecoder(r)
	h, entries, err := d.verify()
	if errors.Is(err, io.EOF) {
		return h, 0, errors.New("it is cut off")
	}
	if err != nil {
		return h, 0, fmt.Errorf("line %d: %w", d.number, err)
	}
	return h, entries, nil
}

func (d *decoder) verify() (h header, entries int64, _ error) {
	l, err := d.next()
	switch {
	case err != nil:
		return h, 0, err
	case l.Header == nil || l.Header.Format < 1:
		return h, 0, errors.New("it is not the header of a plan")
	case l.Header.Format > format:
		return h, 0, errNewerFormat
	}
	h = *l.Header
	keys, again := h.keys(), newEncoder(io.Discard)
	for {
		if err := again.write(l); err != nil {
			return h, 0, err
		}
		if l, err = d.next(); err != nil {
			return h, 0, err
		}
		if l.Entry == nil {
			break
		}
		if !l.Entry.valid(keys) {
			return h, 0, errors.New("its key or its revisions do not fit the plan")
		}
		entries++
	}
	if l.Seal != hex.EncodeToString(again.sum.Sum(nil)) {
		return h, 0, errors.New("the checksum does not match the lines before it")
	}
	if _, err := d.next(); !errors.Is(err, io.EOF) {
		return h, 0, errors.New("it follows the end of the plan")
	}
	return h, entries, nil
}

// eachEntry yields the entries of a plan that was verified.
func eachEntry(r io.Reader, yield func(*entry) error) error {
	for d := newDecoder(r); ; {
		l, err := d.next()
		switch {
		case err != nil:
			return fmt.Errorf("reading line %d of the plan: %w", d.number, err)
		case l.Entry != nil:
			if err := yield(l.Entry); err != nil {
				return err
			}
		case l.Header == nil:
			return nil
		}
	}
}
