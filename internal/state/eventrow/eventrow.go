package eventrow

import "encoding/binary"

// Log is the prefix of one log's rows.
type Log byte

const (
	tagEvent = 1 + iota
	tagGaps
	tagSavedHead
)

// HeadKey is the key of the Head.
func (l Log) HeadKey() []byte { return []byte{byte(l)} }

// GapsKey is the key of the Gaps.
func (l Log) GapsKey() []byte { return []byte{byte(l), tagGaps} }

// SavedHeadKey is the key of a backup's head during a restore.
func (l Log) SavedHeadKey() []byte { return []byte{byte(l), tagSavedHead} }

// EventKey is the key of the event at a position. All events lie below GapsKey.
func (l Log) EventKey(position uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, 10), byte(l), tagEvent), position)
}

// Getter is the part of machine.Rows that finds one row.
type Getter interface {
	Get(key []byte) (value []byte, ok bool)
}

// Head reads the head.
func (l Log) Head(rows Getter) Head {
	value, _ := rows.Get(l.HeadKey())
	return DecodeHead(value)
}

// Gaps reads the gaps.
func (l Log) Gaps(rows Getter) Gaps {
	value, _ := rows.Get(l.GapsKey())
	return DecodeGaps(value)
}

// Head says where a log stands. That of a log that was never written is zero.
type Head struct {
	Version uint64 // the last position that was taken
	First   uint64 // no follower may start below it
	Swept   uint64 // no event below it has a row
	// Marked is the version at the last compaction that passed the Marked before. Replicas tell quiet
	// followers how far they are whenever it changes: about once in a retention period, however often the log is compacted.
	Marked uint64
}

const headBytes = 4 * 8

// Encode returns the head's row.
func (h Head) Encode() []byte {
	row := make([]byte, 0, headBytes)
	for _, n := range [...]uint64{h.Version, h.First, h.Swept, h.Marked} {
		row = binary.BigEndian.AppendUint64(row, n)
	}
	return row
}

// DecodeHead is the inverse of Encode.
func DecodeHead(row []byte) Head {
	if len(row) != headBytes {
		return Head{}
	}
	at := func(i int) uint64 { return binary.BigEndian.Uint64(row[8*i:]) }
	return Head{at(0), at(1), at(2), at(3)}
}

// Event has the fields of machine.Event, so that each converts to the other.
type Event struct {
	Position uint64
	Time     int64
	Topic    string // 1 to 255 bytes
	Value    []byte
}

// Encode returns the event's row.
func (e Event) Encode() []byte {
	row := binary.BigEndian.AppendUint64(make([]byte, 0, 9+len(e.Topic)+len(e.Value)), uint64(e.Time))
	return append(append(append(row, byte(len(e.Topic))), e.Topic...), e.Value...)
}

// DecodeEvent reports whether a row is an event of the log. The event's value aliases the row.
func (l Log) DecodeEvent(key, row []byte) (Event, bool) {
	if len(key) != 10 || key[0] != byte(l) || key[1] != tagEvent || len(row) < 9 || row[8] == 0 || len(row) < 9+int(row[8]) {
		return Event{}, false
	}
	end := 9 + int(row[8])
	return Event{binary.BigEndian.Uint64(key[2:]), int64(binary.BigEndian.Uint64(row)), string(row[9:end]), row[end:]}, true
}

// Gap is the versions strictly between Last and Next. A recovery has skipped them, because the writes that it lost may have had them.
type Gap struct{ Last, Next uint64 }

// Gaps are ascending, and at most MaxGaps.
type Gaps []Gap

// MaxGaps is the number of recoveries across which a log keeps its events.
const MaxGaps = 16

// Encode returns the row of the gaps.
func (gaps Gaps) Encode() (row []byte) {
	for _, g := range gaps {
		row = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(row, g.Last), g.Next)
	}
	return row
}

// DecodeGaps is the inverse of Encode.
func DecodeGaps(row []byte) (gaps Gaps) {
	if len(row)%16 != 0 || len(row) > 16*MaxGaps {
		return nil
	}
	for ; len(row) > 0; row = row[16:] {
		gaps = append(gaps, Gap{binary.BigEndian.Uint64(row), binary.BigEndian.Uint64(row[8:])})
	}
	return gaps
}

// Leave returns the end of the gap in which a version lies, or else the version.
func (gaps Gaps) Leave(version uint64) uint64 {
	for _, g := range gaps {
		if g.Last < version && version < g.Next {
			return g.Next
		}
	}
	return version
}
