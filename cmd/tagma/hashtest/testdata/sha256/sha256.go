// Package sha256 is crypto/sha256, and also prints the label of each test value that it hashes.
package sha256

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"hash"
	"os"
	"regexp"
)

// Size is that of crypto/sha256.
const Size = sha256.Size

var label = regexp.MustCompile(`counted value \d+;`)

func report(data []byte) {
	place := "elsewhere"
	if bytes.HasPrefix(data, []byte("TGM")) {
		place = "in a frame"
	}
	for _, found := range label.FindAll(data, -1) {
		fmt.Fprintf(os.Stderr, "hashed %s %s\n", found, place)
	}
}

// Sum256 is that of crypto/sha256.
func Sum256(data []byte) [Size]byte {
	report(data)
	return sha256.Sum256(data)
}

type reporting struct{ hash.Hash }

// New is that of crypto/sha256.
func New() hash.Hash { return reporting{sha256.New()} }

func (h reporting) Write(data []byte) (int, error) {
	report(data)
	return h.Hash.Write(data)
}
