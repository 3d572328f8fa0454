package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrEncoding is wrapped by errors about bytes that are not text in the expected encoding.
var ErrEncoding = errors.New("the text is not")

var errReplaced = fmt.Errorf("%w valid in its encoding, or has the replacement character U+FFFD", ErrEncoding)

// Text converts r to UTF-8 without a byte order mark. A mark of UTF-8 or UTF-16 decides the encoding, and
// then declared if it is not nil. UTF-8 passes unchanged, so that the caller can say which record is invalid.
// The first Read waits for three bytes, so Text is not for a terminal.
func Text(r io.Reader, declared encoding.Encoding) io.Reader {
	if declared == nil || declared == unicode.UTF8 {
		declared = encoding.Nop
	}
	return transform.NewReader(r, lossless{unicode.BOMOverride(declared.NewDecoder())})
}

// lossless fails where a decoder produces U+FFFD, which it substitutes for whatever it cannot decode.
// Two different keys could otherwise become one.
type lossless struct{ transform.Transformer }

// Transform implements transform.Transformer.
func (l lossless) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = l.Transformer.Transform(dst, src, atEOF)
	if at := bytes.Index(dst[:nDst], []byte("\ufffd")); at >= 0 && !bytes.HasSuffix(src[:nSrc], dst[:nDst]) {
		return at, nSrc, errReplaced
	}
	return nDst, nSrc, err
}
