package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/tagma-db/tagma/internal/base/input"
)

// JSONStream is a decoder that knows its line, and limits the text of each value.
type JSONStream struct {
	*json.Decoder
	limiter *input.Limiter
	lines   lineCounter // what the decoder has read, ahead of what it has parsed
}

// NewJSONStream allows limit bytes of text after each call of RestartLimit.
func NewJSONStream(text io.Reader, limit int) *JSONStream {
	s := new(JSONStream)
	s.limiter = input.Limit(io.TeeReader(text, &s.lines), limit)
	s.Decoder = json.NewDecoder(shortReads{s.limiter})
	return s
}

// RestartLimit counts the limit from the end of what was parsed.
func (s *JSONStream) RestartLimit() { s.limiter.Restart(s.InputOffset()) }

// AtArray reports whether the value that More found is an array.
func (s *JSONStream) AtArray() bool {
	ahead, next := s.Buffered(), make([]byte, 1)
	for {
		if _, err := ahead.Read(next); err != nil || len(bytes.TrimSpace(next)) > 0 && next[0] != ':' {
			return err == nil && next[0] == '['
		}
	}
}

// Line is the line that the decoder has parsed up to.
func (s *JSONStream) Line() int64 {
	var ahead lineCounter
	_, _ = io.Copy(&ahead, s.Buffered()) // neither side can fail
	return int64(s.lines-ahead) + 1
}

// NextLine is the line of the first text that the decoder has not parsed, after any comma or colon.
// After an error, the faulty value begins there.
func (s *JSONStream) NextLine() int64 {
	ahead, _ := io.ReadAll(s.Buffered()) // it cannot fail
	rest := bytes.TrimLeft(ahead, " \t\r\n,:")
	if len(rest) == 0 {
		return s.Line()
	}
	return s.Line() + int64(bytes.Count(ahead[:len(ahead)-len(rest)], []byte("\n")))
}

// IsCutOff reports whether an error of a json.Decoder says that its input has ended. The decoder
// has three errors for that, depending on whether More, Token or Decode has met the end.
func IsCutOff(err error) bool {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return syntax.Error() == "unexpected end of JSON input"
	}
	return err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF)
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
