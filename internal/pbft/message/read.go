package message

import "github.com/tagma-db/tagma/internal/base/wire"

// Read asks one replica what operations that write nothing see in the state
// executed there (docs/internals/protocol/reads.md). A client sends it to each
// replica over that replica's own link; nobody relays it.
type Read struct {
	Nonce    uint64   // the answer carries it
	Full     int      // replica that sends long results; the others send their digests. FullFromAll: all send them
	Keyspace []byte   // 1 to MaxKeyspace bytes
	Ops      [][]byte // 1 to MaxReads, together at most RequestCeiling bytes

	// Early lets the replica answer once it has executed the slot Horizon, even if its read barrier is higher.
	// That takes the place of one operation (early.go).
	Early   bool
	Horizon Seq
}

const (
	// FullFromAll in Read.Full asks every replica for the results.
	FullFromAll = 1<<16 - 1
	// BriefFrom plus a replica's number, in Read.Full, asks that replica for the results of
	// up to BriefResult bytes.
	BriefFrom   = 1 << 15
	BriefResult = 4 << 10
	// MaxReads bounds the operations of one Read.
	MaxReads = 64
	// ShortResult is the size in bytes up to which a result is never replaced
	// by its digest.
	ShortResult = 512
)

// Longest returns the size in bytes up to which a replica sends a result instead of its digest.
func (q *Read) Longest(replica int) int {
	switch q.Full {
	case replica, FullFromAll:
		return MaxResult
	case BriefFrom + replica:
		return BriefResult
	}
	return ShortResult
}

// Frame encodes the read.
func (q *Read) Frame(c *Config) *wire.Frame {
	var w wire.Writer
	w.U64(q.Nonce)
	w.U16(uint16(q.Full))
	w.Bytes(q.Keyspace)
	ops := q.opsWithHorizon()
	w.U16(uint16(len(ops)))
	for _, op := range ops {
		w.Bytes(op)
	}
	return wire.Encode(Header(c, KindRead, wire.NoAuthor), w.B)
}

func decodeRead(r *wire.Reader) *Read {
	q := &Read{Nonce: r.U64(), Full: int(r.U16()), Keyspace: r.Bytes(MaxKeyspace)}
	n := r.Count(MaxReads, 4)
	if len(q.Keyspace) == 0 || n == 0 || r.Left() > RequestCeiling+4*n {
		r.Fail()
		return q
	}
	q.Ops = make([][]byte, n)
	for i := range q.Ops {
		q.Ops[i] = r.Bytes(RequestCeiling)
	}
	q.cutHorizon()
	return q
}

// ReadKind is what a replica says of one operation of a Read.
type ReadKind uint8

// Kinds of answers.
const (
	ReadRows    ReadKind = iota // the result follows or is known by its digest
	ReadRetry                   // not now
	ReadRefused                 // never without the order: it would write, or costs too much
	readEnd
)

// ReadAnswer answers one Read. Each of its items is a vote: a client believes
// q equal ones.
type ReadAnswer struct {
	Nonce uint64
	Seq   Seq        // slot up to which the state read was executed
	Items []ReadItem // one for each operation, in order; none: not now, for any
}

// ReadItem answers one operation of a Read.
type ReadItem struct {
	Kind    ReadKind
	Version uint64      // the machine's own count of the state read (machine.Reader)
	Digest  wire.Digest // SHA-256 of the result, which does not contain the version
	Full    bool        // the result follows
	Result  []byte      // at most MaxResult bytes, all of an answer together too
}

const minReadItem = 1 + 8 + 32 + 1 + 4

// Frame encodes the answer as replica author.
func (a *ReadAnswer) Frame(c *Config, author int) *wire.Frame {
	size := 8 + 8 + 2
	for i := range a.Items {
		size += minReadItem + len(a.Items[i].Result)
	}
	return wire.EncodeUnhashed(Header(c, KindReadAnswer, author), size, a.encode)
}

func (a *ReadAnswer) encode(w *wire.Writer) {
	w.U64(a.Nonce)
	w.U64(uint64(a.Seq))
	w.U16(uint16(len(a.Items)))
	for i := range a.Items {
		x := &a.Items[i]
		w.U8(uint8(x.Kind))
		w.U64(x.Version)
		w.Raw(x.Digest[:])
		w.Bool(x.Full)
		w.Bytes(x.Result)
	}
}

func decodeReadAnswer(r *wire.Reader) *ReadAnswer {
	a := &ReadAnswer{Nonce: r.U64(), Seq: Seq(r.U64())}
	n := r.Count(MaxReads, minReadItem)
	if n == 0 {
		return a
	}
	a.Items = make([]ReadItem, n)
	for i := range a.Items {
		x := &a.Items[i]
		*x = ReadItem{Kind: ReadKind(r.U8()), Version: r.U64(), Digest: r.Digest(), Full: r.Bool(), Result: r.Bytes(MaxResult)}
		if x.Kind >= readEnd || x.Kind != ReadRows && x.Full || !x.Full && len(x.Result) != 0 {
			r.Fail()
			return a
		}
	}
	return a
}

// Read returns the message's body if it is a read.
func (m *Message) Read() (*Read, bool) {
	q, ok := m.body.(*Read)
	return q, ok
}

// ReadAnswer returns the message's body if it is the answer to a read.
func (m *Message) ReadAnswer() (*ReadAnswer, bool) {
	a, ok := m.body.(*ReadAnswer)
	return a, ok
}
