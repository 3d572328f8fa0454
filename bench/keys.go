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
func keyOf(i int) []byte { return keyWithID(keyID(i)) }

func keyID(i int) [16]byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(nil, uint64(i)))
	return [16]byte(sum[:])
}

func keyWithID(id [16]byte) []byte { return hex.AppendEncode([]byte(keyPrefix), id[:]) }

// valueOf returns a random value that follows from the key and a version, so that
// a reader can check it.
func valueOf(key []byte, version uint64) []byte { return sizedValueOf(key, version, valueSize) }

func sizedValueOf(key []byte, version uint64, size int) []byte {
	seed := sha256.Sum256(key)
	random := rand.NewPCG(binary.BigEndian.Uint64(seed[:]), version)
	value := make([]byte, 0, (size+7)&^7)
	for len(value) < size {
		value = binary.BigEndian.AppendUint64(value, random.Uint64())
	}
	return value[:size]
}

func pairOf(i int, version uint64) pair {
	key := keyOf(i)
	return pair{key, valueOf(key, version)}
}
