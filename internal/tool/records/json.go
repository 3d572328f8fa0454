package records

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// jsonParser reads JSON with any layout. It walks the arrays and etcdctl's
// envelope token by token, and holds only one record at a time.
type jsonParser struct {
	format  Format
	decoder *JSONStream
	raw     json.RawMessage

	keyField            string // see Options
	inEnvelope, inArray bool
	page, before        etcdctlPage // the envelope that is being read, and the last complete one
}

func newJSONParser(text io.Reader, format Format, keyField string) *jsonParser {
	return &jsonParser{format: format, keyField: keyField, decoder: NewJSONStream(text, MaxRecord)}
}

func (p *jsonParser) next() (Pair, int64, error) {
	for {
		p.decoder.RestartLimit()
		found, err := p.advance()
		switch {
		case err == io.EOF && !p.inEnvelope && !p.inArray:
			return Pair{}, p.decoder.Line(), cmp.Or(p.before.checkLast(), io.EOF)
		case err != nil:
			return Pair{}, p.decoder.NextLine(), plain(err)
		case found:
			p.page.records++
			pair, err := p.parse()
			return pair, p.decoder.Line() - int64(bytes.Count(p.raw, []byte("\n"))), invalid(err)
		}
	}
}

func (p *jsonParser) parse() (Pair, error) {
	if p.keyField != "" {
		return parseWholeObject(p.raw, p.keyField)
	}
	return parseObject(p.raw, p.format)
}

// advance reads a record into p.raw, or takes one step through what surrounds them.
func (p *jsonParser) advance() (found bool, err error) {
	switch more := p.decoder.More(); {
	case !more && p.inArray:
		_, err = p.decoder.Token()
		p.inArray = err != nil
	case !more:
		if _, err = p.decoder.Token(); err == nil && p.inEnvelope {
			err = p.endEnvelope()
		}
	case p.inArray, p.format != Etcdctl && !p.decoder.AtArray():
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
		if err := p.decoder.Decode(&p.raw); err != nil {
			return err
		}
		return p.page.setField(fmt.Sprint(name), p.raw)
	}
	return fmt.Errorf("unknown field %.40q for the output of `etcdctl get -w json`", name)
}

func (p *jsonParser) endEnvelope() error {
	p.page.line = p.decoder.Line()
	err := p.page.check(p.before)
	p.inEnvelope, p.before, p.page = false, p.page, etcdctlPage{}
	return err
}

func (p *jsonParser) expect(want json.Delim) error {
	token, err := p.decoder.Token()
	if err == nil && token != want {
		err = errors.New("expected " + want.String())
	}
	return err
}
