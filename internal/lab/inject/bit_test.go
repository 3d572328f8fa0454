package inject

import (
	"errors"
	"math/bits"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// A campaign whose fault does nothing would pass.
func TestFlipChangesOneUsedBitAndRepairsIt(t *testing.T) {
	unused, used := filepath.Join(t.TempDir(), "unused"), filepath.Join(t.TempDir(), "used")
	if err := errors.Join(os.WriteFile(unused, make([]byte, 9), 0o600), os.WriteFile(used, []byte{0, 0, 'x', 0}, 0o600)); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(8) {
		bit, err := RandomBit([]string{unused, used}, rand.New(rand.NewPCG(seed, 0)))
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []int{1, 0} {
			failed := bit.Flip()
			content, err := os.ReadFile(used)
			if err = errors.Join(failed, err); err != nil || bits.OnesCount8(content[2]^'x') != want {
				t.Fatalf("after a flip of %v, the file has %q: %v", bit, content, err)
			}
		}
	}
}
