package dynamoitems

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/records"
)

// maxText limits the text of one item, in bytes. That can be 45 times the item's size (see attr.Map.JSONSize).
const maxText = 32 << 20

// kind is what a top-level object is.
type kind string

const (
	itemLine   kind = "an item"
	changeLine kind = "a change of an incremental export"
	scanPage   kind = "the output of a scan"
)

// kinds has the kind of object to which each field belongs. A bare item may have attributes with the same names.
var kinds = map[string]kind{
	"Item": itemLine,
	"Keys": changeLine, "Metadata": changeLine, "NewImage": changeLine, "OldImage": changeLine,
	"Items": scanPage, "Count": scanPage, "ScannedCount": scanPage, "ConsumedCapacity": scanPage,
	"LastEvaluatedKey": scanPage, "NextToken": scanPage, "ResponseMetadata": scanPage,
}

// object is what has been read of a top-level object.
type object struct {
	line   int64
	fields []field // without the array of a scan's items
	bytes  int     // of those, at most maxText

	isScan bool  // it has that array
	items  int64 // in it, so far
}

// field is one of a top-level object.
type field struct {
	name  string
	value json.RawMessage
	line  int64 // on which it ends
}

// maxFields is the most attributes that an item can have.
const maxFields = attr.MaxItemSize / 2

// get returns the zero field if there is none with the name.
func (o *object) get(name string) field {
	if i := slices.IndexFunc(o.fields, func(f field) bool { return f.name == name }); i >= 0 {
		return o.fields[i]
	}
	return field{}
}

// text returns the object as JSON.
func (o *object) text() []byte {
	text := make([]byte, 0, o.bytes+2)
	for _, f := range o.fields {
		name, _ := json.Marshal(f.name) // a string has an encoding
		text = append(append(append(append(text, ','), name...), ':'), f.value...)
	}
	text[0] = '{'
	return append(text, '}')
}

// typedKey matches the value of a key attribute. No field of an envelope has that form.
var typedKey = regexp.MustCompile(`^\{\s*"[SNB]"\s*:\s*"`)

// parser reads a sequence of top-level objects, which may be in arrays. It holds only one item at a time.
type parser struct {
	table *schema.Table
	name  string // of the file, for errors
	only  kind   // unless it is empty, every object must be of this kind
	in    *records.JSONStream

	inArray, inItems bool
	object           *object // nil between two
	unfinished       int64   // the line of the last page of a scan if that continues, or 0
	pending          []write // the rest of the last request or model
	pendingLine      int64
}

// Parser returns the records.Options.Items for a table and the name of a file. Its errors have that name, and the line.
func Parser(table *schema.Table, name string) func(io.Reader) records.ParseFunc {
	if name == "-" {
		name = "standard input"
	}
	return parser{table: table, name: name}.open
}

func (p parser) open(text io.Reader) records.ParseFunc {
	p.in = records.NewJSONStream(text, maxText)
	return p.next
}

var errCutOff = errors.New("the JSON is cut off")

func (p *parser) next() (records.Pair, int64, error) {
	for {
		p.in.RestartLimit()
		pair, line, err := p.step()
		switch {
		case err == nil && pair.Key == nil:
			continue
		case err == nil:
			return pair, line, nil
		case err == io.EOF && p.object == nil && !p.inArray:
			if p.unfinished > 0 {
				return pair, p.unfinished, records.Refuse("scan the table again without --max-items and --no-paginate, or load all pages as one file",
					fmt.Sprintf("%s:%d: the scan is incomplete, because its last page has LastEvaluatedKey or NextToken", p.name, p.unfinished))
			}
			return pair, p.in.Line(), io.EOF
		case records.IsCutOff(err):
			err = errCutOff
		}
		if line == 0 {
			line = p.in.NextLine()
		}
		return records.Pair{}, line, fmt.Errorf("%s:%d: %w", p.name, line, err)
	}
}

// step reads one item, field or bracket. The pair's key is nil unless that has completed a record.
// With an error, the line is 0 if the fault is where the decoder stands.
func (p *parser) step() (pair records.Pair, line int64, err error) {
	if len(p.pending) > 0 {
		pair, err = p.pending[0].record(p.table)
		p.pending = p.pending[1:]
		return pair, p.pendingLine, records.Invalid(err)
	}
	more := p.in.More()
	switch {
	case p.inItems && more:
		var raw json.RawMessage
		if err := p.in.Decode(&raw); err != nil {
			return pair, 0, err
		}
		p.object.items++
		pair, err = write{item: raw}.record(p.table)
		return pair, p.in.Line() - int64(bytes.Count(raw, []byte("\n"))), records.Invalid(err)
	case p.object != nil && more:
		return pair, 0, p.field()
	}
	token, err := p.in.Token()
	switch {
	case err != nil:
	case p.inItems:
		p.inItems = false
	case p.object != nil:
		return p.endObject()
	case token == json.Delim('{'):
		p.object = &object{line: p.in.Line()}
	case token == json.Delim('[') && !p.inArray, token == json.Delim(']'):
		p.inArray = !p.inArray
	default:
		return pair, p.in.Line(), errors.New(`expected an object such as {"Item":...}`)
	}
	return pair, 0, err
}

