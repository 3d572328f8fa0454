package subscription

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
)

// Bounds of a subscription. changes.Widen makes any ranges fit.
const (
	MaxRanges     = 256
	MaxBoundBytes = 512 // of either end of a range

	// MinWindow and MaxWindow bound the bytes of events that a subscriber may leave unacknowledged.
	MinWindow = 4 << 10
	MaxWindow = 4 << 20

	// MaxFrom bounds the first revision. No keyspace reaches it.
	MaxFrom = maxRevision

	maxOpBytes = 32 << 10
)

// A Request travels as the first operation of a message.Read, whose nonce identifies the subscription.
// So it passes the read barrier, counts towards its client's share, and is never forwarded by a
// coordinator. A replica whose machine has no subscriptions answers that the operation is malformed, and blames nobody.
const requestPrefix = "\xffsubscribe 1"

// rowDigestsOp follows an opening that asks for row digests. A subscriber of v0.8 leaves it out once a member,
// which may be faulty, has answered an opening as an ordinary read.
const rowDigestsOp = "\xffrow digests 1"

// Role says what a replica sends.
type Role uint8

// The roles. A subscription has one sender and f prompt witnesses, which together suffice to deliver an event.
const (
	LazyWitness   Role = iota // sends a mark within lazyTicks of a new link
	PromptWitness             // sends a mark at once
	Sender                    // sends the events and a mark at once
	roleEnd
)

// Request opens, renews or closes a subscription at one replica.
type Request struct {
	Serial   uint64 // rises with each request; a replica ignores one that was overtaken
	Close    bool
	WantMark bool // answer even if the chain has not grown
	Role     Role
	Turn     uint64 // rises with each choice of a sender, which then sends again what follows Verified
	Verified int64  // the subscriber has verified all revisions up to this one
	Acked    int64  // and its caller has taken those up to this one
	Open     *Opening

	// KnowsEpoch says that the subscriber has verified the epoch of this request, and can follow into the next.
	KnowsEpoch bool
}

// knowsEpochBit carries Request.KnowsEpoch in the turn.
const knowsEpochBit = 1 << 63

// Opening defines a subscription, which starts after Request.Verified. A replica that has lost a
// subscription rejoins it in the same way, and continues the chain that the subscriber has verified.
type Opening struct {
	Op     []byte         // the machine's read of the same changes; see changes.Source
	Ranges []changes.Span // merged; at most MaxRanges
	Window uint32         // bytes, as Revision.cost counts them
	Link   Link           // the last verified one, or zero

	RowDigests bool // the chain has the digests of outlines (package rowdigest); alike at all members
}

// IsRequest reports whether a read carries a Request.
func IsRequest(q *message.Read) bool {
	return (len(q.Ops) == 1 || len(q.Ops) == 2 && string(q.Ops[1]) == rowDigestsOp) && bytes.HasPrefix(q.Ops[0], []byte(requestPrefix))
}

// Read wraps the request.
func (q *Request) Read(nonce uint64, keyspace []byte) *message.Read {
	w := wire.Writer{B: []byte(requestPrefix)}
	w.U64(q.Serial)
	w.Bool(q.Close)
	w.Bool(q.WantMark)
	w.U8(uint8(q.Role))
	turn := q.Turn
	if q.KnowsEpoch {
		turn |= knowsEpochBit
	}
	w.U64(turn)
	w.I64(q.Verified)
	w.I64(q.Acked)
	w.Bool(q.Open != nil)
	if o := q.Open; o != nil {
		w.Bytes(o.Op)
		w.U16(uint16(len(o.Ranges)))
		encodeSpans(&w, o.Ranges)
		w.U32(o.Window)
		o.Link.encode(&w)
	}
	read := &message.Read{Nonce: nonce, Keyspace: keyspace, Ops: [][]byte{w.B}}
	if q.Open != nil && q.Open.RowDigests {
		read.Ops = append(read.Ops, []byte(rowDigestsOp))
	}
	return read
}

func encodeSpans(w *wire.Writer, spans []changes.Span) {
	for _, s := range spans {
		w.Bytes(s.Lo)
		w.Bytes(s.Hi)
	}
}

// maxRevision is above every revision, and leaves room for arithmetic.
const maxRevision = 1<<63 - 1<<32

// DecodeRequest reads the request of a read for which IsRequest holds. It aliases the read.
func DecodeRequest(read *message.Read) (*Request, error) {
	r := wire.NewReader(read.Ops[0][len(requestPrefix):])
	q := &Request{Serial: r.U64(), Close: r.Bool(), WantMark: r.Bool(), Role: Role(r.U8()), Turn: r.U64(), Verified: r.I64(), Acked: r.I64()}
	q.Turn, q.KnowsEpoch = q.Turn&^knowsEpochBit, q.Turn&knowsEpochBit != 0
	if q.Role >= roleEnd || q.Acked < 0 || q.Acked > q.Verified || q.Verified > maxRevision {
		r.Fail()
	}
	if r.Bool() {
		q.Open = decodeOpening(&r)
		q.Open.RowDigests = len(read.Ops) > 1
	} else if len(read.Ops) > 1 {
		r.Fail()
	}
	return q, r.Done()
}

