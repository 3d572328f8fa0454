package records

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/transform"

	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

// maxColumns is the width of a spreadsheet.
const maxColumns = 16384

// csvLayout is what the first row of a table says about the others.
type csvLayout struct {
	first      headLine
	above      []byte // the line before it
	separator  rune
	spaced     bool     // a space follows each separator
	header     []string // up to the last named column; nil if there is no header
	key, value csvColumn
	whole      bool // the value is the whole row; see Options.KeyField
	unique     bool // the user has chosen the key's column; see Pair.Unique
}

type csvColumn struct {
	index  int
	base64 bool
}

// separators returns the characters to try.
func (o Options) separators() string {
	if o.Separator == "tab" || o.Separator == `\t` {
		return "\t"
	}
	return cmp.Or(o.Separator, ",;\t|")
}

func (o Options) columnNames() (key, value string) {
	return cmp.Or(o.KeyColumn, "key"), cmp.Or(o.ValueColumn, "value")
}

// findLayout reports whether a line is the first row of a table.
func findLayout(line headLine, o Options) (layout csvLayout, found bool, err error) {
	if o.NoHeader {
		separators := []rune(o.separators())
		if o.Separator == "" {
			separators = slices.DeleteFunc(separators, func(r rune) bool { return !bytes.ContainsRune(line.text, r) })
		}
		if len(separators) != 1 {
			return layout, false, fmt.Errorf("line %d does not show which character separates the columns: name it with --separator", line.number)
		}
		return csvLayout{first: line, separator: separators[0], value: csvColumn{index: 1}}, true, nil
	}
	keyName, valueName := o.columnNames()
	for _, separator := range o.separators() {
		count := bytes.Count(line.text, []byte(string(separator)))
		if count == 0 {
			continue
		}
		layout = csvLayout{first: line, separator: separator, unique: o.KeyField+o.KeyColumn != ""}
		layout.spaced = separator != '\t' && bytes.Count(line.text, []byte(string(separator)+" ")) == count
		cells, err := layout.reader(bytes.NewReader(line.text)).Read()
		if err != nil {
			continue
		}
		keys, values := findColumns(cells, keyName, o.KeyColumn == ""), findColumns(cells, valueName, o.ValueColumn == "")
		if layout.whole = o.KeyField != ""; layout.whole {
			keys, values = findColumns(cells, o.KeyField, false), make([]csvColumn, 1)
		}
		if len(keys) == 0 || len(values) == 0 {
			continue
		}
		if len(keys) > 1 || len(values) > 1 {
			return layout, false, fmt.Errorf("the header on line %d has more than one column for the key or the value: rename one", line.number)
		}
		layout.header, layout.key, layout.value = trimBlankCells(cells), keys[0], values[0]
		if layout.whole {
			err = checkFieldNames(layout.header, line.number)
		}
		return layout, true, err
	}
	return layout, false, nil
}

// findColumns finds the columns with a name, in any case. With or64, the name
// followed by "64" is a column in base64.
func findColumns(header []string, name string, or64 bool) (found []csvColumn) {
	for i, cell := range header {
		cell = strings.TrimSpace(cell)
		if base64 := or64 && strings.EqualFold(cell, name+"64"); base64 || strings.EqualFold(cell, name) {
			found = append(found, csvColumn{i, base64})
		}
	}
	return found
}

func trimBlankCells(cells []string) []string {
	for len(cells) > 0 && strings.TrimSpace(cells[len(cells)-1]) == "" {
		cells = cells[:len(cells)-1]
	}
	return cells
}

func (l csvLayout) reader(r io.Reader) *csv.Reader {
	rows := csv.NewReader(r)
	rows.Comma, rows.TrimLeadingSpace = l.separator, l.spaced
	rows.FieldsPerRecord, rows.ReuseRecord = -1, true
	return rows
}

// isRow tells a row from a title. A title has another number of cells, or a space after a comma, or is a comment.
func (l csvLayout) isRow(line []byte) bool {
	cells, err := l.reader(bytes.NewReader(line)).Read()
	if err != nil || len(cells) < len(l.header) || comment.Match(line) || bytes.HasPrefix(line, []byte("sep=")) {
		return false
	}
	filled := len(trimBlankCells(cells))
	isProse := slices.ContainsFunc(cells, func(cell string) bool { return strings.HasPrefix(cell, " ") })
	return filled > 1 && filled <= len(l.header) && cells[l.key.index] != "" && !isProse
}

type csvParser struct {
	layout  csvLayout
	filter  *rowFilter
	limiter *input.Limiter
	rows    *csv.Reader
	line    int64 // on which the next row starts at the earliest

	rowAbove bool // a row precedes the header, and next has not reported it yet
}

