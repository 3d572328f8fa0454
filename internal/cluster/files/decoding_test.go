package files

import (
	"os"
	"path/filepath"
	"testing"
)

// A turn that a refusal kept would block the readers after it for ever.
func TestRefusedGenesisGivesUpItsTurn(t *testing.T) {
	path := filepath.Join(t.TempDir(), GenesisFile)
	if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range cap(decoding) + 1 {
		if _, err := ReadGenesis(path); err == nil || len(decoding) > 0 {
			t.Fatalf("the result is %v, and %d turns are taken", err, len(decoding))
		}
	}
}
