package client

import (
	"errors"
	"strings"
	"testing"
)

func TestTableNameLengthCountsCharacters(t *testing.T) {
	c := standIn(t, firstKey, nil)
	for length, want := range map[int]error{0: ErrTableArgument, 1: nil, 64: nil, 65: ErrTableArgument} {
		if _, err := c.tableHome(strings.Repeat("é", length)); !errors.Is(err, want) {
			t.Errorf("a name of %d characters: %v, want %v", length, err, want)
		}
	}
}
