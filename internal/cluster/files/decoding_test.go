package files

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReaderOfAGenesisTakesATurnAndGivesItUp(t *testing.T) {
	path := filepath.Join(t.TempDir(), GenesisFile)
	if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	shared := decoding
	t.Cleanup(func() { decoding = shared })
	decoding = make(chan struct{}) // the test sees the turn being taken and given up
	result := make(chan error, 1)
	go func() {
		_, err := ReadGenesis(path)
		result <- err
	}()
	select {
	case <-decoding:
	case err := <-result:
		t.Fatalf("the genesis was decoded without a turn (%v)", err)
	}
	select {
	case decoding <- struct{}{}:
	case err := <-result:
		t.Fatalf("the reader has kept its turn (%v)", err)
	}
	if <-result == nil {
		t.Error("an empty genesis was accepted")
	}
}
