package dynamoitems

import (
	"io"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// PageWriter returns a function that writes the selected items among pages of Rows as the lines of a full export.
// It skips a row that is no item, so that a damaged table still gives up the others; see LeftOut.
func (s *Selection) PageWriter(out io.Writer) func(kv.RangeReply, int64) error {
	var line []byte
	return func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			if !s.Has(pair.Key) {
				continue
			}
			item, err := s.Table.DecodeItem(pair.Key, pair.Value)
			if err != nil {
				if s.leftOut == nil {
					s.leftOut = advice.Refuse("read such rows with `tagma dump --raw`, and repair or delete them with --raw",
						"the dump has all items, but leaves out rows that are not items, first %.64q: %v", pair.Key, err)
				}
				continue
			}
			line = append(item.AppendSortedJSON(append(line[:0], `{"Item":`...)), "}\n"...)
			if _, err := out.Write(line); err != nil {
				return err
			}
		}
		return nil
	}
}

// LeftOut returns an error if a PageWriter has skipped a row.
func (s *Selection) LeftOut() error { return s.leftOut }

// AppendChange appends the put of a row as a line of an incremental export. Unlike those of a full one, such lines
// may repeat a key. It reports false, and appends nothing, if the row is no item.
func AppendChange(line []byte, table *schema.Table, row, value []byte) (_ []byte, isItem bool) {
	item, err := table.DecodeItem(row, value)
	if err != nil {
		return line, false
	}
	line = append(append(line, `{"Metadata":{},"Keys":`...), table.NameOfRow(row)...)
	return append(item.AppendSortedJSON(append(line, `,"NewImage":`...)), "}\n"...), true
}
