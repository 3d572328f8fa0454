package kv

import (
	"encoding/hex"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Writer says who made a version of a key, when, and why. The replicas record it with each put and
// each delete from protocol version 9 on. It is what a quorum has recorded, and not a client's signature.
type Writer struct {
	// Client is zero if it is unknown, as when a lease expires whose key was put before protocol version 9.
	Client WriterKey
	// User is empty unless authentication was enabled.
	User string
	// Delegated says that the client named User by its delegate right, and had not logged in.
	Delegated bool
	Cause     Cause
	// Created says that the client had only the right create for this key. In a permanent keyspace, such a version is final.
	Created bool
	// MultiKey says that the version is from a transaction with several writes, or from one across keyspaces or shards.
	MultiKey bool
	// Second is the time, in seconds since 1970. All parts of a transaction have the same.
	Second int64
}

// WriterKey is a client's public key.
type WriterKey auth.PublicKey

// String returns the key in hexadecimal.
func (k WriterKey) String() string { return hex.EncodeToString(k[:]) }

// Cause is why a version was made. No recorded version has the zero Cause.
type Cause uint8

// The causes.
const (
	CauseClient       Cause = 1 + iota // the client put or deleted the key
	CauseTTL                           // the client deleted the key, and claimed that its TTL had passed; see DeleteRange.Expired
	CauseLeaseRevoked                  // the client revoked the key's lease
	CauseLeaseExpired                  // the key's lease expired; the client and the user are those who had put the key
	CauseRecovery                      // a recovery took the key from a lost lease; the client and the user are those who had put it

	causesEnd
)

var causeNames = [causesEnd]string{"unknown", "client", "ttl", "lease-revoked", "lease-expired", "recovery"}

// String returns the name that commands and the HTTP API use.
func (c Cause) String() string {
	if c >= causesEnd {
		return causeNames[0]
	}
	return causeNames[c]
}

// inherits reports whether no client causes such a version, so that it names the writer of the one that it replaces.
func (c Cause) inherits() bool { return c == CauseLeaseExpired || c == CauseRecovery }

// A writer precedes the value of a version row and the writes of a prepared part, and follows the value of a
// pending delete (docs/adr/0005-row-layout.md).
//
//	writer  flags 1, client 32, second 8, then length 1 and user if there is one
//
// The flags have writerMark, which the first byte of no revision and of no operation has. So rows
// with and without a writer lie side by side, and a scan that reads only row keys need not know of writers.
const (
	writerMark      = 0x80
	writerHasUser   = 0x40
	writerDelegated = 0x20
	writerCreated   = 0x10
	writerMultiKey  = 0x08
	writerCauseBits = 0x07

	minWriter = 1 + len(WriterKey{}) + 8 // bytes
)

// recorded reports whether w is more than the zero value, which stands for the writer of an older version.
func (w *Writer) recorded() bool { return w.Cause != 0 }

// size is the bytes that appendTo adds.
func (w *Writer) size() int {
	switch {
	case !w.recorded():
		return 0
	case w.User == "":
		return minWriter
	}
	return minWriter + 1 + len(w.User)
}

// appendTo appends nothing unless the writer is recorded.
func (w *Writer) appendTo(b []byte) []byte {
	if !w.recorded() {
		return b
	}
	out := wire.Writer{B: b}
	flags := writerMark | uint8(w.Cause)
	if w.User != "" {
		flags |= writerHasUser
	}
	if w.Delegated {
		flags |= writerDelegated
	}
	if w.Created {
		flags |= writerCreated
	}
	if w.MultiKey {
		flags |= writerMultiKey
	}
	out.U8(flags)
	out.Raw(w.Client[:])
	out.I64(w.Second)
	if w.User != "" {
		out.U8(uint8(len(w.User)))
		out.B = append(out.B, w.User...)
	}
	return out.B
}

// readWriter accepts only what appendTo makes of a recorded writer.
func readWriter(r *wire.Reader) Writer {
	flags := r.U8()
	w := Writer{Cause: Cause(flags & writerCauseBits), Delegated: flags&writerDelegated != 0,
		Created: flags&writerCreated != 0, MultiKey: flags&writerMultiKey != 0}
	copy(w.Client[:], r.Raw(len(w.Client)))
	w.Second = r.I64()
	hasUser := flags&writerHasUser != 0
	if hasUser {
		w.User = string(r.Raw(int(r.U8())))
	}
	validCause := w.recorded() && w.Cause < causesEnd
	validUser := hasUser == (w.User != "") && len(w.User) <= MaxName
	if flags&writerMark == 0 || !validCause || !validUser {
		r.Fail()
	}
	return w
}

// afterWriter returns stored bytes without the writer that they may begin with. Every read of a
// version passes here, so it decodes nothing. It returns nil if the writer is cut off.
func afterWriter(stored []byte) []byte {
	if len(stored) == 0 || stored[0]&writerMark == 0 {
		return stored
	}
	size := minWriter
	if stored[0]&writerHasUser != 0 {
		if len(stored) <= size {
			return nil
		}
		size += 1 + int(stored[size])
	}
	if len(stored) < size {
		return nil
	}
	return stored[size:]
}

// writerOf returns the writer that stored bytes begin with, or the zero value.
func writerOf(stored []byte) Writer {
	if len(stored) == 0 || stored[0]&writerMark == 0 {
		return Writer{}
	}
	r := wire.NewReader(stored)
	w := readWriter(&r)
	if r.Err() != nil {
		panic("kv: a stored writer is corrupt")
	}
	return w
}

// orNil returns a copy of a recorded writer for a reply.
func (w Writer) orNil() *Writer {
	if !w.recorded() {
		return nil
	}
	return &w
}

// writeSecond is the time that dates the operation's versions. No write takes its time from anywhere else.
func (s *store) writeSecond() int64 {
	if s.decisionSecond != 0 {
		return s.decisionSecond
	}
	return s.keyspaceSecond()
}

// writer returns what the operation's next version records.
func (s *store) writer() Writer {
	if !protocol.Has(s.protocol, protocol.Writers) {
		return Writer{}
	}
	w := s.author
	w.Second = s.writeSecond()
	return w
}

// writesSeveral reports whether more than one of a transaction's operations writes.
func writesSeveral(ops []Op) bool {
	writes := 0
	for _, op := range ops {
		if _, reads := op.(Range); !reads {
			writes++
		}
	}
	return writes > 1
}

// causing sets the cause of the following versions, until the caller calls restore.
func (s *store) causing(c Cause) (restore func()) {
	before := s.author.Cause
	s.author.Cause = c
	return func() { s.author.Cause = before }
}

// inheritWriter gives a version that no client has caused the client and the user of the one that it replaces.
func (s *store) inheritWriter(w Writer, key []byte, replaced suffix) Writer {
	stored, _ := s.borrow(append(stem(key), replaced[:]...))
	return w.inheriting(stored)
}

// inheriting is inheritWriter for the value of the replaced version's row.
func (w Writer) inheriting(replaced []byte) Writer {
	heir := writerOf(replaced)
	heir.Cause, heir.Second, heir.MultiKey = w.Cause, w.Second, false
	return heir
}
