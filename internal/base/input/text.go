package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// ErrEncoding is wrapped by errors about bytes that are not text in the expected encoding.
var ErrEncoding = errors.New("the text is not")

// unicodeForms are tried in order. Without a byte order mark, the zero bytes in
// the first character give the form away, provided that it is ASCII ("x" here).
var unicodeForms = []struct {
	mark, ascii string
	encoding    encoding.Encoding
}{
	{"\xff\xfe\x00\x00", "x\x00\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)},
	{"\x00\x00\xfe\xff", "\x00\x00\x00x", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
	{"\xff\xfe", "x\x00", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
	{"\xfe\xff", "\x00x", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
	{"\xef\xbb\xbf", "x", unicode.UTF8},
}

// Text converts r to UTF-8 without a byte order mark. A mark decides the
// encoding, then declared if it is not nil. Otherwise UTF-16 and UTF-32 are
// detected, and anything else passes unchanged for the caller to validate.
// Nothing is read before the first Read.
func Text(r io.Reader, declared encoding.Encoding) io.Reader {
	return &textReader{raw: bufio.NewReader(r), declared: declared}
}

type textReader struct {
	raw      *bufio.Reader
	declared encoding.Encoding
	decoded  io.Reader // nil until the encoding is known
}

// Read implements io.Reader.
func (t *textReader) Read(p []byte) (int, error) {
	if t.decoded == nil {
		e, err := t.detect()
		if err != nil {
			return 0, err
		}
		if t.decoded = t.raw; e != nil && e != unicode.UTF8 {
			t.decoded = transform.NewReader(t.raw, strictDecoder{e.NewDecoder(), e})
		}
	}
	return t.decoded.Read(p)
}

// detect consumes the byte order mark, if any. It does not wait beyond the end of
// a line, because a person may be typing.
func (t *textReader) detect() (encoding.Encoding, error) {
	head, err := t.raw.Peek(1)
	for err == nil && len(head) < 4 && (head[len(head)-1] != '\n' || head[0] >= 0xfe || t.raw.Buffered() > len(head)) {
		head, err = t.raw.Peek(len(head) + 1)
	}
	if err != nil && (err != io.EOF || len(head) == 0) {
		return nil, err
	}
	shape := make([]byte, len(head))
	for i, b := range head {
		shape[i] = min(b, 1) * 'x'
	}
	found := t.declared
	for _, form := range unicodeForms {
		if strings.HasPrefix(string(head), form.mark) {
			_, err := t.raw.Discard(len(form.mark))
			return form.encoding, err
		}
		if found == nil && strings.HasPrefix(string(shape), form.ascii) {
			found = form.encoding
		}
	}
	return found, nil
}

// strictDecoder fails where a decoder of x/text substitutes U+FFFD.
type strictDecoder struct {
	transform.Transformer
	encoding encoding.Encoding
}

// Transform accepts U+FFFD only if encoding the output gives the input back.
func (d strictDecoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	if at := bytes.Index(dst[:nDst], []byte(string(utf8.RuneError))); at >= 0 {
		if again, err := d.encoding.NewEncoder().Bytes(dst[:nDst]); err != nil || !bytes.Equal(again, src[:nSrc]) {
			name, _, _ := strings.Cut(fmt.Sprint(d.encoding), " (")
			return at, nSrc, fmt.Errorf("%w %s", ErrEncoding, name)
		}
	}
	return nDst, nSrc, err
}
