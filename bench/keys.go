package main

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
)

const (
	keyPrefix = "/k/"
	valueSize = 128
)

// keyOf returns the i-th key: 35 bytes, in random order.
func keyOf(i int) []byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, uint64(i)))
	return hex.AppendEncode([]byte(keyPrefix), sum[:16])
}

// valueOf returns a random value that follows from the key and a version, so that
// a reader can check it.
func valueOf(key []byte, version uint64) []byte {
	seed := sha256.Sum256(key)
	random := rand.NewPCG(binary.BigEndian.Uint64(seed[:]), version)
	value := make([]byte, 0, valueSize)
	for len(value) < valueSize {
		value = binary.BigEndian.AppendUint64(value, random.Uint64())
	}
	return value
}

func pairOf(i int, version uint64) pair {
	key := keyOf(i)
	return pair{key, valueOf(key, version)}
}
