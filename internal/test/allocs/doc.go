// Package allocs checks that a decoder allocates memory in proportion to the bytes that it
// reads. Every fuzz target uses it, which internal/test/arch enforces.
//
// It counts all bytes that the process allocates during a call, garbage included, so the
// calling test must not run in parallel with others.
package allocs
