package transport

import (
	"encoding/binary"
	"sync"
	"testing"
)

func TestBatchIsFreeAndUnwrittenWhenItUnlocks(t *testing.T) {
	a, b, dialed, accepted := connected(t)
	var batch Batch
	batch.Send(dialed, []byte("first"))
	batch.FlushAfter(func() { // as the next holder of the lock
		batch.Send(accepted, []byte("back"))
		batch.Send(dialed, []byte("second"))
	})
	if len(batch.links) != 2 {
		t.Fatalf("the next batch has %d of its 2 links", len(batch.links))
	}
	b.receive(2) // the write has followed the unlock, so it takes both
	batch.Flush()
	a.receive(1)
}

// A flush that finds another at work leaves its frames to that one. Each round awaits its last
// frame, so no later flush hides a lost wake-up.
func TestBatchFlushesThatOverlapLoseNoFrame(t *testing.T) {
	const senders = 4
	_, b, dialed, _ := connected(t)
	var mu sync.Mutex
	var batch Batch
	var sent, received uint32
	for range 500 {
		var round sync.WaitGroup
		for range senders {
			round.Go(func() {
				mu.Lock()
				defer batch.FlushAfter(mu.Unlock)
				sent++
				batch.Send(dialed, binary.BigEndian.AppendUint32(nil, sent))
			})
		}
		round.Wait()
		for _, r := range b.receive(senders) {
			if received++; binary.BigEndian.Uint32(r.Frame) != received {
				t.Fatalf("frame %d is %x", received, r.Frame)
			}
		}
	}
}
