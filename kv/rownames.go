package kv

import (
	"bytes"
	"fmt"
)

// NameRow implements changes.RowNamer.
func (changeSource) NameRow(row []byte) string {
	switch {
	case len(row) == changeSize && row[0] == tagChange:
		revision, _ := splitChangeKey(row)
		return fmt.Sprintf("the change at revision %d", revision)
	case len(row) > 1 && row[0] == tagVersion:
		escaped, _, _ := bytes.Cut(row[1:], []byte{0, escEnd})
		return fmt.Sprintf("key %.48q", bytes.ReplaceAll(escaped, []byte{0, escZero}, []byte{0}))
	}
	return "the metadata"
}
