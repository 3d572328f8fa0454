package mutation

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
)

// count is how many mutations each seed gets; 0 but for campaigns.
var count, _ = strconv.Atoi(os.Getenv("MUTATIONS"))

// others are seeds seen before, to splice with: the last ones, a ring.
var (
	others [64][]byte
	seen   int
)

// Around checks a law on seed and, in a campaign, on mutations of it, the same in
// every run. The law may keep what it is given.
func Around(t testing.TB, seed []byte, law func(b []byte)) {
	law(seed)
	if count == 0 {
		return
	}
	h := fnv.New64a()
	h.Write(seed)
	random := rand.New(rand.NewPCG(h.Sum64(), 1))
	var b []byte
	defer func() {
		if why := recover(); why != nil {
			panic(fmt.Sprintf("%v\ninput: %x", why, b))
		}
	}()
	for range count {
		b = slices.Clone(seed)
		for range 1 + random.IntN(3) {
			b = change(random, b)
		}
		law(b)
	}
	others[seen%len(others)] = seed
	seen++
	t.Logf("mutations: %d", count)
}

// extremes are what lengths, counts and numbers are set to.
var extremes = []uint64{0, 1, 0x7f, 0x80, 0xff, 0x7fff, 0xffff, 1<<31 - 1, 1 << 31, 1<<32 - 1, 1<<63 - 1, 1 << 63, 1<<64 - 1}

// change makes one change to b, in place where it can.
func change(random *rand.Rand, b []byte) []byte {
	at := random.IntN(len(b) + 1)
	to := at + random.IntN(len(b)-at+1)
	switch kind := random.IntN(10); {
	case kind < 4 && at < len(b):
		b[at] ^= 1 << random.IntN(8)
	case kind < 7:
		var number [8]byte
		binary.BigEndian.PutUint64(number[:], extremes[random.IntN(len(extremes))])
		copy(b[at:], number[8-(1<<random.IntN(4)):])
	case kind == 7:
		b = b[:at]
	case kind == 8:
		b = slices.Concat(b[:to], b[at:]) // a part twice, or nothing
	default:
		if other := others[random.IntN(len(others))]; len(other) > 0 {
			from := random.IntN(len(other))
			b = slices.Concat(b[:at], other[from:from+random.IntN(len(other)-from+1)], b[to:])
		} else {
			b = slices.Concat(b[:at], b[to:])
		}
	}
	return b
}
