package host

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/host/exec"
)

func TestSkipBulkPassesOnlyBulkRows(t *testing.T) {
	var keys [][]byte // ascending
	for part := range byte(3) {
		prefix := exec.MachinePrefix([]byte("keyspace"))
		prefix[len(prefix)-1] = part
		keys = append(keys, prefix)
		for kind := range 256 {
			keys = append(keys, append(prefix, byte(kind)), append(prefix, byte(kind), 0xff))
		}
	}
	for i, key := range keys {
		if !exec.IsBulk(key) {
			continue
		}
		end := skipBulk(key, nil)
		if bytes.Compare(end, key) <= 0 {
			t.Fatalf("a skip from %x leads back to %x", key, end)
		}
		for _, later := range keys[i:] {
			if bytes.Compare(later, end) < 0 && !exec.IsBulk(later) {
				t.Fatalf("a skip from %x passes %x", key, later)
			}
		}
	}
}