func newCSVParser(text *bufio.Reader, layout csvLayout, warn func(string)) (*csvParser, error) {
	if _, err := text.Discard(layout.first.offset); err != nil {
		return nil, err
	}
	filter := &rowFilter{separator: string(layout.separator)[0], loneCR: layout.first.loneCR}
	limiter := input.Limit(transform.NewReader(text, filter), MaxRecord)
	p := &csvParser{layout: layout, filter: filter, limiter: limiter, rows: layout.reader(limiter), line: layout.first.number}
	if layout.header == nil {
		return p, nil
	}
	p.rowAbove = layout.isRow(layout.above)
	if warn != nil && layout.first.number > 1 && !p.rowAbove {
		warn(fmt.Sprintf("the header is on line %d; the lines above it are not loaded", layout.first.number))
	}
	if warn != nil && len(layout.header) > 2 && !layout.whole {
		warn(fmt.Sprintf("of %d columns, only the key and the value are loaded", len(layout.header)))
	}
	_, _, err := p.row()
	return p, err
}

func (p *csvParser) next() (Pair, int64, error) {
	if header := p.layout.first.number; p.rowAbove { // as in a file that was sorted with its header
		p.rowAbove = false
		return Pair{}, header - 1, invalid(fmt.Errorf("a row stands above the header (if that is a title, add --from-line %d)", header))
	}
	for {
		cells, line, err := p.row()
		if err != nil {
			return Pair{}, line, err
		}
		if len(trimBlankCells(cells)) == 0 {
			continue
		}
		width := len(p.layout.header)
		short := len(cells) < width
		if short && p.filter.ended {
			return Pair{}, line, invalid(fmt.Errorf("the row seems cut off: the input ends after %d of its %d cells", len(cells), width))
		}
		if short {
			return Pair{}, line, invalid(fmt.Errorf("the row has only %d of %d cells (quote a cell that contains a line break, and write the %q before an empty one)",
				len(cells), width, p.layout.separator))
		}
		put, err := p.parse(cells)
		return Pair{Put: put, Unique: p.layout.unique}, line, invalid(err)
	}
}

// row reads one row. A wrong quote ends the input, because it leaves open where
// the next row starts.
func (p *csvParser) row() (cells []string, line int64, err error) {
	above := p.layout.first.number - 1
	p.limiter.Restart(p.rows.InputOffset())
	cells, err = p.rows.Read()
	syntax, malformed := errors.AsType[*csv.ParseError](err)
	switch {
	case errors.Is(err, csv.ErrQuote) && p.filter.ended && p.filter.quoted:
		return nil, above + int64(syntax.StartLine), errors.New("the input ends inside a quoted cell: it is cut off, or a closing quote is missing")
	case malformed:
		return nil, above + int64(syntax.StartLine), fmt.Errorf(`%w (write a cell that contains a quote as "5"" disk")`, syntax.Err)
	case err != nil:
		return nil, p.line, err
	}
	first, _ := p.rows.FieldPos(0)
	last, _ := p.rows.FieldPos(len(cells) - 1)
	p.line = above + int64(last+strings.Count(cells[len(cells)-1], "\n")+1)
	return cells, above + int64(first), nil
}

func (p *csvParser) parse(cells []string) (kv.Put, error) {
	filled := trimBlankCells(cells)
	if width := max(len(p.layout.header), 2); len(filled) > width {
		return kv.Put{}, fmt.Errorf("the row has %d cells instead of %d (quote a cell that contains %q)", len(filled), width, p.layout.separator)
	}
	if slices.Equal(filled, p.layout.header) {
		return kv.Put{}, errors.New("the row repeats the header (to load it as data, remove the first header and use --no-header)")
	}
	key, err := p.layout.key.read(cells, "key")
	if err != nil {
		return kv.Put{}, err
	}
	if p.layout.whole {
		value, err := wholeRow(p.layout.header, cells)
		return kv.Put{Key: key, Value: value}, err
	}
	value, err := p.layout.value.read(cells, "value")
	if err != nil {
		return kv.Put{}, err
	}
	return kv.Put{Key: key, Value: value}, nil
}

func (c csvColumn) read(cells []string, name string) ([]byte, error) {
	switch {
	case c.index >= len(cells):
		return nil, fmt.Errorf("the row has no cell for the %s", name)
	case !utf8.ValidString(cells[c.index]):
		return nil, input.ErrNotUTF8
	}
	return fieldBytes(name, cells[c.index], c.base64)
}

// rowFilter prepares input for encoding/csv, which drops a CR before every LF even
// inside a cell, knows no rows that end in CR alone, and allocates some 40 bytes
// for each cell however many a row has.
type rowFilter struct {
	transform.NopResetter
	separator byte // its first byte
	loneCR    bool
	quoted    bool
	previous  byte
	cells     int
	ended     bool // encoding/csv has asked for more than there is, so its current row has no line ending
}

// Transform implements transform.Transformer.
func (f *rowFilter) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	f.ended = atEOF && len(src) == 0
	out := dst[:0]
	for i, b := range src {
		switch {
		case len(out)+2 > len(dst):
			return len(out), i, transform.ErrShortDst
		case b == '"':
			f.quoted = !f.quoted
		case f.quoted:
			if b == '\n' && f.previous == '\r' {
				out = append(out, '\r') // for encoding/csv to drop
			}
		case b == '\n', b == '\r' && f.loneCR:
			b, f.cells = '\n', 0
		case b == f.separator:
			if f.cells++; f.cells >= maxColumns {
				return len(out), i, fmt.Errorf("the row has more than %d cells", maxColumns)
			}
		}
		out, f.previous = append(out, b), b
	}
	return len(out), len(src), nil
}
