// Package hashtest counts how often real nodes and a real gateway hash each value that is written.
// Its test builds tagma with a crypto/sha256 that reports the values in its input.
package hashtest
