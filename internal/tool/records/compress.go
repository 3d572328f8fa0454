package records

import (
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"
)

// ErrCorrupt is wrapped by errors about compressed data. A checksum follows the
// data that it covers, so records that were already returned may be wrong too.
var ErrCorrupt = errors.New("the compressed data is corrupt or truncated")

// unsupported lists containers by their magic numbers.
var unsupported = []struct{ magic, problem string }{
	{"PK\x03\x04", "a zip archive or a spreadsheet workbook: extract the file, or save the sheet as CSV"},
	{"\xd0\xcf\x11\xe0", "a spreadsheet workbook: save the sheet as CSV"},
	{"\xfd7zXZ", "compressed with xz: pipe it through `xz -dc`"},
	{"\x28\xb5\x2f\xfd", "compressed with zstd: pipe it through `zstd -dc`"},
}

// decompress undoes gzip and bzip2, and passes uncompressed input through.
func decompress(r io.Reader) (io.Reader, error) {
	source := &stickyReader{r: r}
	buffered := bufio.NewReaderSize(source, 1<<16)
	head, _ := buffered.Peek(6) // the next read repeats the error
	switch magic := string(head); {
	case strings.HasPrefix(magic, "\x1f\x8b"):
		z, err := gzip.NewReader(buffered)
		d := decompressor{z, source}
		return d, d.describe(err)
	case strings.HasPrefix(magic, "BZh") && (strings.HasSuffix(magic, "1A") || strings.HasSuffix(magic, "\x17r")): // a block, or the end
		return decompressor{bzip2.NewReader(buffered), source}, nil
	}
	for _, u := range unsupported {
		if strings.HasPrefix(string(head), u.magic) {
			return nil, errors.New("the input is " + u.problem)
		}
	}
	return buffered, nil
}

// decompressor tells faults of compressed data from failures to read it.
type decompressor struct {
	r      io.Reader
	source *stickyReader
}

// Read implements io.Reader.
func (d decompressor) Read(p []byte) (int, error) {
	n, err := d.r.Read(p)
	return n, d.describe(err)
}

func (d decompressor) describe(err error) error {
	if err == nil || err == io.EOF || err == d.source.err {
		return err
	}
	return fmt.Errorf("%w (%v)", ErrCorrupt, err)
}
