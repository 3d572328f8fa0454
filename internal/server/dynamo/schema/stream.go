package schema

import "slices"

// StreamView says which images of an item a stream's records have.
type StreamView string

// The views.
const (
	NoImages   StreamView = "KEYS_ONLY"
	NewImage   StreamView = "NEW_IMAGE"
	OldImage   StreamView = "OLD_IMAGE"
	BothImages StreamView = "NEW_AND_OLD_IMAGES"
)

// StreamState is how far a stream has come. All but the last are the words of the API.
type StreamState string

// The states of a stream, in their order. One that is cancelled while it is StreamEnabling expires at once.
const (
	StreamEnabling  StreamState = "ENABLING" // writers commit each write by itself, and no beginning is stored yet, or the history is not held
	StreamEnabled   StreamState = "ENABLED"
	StreamDisabling StreamState = "DISABLING" // no end is stored yet
	StreamDisabled  StreamState = "DISABLED"  // its records can still be read
	StreamExpired   StreamState = "EXPIRED"   // nobody sees it, and a task removes it
)

// Stream is a stream of a table. Its records are the table's history, between two Cuts.
type Stream struct {
	// ID is random, and names the rows of its Cuts.
	ID string `json:"id"`
	// Table is the ID of the Tagma table. A load can copy a schema to another, whose history is not this stream's.
	Table   string      `json:"table"`
	Created int64       `json:"created"` // milliseconds since 1970; later than that of the table's other streams
	View    StreamView  `json:"view"`
	State   StreamState `json:"state"`
	// FromStart says that it was created with the table, and so has no stored beginning.
	FromStart bool  `json:"from_start,omitzero"`
	Ended     int64 `json:"ended,omitzero"` // the cluster's time when it became StreamDisabled, in milliseconds
	// Generation is that of the schema's shard when the stream was added or restarted.
	Generation int64 `json:"generation,omitzero"`
	// Resumed is when it last began in a restored or recovered table, in milliseconds. Its shards then need new IDs.
	Resumed int64 `json:"resumed,omitzero"`
}

// ShardsCreated returns the time in the IDs of its first shards, in milliseconds.
func (s *Stream) ShardsCreated() int64 { return max(s.Created, s.Resumed) }

// IsOn reports whether the stream is wanted for new writes.
func (s *Stream) IsOn() bool { return s.State == StreamEnabling || s.State == StreamEnabled }

// BeginRow returns the key of the Cut after which its records begin. It has the schema's route, so that no backup or recovery separates the two.
func (s *Stream) BeginRow() []byte { return []byte(string(Row) + s.ID + "begin") }

// EndRow returns the key of the Cut with which they end.
func (s *Stream) EndRow() []byte { return []byte(string(Row) + s.ID + "end") }

// GenerationsRow returns the key of a Cut that has the generation of each shard at the beginning, in place of its revision.
func (s *Stream) GenerationsRow() []byte { return []byte(string(Row) + s.ID + "generations") }

// RestartStreams follows a restore or a recovery that may have undone records. A stream that is on needs a new beginning, and the others expire.
// It also has the fences cleared, which may again be those from before the stream.
func (t *Table) RestartStreams() {
	for i := range t.Streams {
		s := &t.Streams[i]
		s.Generation = t.Generation
		s.FromStart = false
		if s.IsOn() {
			s.State = StreamEnabling
			t.Settling = true
		} else {
			s.State = StreamExpired
		}
	}
}

func (s *Stream) valid() bool {
	return len(s.ID) == IDLength && s.Created > 0 &&
		slices.Contains([]StreamView{NoImages, NewImage, OldImage, BothImages}, s.View) &&
		slices.Contains([]StreamState{StreamEnabling, StreamEnabled, StreamDisabling, StreamDisabled, StreamExpired}, s.State)
}

// SetStreams replaces the streams, and chooses the format that goes with them and the salt.
func (t *Table) SetStreams(streams []Stream) {
	t.Streams = append([]Stream(nil), streams...)
	t.Format = t.format()
}

func (t *Table) format() int {
	switch {
	case t.Salt != "":
		return TaggedFormat
	case len(t.Streams) > 0:
		return StreamFormat
	}
	return Format
}

// LatestStream returns the newest stream that has not expired, or nil. Only that can be on.
func (t *Table) LatestStream() *Stream {
	for i := len(t.Streams) - 1; i >= 0; i-- {
		if t.Streams[i].State != StreamExpired {
			return &t.Streams[i]
		}
	}
	return nil
}

// PendingStream returns the oldest stream for which a task has work, or nil.
func (t *Table) PendingStream() *Stream {
	for i, s := range t.Streams {
		if s.State != StreamEnabled && s.State != StreamDisabled {
			return &t.Streams[i]
		}
	}
	return nil
}

// RecordsWrites reports whether a stream may get a record of a write that is made with this schema.
func (t *Table) RecordsWrites() bool {
	s := t.LatestStream()
	return s != nil && s.State != StreamDisabled
}

// Changing reports whether a task has to finish a change of the schema.
func (t *Table) Changing() bool { return t.Settling || t.Pending() != nil || t.PendingStream() != nil }
