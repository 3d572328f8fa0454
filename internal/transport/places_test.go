package transport

import (
	"encoding/binary"
	"testing"
	"testing/synctest"
)

// fillPlaces takes all places for large frames of key 1, and returns their holder.
func fillPlaces(in *Inbox) *feed {
	holder := in.feedFor(1)
	for range mostUnfinished[large] {
		holder.gather(large)
	}
	return holder
}

// Both places may be given back before the first waiter runs, and both signals then go to that one.
func TestWaiterPassesAFreePlaceOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, placed := NewInbox(0), make(chan bool, 2)
		defer in.Close()
		holder := fillPlaces(in)
		for range cap(placed) {
			go func() { placed <- in.feedFor(1).gather(large) }()
		}
		synctest.Wait()
		in.mu.Lock()
		holder.source.reading[large].used--
		in.mu.Unlock()
		holder.gathered(large)
		if synctest.Wait(); len(placed) != cap(placed) {
			t.Errorf("%d connections have taken the two places", len(placed))
		}
	})
}

func TestBurstIsAnnouncedBeforeItWaitsForAPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, handled := NewInbox(0), 0
		defer in.Close()
		in.OnArrival(func() { handled += len(in.Drain(nil, 1)) })
		fillPlaces(in)
		f := in.feedFor(1)
		f.putInBurst(Received{Frame: []byte("request")}, true)
		go f.gather(large)
		if synctest.Wait(); handled != 1 {
			t.Error("a frame waits with the one behind it")
		}
	})
}

// The key's other connections keep its places alive, so a lost one would be lost for good.
func TestConnectionThatEndsInAFrameGivesItsPlaceBack(t *testing.T) {
	withSite(t, 0, func(t *testing.T, s *site) {
		survivor := s.connect(1, 1).conn
		for range mostUnfinished[large] {
			crashed := s.connect(1, 2).conn
			if _, err := crashed.tls.Write(binary.BigEndian.AppendUint32(nil, MaxFrame)); err != nil {
				t.Fatal(err)
			}
			s.settle()
			crashed.shut()
		}
		frame := append(binary.BigEndian.AppendUint32(nil, 2*chunkBytes), make([]byte, 2*chunkBytes)...)
		go func() { _, _ = survivor.tls.Write(frame) }() // the count below shows a failure
		if s.settle(); len(s.options.Inbox.Drain(nil, 1)) != 1 {
			t.Error("the key can send no more large frames")
		}
	})
}
