package keyscan

import "github.com/tagma-db/tagma/machine"

// Scanner is implemented by rows that know the length of a value without reading it.
type Scanner interface {
	ScanKeys(lo, hi []byte, yield func(key []byte, length int) bool)
}

// Scan is machine.Rows.Scan with the length of each value in place of the value.
func Scan(rows machine.Rows, lo, hi []byte, yield func(key []byte, length int) bool) {
	if s, ok := rows.(Scanner); ok {
		s.ScanKeys(lo, hi, yield)
		return
	}
	rows.Scan(lo, hi, func(key, value []byte) bool { return yield(key, len(value)) })
}

// BackScanner is a Scanner for descending order.
type BackScanner interface {
	ScanKeysBack(lo, hi []byte, yield func(key []byte, length int) bool)
}

// ScanBack is Scan in descending order.
func ScanBack(rows machine.Rows, lo, hi []byte, yield func(key []byte, length int) bool) {
	if s, ok := rows.(BackScanner); ok {
		s.ScanKeysBack(lo, hi, yield)
		return
	}
	rows.ScanBack(lo, hi, func(key, value []byte) bool { return yield(key, len(value)) })
}
