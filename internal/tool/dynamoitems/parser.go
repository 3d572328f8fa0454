package dynamoitems

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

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

// kinds has the kind of object to which each field belongs.
var kinds = map[string]kind{
	"Item": itemLine,
	"Keys": changeLine, "Metadata": changeLine, "NewImage": changeLine, "OldImage": changeLine,
	"Items": scanPage, "Count": scanPage, "ScannedCount": scanPage, "ConsumedCapacity": scanPage,
	"LastEvaluatedKey": scanPage, "NextToken": scanPage, "ResponseMetadata": scanPage,
}

// object is what has been read of a top-level object.
type object struct {
	line   int64
	kind   kind
	fields []string // their names; each is in kinds, and occurs once

	item, keys json.RawMessage
	items      int64 // of a scan, so far
	count      int64 // that a scan states
	countLine  int64
	continues  int64 // the line on which a scan says that it has a further page, or 0
}

func (o *object) has(field string) bool { return slices.Contains(o.fields, field) }

// parser reads a sequence of top-level objects, which may be in arrays. It holds only one item at a time.
type parser struct {
	table *schema.Table
	name  string // of the file, for errors
	only  kind   // unless it is empty, every object must be of this kind
	in    *records.JSONStream

	inArray, inItems bool
	object           *object // nil between two
	unfinished       int64   // the line of the last page of a scan if that continues, or 0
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
	more := p.in.More()
	switch {
	case p.inItems && more:
		var raw json.RawMessage
		if err := p.in.Decode(&raw); err != nil {
			return pair, 0, err
		}
		p.object.items++
		pair, err = put(p.table, raw)
		pair.Unique = true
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
	switch expected := cmp.Or(p.only, o.kind, kinds[name]); {
	case kinds[name] == "":
		return fmt.Errorf(`unknown field %.40q: expected {"Item":...}, or the JSON of "aws dynamodb scan" without --query`, name)
	case kinds[name] != expected:
		return fmt.Errorf("the field %q does not belong to %s", name, expected)
	case o.has(name):
		return fmt.Errorf("the field %q is given twice", name)
	}
	o.kind = kinds[name]
	o.fields = append(o.fields, name)
	if name == "Items" {
		token, err := p.in.Token()
		if p.inItems = token == json.Delim('['); err == nil && !p.inItems {
			return errors.New(`"Items" is not an array`)
		}
		return err
	}
	var raw json.RawMessage
	if err := p.in.Decode(&raw); err != nil {
		return err
	}
	switch name {
	case "Item", "NewImage":
		o.item = raw
	case "Keys":
		o.keys = raw
	case "LastEvaluatedKey", "NextToken":
		if string(raw) != "null" {
			o.continues = p.in.Line()
		}
	case "Count":
		o.countLine = p.in.Line()
		if json.Unmarshal(raw, &o.count) != nil {
			return errors.New(`"Count" is not an integer`)
		}
	}
	return nil
}

func (p *parser) endObject() (pair records.Pair, line int64, err error) {
	o := p.object
	p.object = nil
	if o.kind == scanPage {
		p.unfinished = o.continues
	}
	switch {
	case o.kind == itemLine:
		pair, err = put(p.table, o.item)
		pair.Unique = true
	case o.kind == changeLine && o.has("Keys") && o.has("Metadata"):
		pair, err = change(p.table, o.keys, o.item)
	case o.kind == changeLine:
		err = errors.New(`a change needs "Keys" and "Metadata"`)
	case o.has("Count") && o.count != o.items:
		return pair, o.countLine, fmt.Errorf(`"Count" is %d, but the scan has %d items`, o.count, o.items)
	case !o.has("Items"):
		err = errors.New(`the object has neither "Item" nor "Items"`)
	}
	return pair, o.line, records.Invalid(err)
}
