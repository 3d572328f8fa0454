package exec

import "testing"

// The cost decides which requests a slot postpones, also under the frozen protocol versions.
func TestScanKeysCostsAsMuchAsScan(t *testing.T) {
	x := newTable(t, 50, 300)
	values, keys, difference := x.track(), x.track(), 0
	values.scope(x.root, partMachine).Scan(nil, nil, func(key, value []byte) bool {
		difference += len(key) + len(value)
		return true
	})
	keys.scope(x.root, partMachine).ScanKeys(nil, nil, func(key []byte, length int) bool {
		difference -= len(key) + length
		return true
	})
	if keys.cost != values.cost || difference != 0 {
		t.Errorf("the scans cost %d and %d, and differ by %d bytes", values.cost, keys.cost, difference)
	}
}
