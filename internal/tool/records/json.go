package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/tagma-db/tagma/internal/base/input"
)

// jsonParser reads JSON with any layout. It walks the arrays and etcdctl's
// envelope token by token, and holds only one record at a time.
type jsonParser struct {
	format  Format
	warn    func(string)
	limiter *input.Limiter
	lines   lineCounter // what the decoder has read, ahead of what it has parsed
	decoder *json.Decoder
	raw     json.RawMessage

	keyField            string // see Options
	inEnvelope, inArray bool
}

func newJSONParser(text io.Reader, format Format, keyField string, warn func(string)) *jsonParser {
	p := &jsonParser{format: format, keyField: keyField, warn: warn}
	p.limiter = input.Limit(io.TeeReader(text, &p.lines), MaxRecord)
	p.decoder = json.NewDecoder(shortReads{p.limiter})
	return p
}

func (p *jsonParser) next() (Pair, int64, error) {
	for {
		p.limiter.Restart(p.decoder.InputOffset())
		found, err := p.advance()
		switch {
		case err == io.EOF && !p.inEnvelope && !p.inArray:
			return Pair{}, p.line(), io.EOF
		case err != nil:
			return Pair{}, p.line(), plain(err)
		case found:
			pair, err := p.parse()
			return pair, p.line() - int64(bytes.Count(p.raw, []byte("\n"))), invalid(err)
		}
	}
}

func (p *jsonParser) parse() (Pair, error) {
	if p.keyField != "" {
		return parseWholeObject(p.raw, p.keyField)
	}
	return parseObject(p.raw, p.format, p.warn)
}

// advance reads a record into p.raw, or takes one step through what surrounds them.
func (p *jsonParser) advance() (found bool, err error) {
	switch more := p.decoder.More(); {
	case !more && p.inArray:
		_, err = p.decoder.Token()
		p.inArray = err != nil
	case !more:
		_, err = p.decoder.Token()
		p.inEnvelope = p.inEnvelope && err != nil
	case p.inArray, p.format != Etcdctl && !p.atArray():
		return true, p.decoder.Decode(&p.raw)
	case p.inEnvelope:
		err = p.envelopeField()
	case p.format == Etcdctl:
		p.inEnvelope, err = true, p.expect('{')
	default:
		p.inArray, err = true, p.expect('[')
	}
	return false, err
}

// envelopeField reads one field of the object that etcdctl prints.
func (p *jsonParser) envelopeField() error {
	name, err := p.decoder.Token()
	if err != nil {
		return err
	}
	switch name {
	case "kvs":
		p.inArray = true
		return p.expect('[')
	case "header", "count", "more":
		err := p.decoder.Decode(&p.raw)
		if err == nil && name == "more" && string(p.raw) == "true" {
			p.warn("the export is incomplete: etcdctl stopped at its --limit")
		}
		return err
	}
	return fmt.Errorf("unknown field %.40q for the output of `etcdctl get -w json`", name)
}

func (p *jsonParser) expect(want json.Delim) error {
	token, err := p.decoder.Token()
	if err == nil && token != want {
		err = errors.New("expected " + want.String())
	}
	return err
}

// atArray reports whether the value that More found is an array.
func (p *jsonParser) atArray() bool {
	var first rune
	_, err := fmt.Fscanf(p.decoder.Buffered(), "%c", &first)
	return err == nil && first == '['
}

// line is the line that the decoder has parsed up to.
func (p *jsonParser) line() int64 {
	var ahead lineCounter
	_, _ = io.Copy(&ahead, p.decoder.Buffered()) // neither side can fail
	return int64(p.lines-ahead) + 1
}

type lineCounter int64

// Write counts newlines.
func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// shortReads bounds the decoder's read-ahead, which is scanned for each line number.
type shortReads struct{ r io.Reader }

// Read implements io.Reader.
func (s shortReads) Read(p []byte) (int, error) { return s.r.Read(p[:min(len(p), maxHead)]) }
