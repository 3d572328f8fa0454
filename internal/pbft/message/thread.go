package message

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Thread names what a client asked, and every answer to it: the session of a
// request, the nonce of a read or a probe.
type Thread [16]byte

// ThreadOf returns the thread of a frame between a client and a replica, without
// decoding the rest; that of any other frame means nothing.
func ThreadOf(f *wire.Frame) (t Thread) {
	if kind := Kind(f.Kind); kind == KindRequest || kind == KindReply {
		t, _, _ = RequestOf(f)
		return t
	}
	r := wire.NewReader(f.Body)
	copy(t[:], r.Raw(8))
	return t
}

// RequestOf returns the thread and the number of the request that a frame carries or
// replies to, without decoding the rest. ok is false for other kinds and truncated bodies.
func RequestOf(f *wire.Frame) (t Thread, number uint64, ok bool) {
	r := wire.NewReader(f.Body)
	if kind := Kind(f.Kind); kind == KindRequest {
		r.Bytes(MaxKeyspace)
		r.Raw(len(auth.PublicKey{}))
	} else if kind != KindReply {
		return t, 0, false
	}
	copy(t[:], r.Raw(len(t)))
	number = r.U64()
	return t, number, r.Err() == nil
}

// OperationsOf returns how many operations a request's frame claims to hold, at most
// MaxOperations, without decoding the rest. It is 0 for other kinds and truncated bodies.
func OperationsOf(f *wire.Frame) int {
	if Kind(f.Kind) != KindRequest {
		return 0
	}
	r := wire.NewReader(f.Body)
	r.Bytes(MaxKeyspace)
	r.Raw(len(auth.PublicKey{}) + len(SessionID{}) + 8 + 8) // up to Number and Acked
	return r.Count(MaxOperations, 4)
}
