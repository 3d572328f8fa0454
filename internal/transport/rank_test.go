package transport

import (
	"testing"
	"testing/synctest"
)

func TestRankFollowsPrefer(t *testing.T) {
	in := NewInbox(0)
	changing, client := in.feedFor(1), in.feedFor(2)
	put := func(f *feed, frames string) {
		for _, b := range []byte(frames) {
			f.put(Received{Frame: []byte{b}})
		}
	}
	expect := func(when string, rank Rank, want string) {
		t.Helper()
		got, waiting := "", in.Waiting(rank)
		for _, r := range in.Take(rank, nil, 100) {
			got += string(r.Frame)
		}
		if got != want || waiting != (want != "") {
			t.Fatalf("%s: rank %d has %q (waiting: %t), want %q", when, rank, got, waiting, want)
		}
	}
	member := func(key Key) bool { return key == Key{1} }
	put(changing, "ab")
	put(client, "x")
	in.Prefer(member)
	put(changing, "c")
	expect("after joining", Ordinary, "x")
	expect("after joining", Preferred, "abc")

	put(changing, "d")
	in.Prefer(nil)
	put(changing, "e")
	expect("after leaving", Preferred, "")
	expect("after leaving", Ordinary, "de")

	waste := func() {
		for range wasteKept {
			put(changing, "w")
			in.Judge(in.Drain(nil, 1)[0], false)
		}
	}
	waste()
	put(changing, "f")
	in.Hold(Key{1}, true)
	in.Prefer(member)
	expect("after votes that came too early", Preferred, "f")

	waste()
	in.Prefer(member)
	put(changing, "g")
	expect("after junk from a member", Wasteful, "g")
}

func TestPreferWakesTheReaderOfAWastefulConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, read := NewInbox(0), 0
		defer in.Close()
		early := in.feedFor(1)
		for range wasteKept {
			early.frames.Judge(false)
		}
		go func() {
			for read < 2*wasteLimit && early.put(Received{Frame: []byte("vote")}) {
				read++
			}
		}()
		synctest.Wait()
		in.Prefer(func(Key) bool { return true })
		if synctest.Wait(); read != 2*wasteLimit {
			t.Errorf("only %d frames of a new member were read", read)
		}
	})
}