func decodeOpening(r *wire.Reader) *Opening {
	o := &Opening{Op: r.Bytes(maxOpBytes)}
	o.Ranges = make([]changes.Span, r.Count(MaxRanges, 4+4))
	for i := range o.Ranges {
		o.Ranges[i] = changes.Span{Lo: r.Bytes(MaxBoundBytes), Hi: r.Bytes(MaxBoundBytes)}
	}
	o.Window, o.Link = r.U32(), decodeLink(r)
	if !changes.IsMerged(o.Ranges) || o.Window < MinWindow || o.Window > MaxWindow {
		r.Fail()
	}
	return o
}

// Kind is the frame kind of an Update. A replica sends one only over a link that has sent a Request.
const Kind = 0x91

// Status says whether a replica serves a subscription.
type Status uint8

// The statuses. Grant and Mark are set only with Live and Ended.
const (
	Live      Status = iota
	Ended            // this is its last update
	Refused          // it has not opened the subscription
	Forgotten        // it does not know the subscription that was to be renewed
	statusEnd
)

// Mark is a replica's statement that Link is the last link of the chain up to revision Through.
type Mark struct {
	Link    Link
	Through int64
}

// Update is what a replica sends a subscriber.
type Update struct {
	Nonce   uint64
	Serial  uint64 // of the last request that the replica has seen
	Status  Status
	Present int64       // the keyspace's revision at the replica, or 0
	Grant   wire.Digest // of the keys that the replica selects
	Mark    Mark

	After     int64      // the revision of the link before Revisions; without those, see Lasts
	Revisions []Revision // ascending, and only from the sender; at most a window
}

// lasting is a value of Update.After in an update without revisions.
const lasting = -1

// Lasts reports whether the replica says that it keeps the subscription for as long as its link lives,
// if that is renewed every quietTicks.
func (u *Update) Lasts() bool { return len(u.Revisions) == 0 && u.After == lasting }

// Bytes of the parts of an encoded Update, without the events.
const (
	updateBytes   = 8 + 8 + 1 + 8 + 32 + (8 + 32 + 8) + 8 + 2
	revisionBytes = 8 + 2
	eventBytes    = 4 + 4

	maxListed = 1<<16 - 1 // revisions of an update, and events of a revision; a window holds fewer
)

// Header is that of the updates of one member of an epoch.
func Header(cfg *message.Config, seat int) wire.Header {
	return wire.Header{Kind: Kind, Cluster: cfg.Cluster, Group: cfg.Group, Epoch: cfg.Epoch, Author: uint16(seat)}
}

// Frame encodes the update. The nonce comes first, where message.ThreadOf looks for it.
func (u *Update) Frame(h wire.Header) *wire.Frame {
	size := updateBytes
	for _, r := range u.Revisions {
		size += revisionBytes
		for _, e := range r.Events {
			size += eventBytes + len(e.Change) + len(e.Previous)
		}
	}
	return wire.EncodeUnhashed(h, size, u.encode)
}

func (u *Update) encode(w *wire.Writer) {
	w.U64(u.Nonce)
	w.U64(u.Serial)
	w.U8(uint8(u.Status))
	w.I64(u.Present)
	w.Raw(u.Grant[:])
	u.Mark.Link.encode(w)
	w.I64(u.Mark.Through)
	w.I64(u.After)
	w.U16(uint16(len(u.Revisions)))
	for _, r := range u.Revisions {
		w.I64(r.Number)
		w.U16(uint16(len(r.Events)))
		for _, e := range r.Events {
			w.Bytes(e.Change)
			w.Bytes(e.Previous)
		}
	}
}

// DecodeUpdate reads a frame of Kind. The update aliases it.
func DecodeUpdate(f *wire.Frame) (*Update, error) {
	r := wire.NewReader(f.Body)
	u := &Update{Nonce: r.U64(), Serial: r.U64(), Status: Status(r.U8()), Present: r.I64(), Grant: r.Digest(),
		Mark: Mark{decodeLink(&r), r.I64()}, After: r.I64()}
	if n := r.Count(maxListed, revisionBytes+eventBytes+minChangeBytes); n > 0 {
		u.Revisions = make([]Revision, n)
	}
	for i := range u.Revisions {
		u.Revisions[i] = decodeRevision(&r)
	}
	if f.Kind != Kind || f.Signature != nil || u.Status >= statusEnd {
		r.Fail()
	}
	return u, r.Done()
}

func decodeRevision(r *wire.Reader) Revision {
	x := Revision{Number: r.I64()}
	x.Events = make([]Event, r.Count(maxListed, eventBytes+minChangeBytes))
	for i := range x.Events {
		x.Events[i] = Event{Change: r.Bytes(wire.MaxFrame), Previous: r.Bytes(wire.MaxFrame)}
		if len(x.Events[i].Change) < minChangeBytes {
			r.Fail()
		}
	}
	if len(x.Events) == 0 {
		r.Fail()
	}
	return x
}

// IsLast reports, without decoding it, whether no further update follows a frame of Kind.
func IsLast(f *wire.Frame) bool {
	r := wire.NewReader(f.Body)
	r.Raw(8 + 8)
	return Status(r.U8()) != Live
}

// Lost returns the frame to send later in place of one of Kind that had to be dropped. It has the subscriber
// open the subscription again, which a quiet one would otherwise not do for a long time.
func Lost(f *wire.Frame) *wire.Frame {
	r := wire.NewReader(f.Body)
	return (&Update{Nonce: r.U64(), Serial: r.U64(), Status: Forgotten}).Frame(f.Header)
}
