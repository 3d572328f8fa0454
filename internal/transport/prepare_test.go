package transport

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

func TestThrottledConnectionsGetNoWorkAhead(t *testing.T) {
	in, decoded := NewInbox(0), &wire.Frame{}
	in.OnRead(func(from Key, frame []byte) *wire.Frame {
		if from != (Key{1}) || string(frame) != "request" {
			t.Errorf("got %q from %v", frame, from)
		}
		return decoded
	})
	f, sibling := in.feedFor(1), in.feedFor(1)
	prepared := func(f *feed) bool { return f.prepare(nil, []byte("request")).Decoded == decoded }
	f.put(f.prepare(nil, []byte("request")))
	r := in.Drain(nil, 1)[0]
	if r.Decoded != decoded {
		t.Fatal("the receiver does not get the result")
	}
	if in.Hold(Key{1}, true); prepared(f) {
		t.Error("a frame of a held key was prepared")
	}
	in.Hold(Key{1}, false)
	for range wasteLimit + 1 {
		in.Judge(r, false)
	}
	if prepared(f) || !prepared(sibling) {
		t.Errorf("prepared: %v for a wasteful connection, %v for another of its key", prepared(f), prepared(sibling))
	}
}
