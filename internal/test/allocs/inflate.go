package allocs

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode/utf8"
)

const (
	fillerBytes = 16 << 10 // enough for the fixed part of a limit not to hide a high ratio
	maxPlaces   = 96       // that are changed in a binary input
	maxOpenings = 6        // likewise in a text
)

// inflate visits variants of a seed that decode to as much as possible. It knows no format, so
// most of them are malformed.
func inflate(seed []byte, visit func(raw []byte, variant string, at int)) {
	if len(seed) > fillerBytes { // it would hide the filler
		return
	}
	if utf8.Valid(seed) && !bytes.Contains(seed, []byte{0}) {
		inflateText(seed, visit)
		return
	}
	zeros := make([]byte, fillerBytes)
	// A big-endian count or length in a small seed ends with a zero and one more byte.
	for _, at := range places(len(seed)-1, maxPlaces, func(i int) bool { return seed[i] == 0 }) {
		for _, count := range []uint16{64, 1024, fillerBytes / 4} {
			visit(slices.Concat(seed[:at], binary.BigEndian.AppendUint16(nil, count), zeros), "empty elements", at)
		}
		for _, high := range []byte{0x0f, 0xff} {
			visit(slices.Concat(seed[:at], []byte{high}, seed[at+1:]), "a false length", at)
		}
	}
}

func inflateText(seed []byte, visit func(raw []byte, variant string, at int)) {
	repeat := func(text string, size int) []byte { return bytes.Repeat([]byte(text), size/len(text)) }
	for _, at := range places(len(seed), maxOpenings, func(i int) bool { return seed[i] == '[' }) {
		for _, element := range []string{`{},`, `"",`, `0,`} {
			visit(slices.Concat(seed[:at+1], repeat(element, fillerBytes), seed[at+1:]), "many "+element, at)
		}
		visit(slices.Concat(seed[:at], repeat("[", fillerBytes/2), repeat("]", fillerBytes/2), seed[at:]), "nested lists", at)
	}
	for _, separator := range []string{"\n", ",", " a"} {
		visit(slices.Concat(seed, repeat(separator, fillerBytes)), "many separators", len(seed))
	}
}

// places returns at most limit of the offsets below end that match, evenly spread.
func places(end, limit int, matches func(int) bool) (chosen []int) {
	var all []int
	for i := range end {
		if matches(i) {
			all = append(all, i)
		}
	}
	count := min(limit, len(all))
	for i := range count {
		chosen = append(chosen, all[i*len(all)/count])
	}
	return chosen
}
