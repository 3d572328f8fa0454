package engine

import (
	"encoding/binary"
	"slices"
)

// The first byte of a row's key. Only the first two spaces are under the state root.
const (
	spaceRecord = 0  // group 8: the group's record in the saved version
	SpaceRows   = 1  // SHA-256(keyspace) 32 | ...: replicated rows
	spaceTrees  = 4  // group 8: the tree roots of the saved version
	SpaceEpochs = 6  // group 8 | epoch 8: the closing of an epoch, kept by the host
	spaceSpill  = 8  // group 8 | first slot of a buffer 8 | key: a value that did not fit in it
	spaceNodes  = 9  // group 8 | ...: tree nodes, if the store has no segment files
	spaceParked = 10 // group 8 | slot 8 | key: unsaved writes at a clean stop
	// 11 is rowstore.DamageKey.
	spaceResume = 12 // group 8: see resumePoint

	// Spaces of the first layout, which migration empties.
	spaceOldNodes   = 2 // group 8 | digest 32
	spaceOldJournal = 3 // group 8 | slot 8
	spaceOldStale   = 5
	spaceOldFetch   = 7
)

// rowStart and rowEnd enclose the replicated rows.
var rowStart, rowEnd = []byte{SpaceRows}, []byte{SpaceRows + 1}

func groupKey(space byte, group uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{space}, group)
}

// SlotKey returns the key of a group's numbered row in a space.
func SlotKey(space byte, group, slot uint64) []byte {
	return binary.BigEndian.AppendUint64(groupKey(space, group), slot)
}

// RecordKey returns the key of the group's record.
func RecordKey(group uint64) []byte { return groupKey(spaceRecord, group) }

// partitionBits is how many bits of SHA-256(keyspace) name its partition.
const partitionBits = 12

// partitionPrefix is how many bytes of a row's key determine its partition.
const partitionPrefix = 3

// partitionOf returns the partition of a row. It is monotonic from rowStart to rowEnd.
func partitionOf(key []byte) uint16 {
	var b [4]byte
	copy(b[1:], key)
	return uint16((binary.BigEndian.Uint32(b[:]) - SpaceRows<<16) >> (16 - partitionBits))
}

// prefixEnd turns a prefix of replicated rows, in place, into the first key after them.
func prefixEnd(prefix []byte) []byte {
	for prefix[len(prefix)-1] == 0xff {
		prefix = prefix[:len(prefix)-1]
	}
	prefix[len(prefix)-1]++
	return prefix
}

// successor returns the lowest key above key.
func successor(key []byte) []byte { return append(slices.Clip(key), 0) }

func spaceBounds(space byte, group uint64) (lo, hi []byte) {
	return groupKey(space, group), prefixEnd(groupKey(space, group))
}
