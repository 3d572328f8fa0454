package storage

import "unsafe"

// aligned is a buffer whose writes may go past the page cache: it begins where a block could.
type aligned struct{ b []byte }

// take returns n bytes of it, with anything in them, until the next call.
func (t *aligned) take(n int) []byte {
	if n > len(t.b) {
		raw := make([]byte, n+BlockSize)
		t.b = raw[-uintptr(unsafe.Pointer(&raw[0]))&(BlockSize-1):][:n]
	}
	b := t.b[:n]
	if n > maxIdle {
		t.b = nil
	}
	return b
}
