package kv

import (
	"testing"

	"github.com/tagma-db/tagma/machine"
)

// countedGets has no rows, and counts the lookups.
type countedGets struct {
	machine.Rows
	gets int
}

func (c *countedGets) Get([]byte) ([]byte, bool) { c.gets++; return nil, false }
func (*countedGets) Set(_, _ []byte)             {}
func (*countedGets) Delete([]byte)               {}

// A lookup has a cost, which decides where a batch ends. Earlier releases make none.
func TestLoginsOfGenerationZeroChangeWithoutALookup(t *testing.T) {
	rows := &countedGets{}
	logins := loginTable{rows: rows}
	logins.add([]byte("login"), loginTerm{})
	logins.remove([]byte("login"))
	if rows.gets != 0 {
		t.Errorf("a login and its end take %d lookups", rows.gets)
	}
}
