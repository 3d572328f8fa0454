// Package transport carries opaque frames between processes that know each
// other's Ed25519 keys. A frame is a []byte of 1 to MaxFrame bytes; on the
// connection it is a 4-byte big-endian length and its bytes, inside TLS 1.3. An
// offered frame above 16 KiB travels in pieces instead.
//
// It is not a protocol: it never looks into a frame, resends nothing,
// acknowledges nothing and sends nothing of its own after the greeting. A link
// keeps the order of the frames of one connection and loses frames only when
// the connection breaks or a queue is full; whoever needs more says it again.
//
// The node and the client call it. A program makes one Identity and one Inbox,
// calls Serve for what comes to it and Dial for each link it wants, and drains
// the Inbox from one loop, woken by Inbox.Ready, or on the goroutine of the link
// that brings a frame, called by Inbox.OnArrival. Work that needs no
// shared state can be done before that, with Inbox.OnRead.
//
// The one rule: what the other end does, or fails to do, costs bounded memory
// and holds up nobody but itself. Junk from others is an Event, never an error.
//
// # Trust
//
// The certificate is made in memory and proves only that its holder has the
// private key; the key is the identity. A dialer accepts exactly the key it
// wants, a server asks Allow. In TLS 1.3 a client finishes its handshake before
// the server has judged the client's key, so an accepting server writes one
// greeting byte, and only that byte makes a dialed link connected.
//
// An operator's key may instead connect through a temporary key; see [NewDelegatingIdentity].
//
// A dialer that reaches only one server can have it open tunnels to the others; see
// [Identity.Through]. The links in them are authenticated and encrypted from end to end.
//
// # Invariants
//
//   - T1 Known: no frame reaches the Inbox, and no callback but Event is
//     called, before the other end has proven a key that was wanted or allowed.
//   - T2 Ordered: frames of one connection arrive in the order they were sent,
//     whole, each at most once. Only a long frame given to Batch.Offer may be
//     overtaken.
//   - T3 Bounded: a queue refuses what would take it beyond its bound, except
//     that an empty queue takes anything; bytes that have not arrived are not
//     allocated for, beyond one chunk of 64 KiB.
//   - T4 Fair: a key that floods the Inbox delays the frames of another key by
//     at most one frame of every key that has some waiting, and a connection
//     that floods those of another of the same key likewise.
//   - T5 Quiet: an idle link sends nothing, and holds no timer except for the end of a delegation.
//   - T6 Clean: when Server.Close and the Close of every dialed link have
//     returned, no goroutine of this package is left and no callback will run.
//
// # Bounds
//
// Sending never blocks. The accepted connections of one key share a send queue of 32 MiB, whose overflow drops frames.
// They also share 8 MiB in the Inbox, beyond which TCP's backpressure slows only that key. An unfinished frame holds
// memory, so a key can have only 8 frames above 64 KiB, and 64 above 4 KiB, that are being read. A peer that reads
// nothing for 10 s is disconnected.
//
// A long frame travels in pieces so that short ones can pass between them, and a vote never waits for a body.
// congestion.go limits the pieces in flight. Package admission decides which
// connections get a handshake, and which stay.
//
// # Cost of a connection
//
// Two goroutines and the state of TLS. It borrows a 64 KiB write buffer and a
// 16 KiB read buffer only while it uses them. Few and small
// frames leave on the goroutine that sends them; the link's writer takes over
// once the system does not take all at once. A frame sent is not copied before
// the write buffer and allocates nothing; a frame received
// is one allocation (two of its size above 64 KiB, see readFrame).
package transport