// field reads one field of the object, or the start of its items.
func (p *parser) field() error {
	o := p.object
	token, err := p.in.Token()
	if err != nil {
		return err
	}
	name, _ := token.(string) // the decoder allows nothing else here
	if strings.ContainsRune(name, utf8.RuneError) {
		return fmt.Errorf(`the name %.40q may not be UTF-8: if it is, put its item into {"Item":...}`, name)
	}
	if name == "Items" && p.only == "" && p.in.More() && p.in.AtArray() {
		if o.isScan {
			return errors.New(`the field "Items" is given twice`)
		}
		o.isScan, p.inItems = true, true
		_, err := p.in.Token()
		return err
	}
	var raw json.RawMessage
	if err := p.in.Decode(&raw); err != nil {
		return err
	}
	o.fields = append(o.fields, field{name, raw, p.in.Line()})
	if o.bytes += len(name) + len(raw); o.bytes > maxText || len(o.fields) > maxFields {
		return errTooLarge
	}
	return nil
}

// endObject finds out what an object is from all its fields.
func (p *parser) endObject() (pair records.Pair, line int64, err error) {
	o := p.object
	p.object = nil
	if p.only == "" && !o.isScan && typedKey.Match(o.get(p.table.Key.Partition[0].Name).value) {
		pair, err = write{item: o.text()}.record(p.table)
		return pair, o.line, records.Invalid(err)
	}
	if p.only == "" && !o.isScan {
		if tables, err := tablesOf(o); err != nil {
			return pair, o.line, err
		} else if len(tables) > 0 {
			p.pending, err = writesTo(p.table.Name, tables)
			p.pendingLine = o.line
			return pair, o.line, err
		}
	}
	found, line, err := p.kindOf(o)
	if err != nil {
		return pair, line, err
	}
	switch keys := o.get("Keys").value; {
	case o.isScan:
		line, err = p.endScan(o)
		return pair, line, err
	case found == itemLine:
		pair, err = write{item: o.get("Item").value}.record(p.table)
	case found == changeLine && keys != nil && o.get("Metadata").value != nil:
		pair, err = change(p.table, keys, o.get("NewImage").value)
	case found == changeLine:
		err = errors.New(`a change needs "Keys" and "Metadata"`)
	case o.get("Items").value != nil:
		return pair, o.line, errors.New(`"Items" is not an array`)
	case found == scanPage: // as from --select COUNT
		return pair, o.line, errors.New(`the output of a scan has no "Items"`)
	default:
		err = errors.New(`the object has neither "Item" nor "Items"`)
	}
	return pair, o.line, records.Invalid(err)
}

// kindOf checks the names of an envelope's fields. Only a scan may have unknown ones, which scripts add when they save it.
func (p *parser) kindOf(o *object) (found kind, line int64, _ error) {
	if found = p.only; o.isScan {
		found = scanPage
	}
	seen := map[string]bool{}
	for _, f := range o.fields {
		found = cmp.Or(found, kinds[f.name])
		switch {
		case kinds[f.name] == "" && o.isScan:
			continue
		case kinds[f.name] == "" && p.only != "":
			return "", f.line, fmt.Errorf("unknown field %.40q", f.name)
		case kinds[f.name] == "":
			return "", o.line, fmt.Errorf("unknown field %.40q, and the object is no item, because it lacks the table's key with its type, as in %s",
				f.name, ExampleKey(p.table))
		case kinds[f.name] != found:
			return "", f.line, fmt.Errorf("the field %q does not belong to %s", f.name, found)
		case seen[f.name], o.isScan && f.name == "Items":
			return "", f.line, fmt.Errorf("the field %q is given twice", f.name)
		}
		seen[f.name] = true
	}
	return found, 0, nil
}

func (p *parser) endScan(o *object) (line int64, _ error) {
	p.unfinished = 0
	for _, f := range []field{o.get("LastEvaluatedKey"), o.get("NextToken")} {
		if f.value != nil && string(f.value) != "null" {
			p.unfinished = f.line
		}
	}
	stated, count := o.get("Count"), o.items
	if stated.value != nil && json.Unmarshal(stated.value, &count) != nil {
		return stated.line, errors.New(`"Count" is not an integer`)
	}
	if count != o.items {
		return stated.line, fmt.Errorf(`"Count" is %d, but the scan has %d items`, count, o.items)
	}
	return o.line, nil
}
