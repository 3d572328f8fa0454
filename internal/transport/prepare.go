package transport

import "github.com/tagma-db/tagma/internal/base/wire"

// OnRead has f see frames before they enter the inbox, on the goroutine of their connection, which reads
// no further until f returns. Its result becomes Received.Decoded. The frames of a connection that is wasteful,
// or whose key is held, are left out: they must cost nothing before they are taken.
// It must be called before the inbox is given to anybody.
func (in *Inbox) OnRead(f func(from Key, frame []byte) *wire.Frame) { in.read = f }

// prepare returns what the inbox gets for a frame that has been read.
func (f *feed) prepare(from *Link, frame []byte) Received {
	r := Received{From: from, Frame: frame}
	if f.inbox.read != nil && !f.throttled() {
		r.Decoded = f.inbox.read(f.source.key, frame)
	}
	return r
}

func (f *feed) throttled() bool {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	return f.wasteful() || f.frames.Held()
}
