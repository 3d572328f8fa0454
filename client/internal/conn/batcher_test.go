package conn

import (
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

var epoch = time.Unix(1000, 0)

// answer tells a batcher of so many writes that have each taken as long as their group's quickest.
func (b *batcher) answer(now time.Time, callers int, took time.Duration) {
	for range callers {
		b.answered(now, writeCall, took, took)
	}
}

func (b *batcher) holdWrites(now time.Time, sessions ...sessionLoad) time.Duration {
	return b.hold(now, &[callKinds][]sessionLoad{writeCall: sessions})[writeCall]
}

func TestBatcherWaitsForAnsweredCallers(t *testing.T) {
	for _, c := range []struct {
		name                                    string
		early, answered, arrived, writes, reads int
		latency, elapsed, wantWrites, wantReads time.Duration
	}{
		{name: "an idle client sends at once", arrived: 1, writes: 1},
		{name: "nobody waits for a single caller", answered: 1, writes: 5},
		{name: "few callers get a short linger", early: 4, answered: 4, arrived: 2, writes: 1, reads: 1, wantWrites: 4 * lingerPerCall, wantReads: 4 * lingerPerCall},
		{name: "callers that return together get twice that", answered: 4, arrived: 2, writes: 2, wantWrites: 8 * lingerPerCall},
		{name: "the linger is capped", answered: 64, arrived: 59, writes: 59, elapsed: ms, wantWrites: shortLinger - ms},
		{name: "nearly all have returned", answered: 64, arrived: 60, writes: 60},
		{name: "the linger is over", answered: 64, arrived: 1, writes: 1, elapsed: shortLinger},
		{name: "the batch is full", answered: 1000, arrived: 1, writes: fullBatch},
		{name: "writes go on waiting for one latency", answered: 200, arrived: 50, writes: 49, reads: 1, latency: 8 * ms, elapsed: shortLinger, wantWrites: 8 * ms},
		{name: "distance does not lift the cap", answered: 200, arrived: 50, writes: 50, latency: time.Second, elapsed: shortLinger, wantWrites: maxLinger - shortLinger},
		{name: "reads beside writes are due sooner", answered: 200, writes: 1, reads: 1, latency: time.Second, wantWrites: maxLinger, wantReads: shortLinger},
		{name: "reads wait for each other", answered: 64, arrived: 40, reads: 40, latency: 2 * ms, elapsed: shortLinger, wantReads: 2 * ms},
		{name: "a call after a burst in one request gets no long linger", early: 200, answered: 200, arrived: 1, writes: 1, latency: time.Second, elapsed: shortLinger},
		{name: "independent calls get no long linger", early: 200, answered: 200, arrived: 50, writes: 250, latency: time.Second, elapsed: shortLinger},
	} {
		b := batcher{{ended: epoch.Add(-c.latency)}, {ended: epoch.Add(-c.latency)}}
		b.arrived(epoch, writeCall, c.early, ms)
		b.answer(epoch, c.answered, ms)
		b.arrived(epoch, writeCall, c.arrived, ms)
		got := b.hold(epoch.Add(c.elapsed), &[callKinds][]sessionLoad{readCall: {{queued: c.reads}}, writeCall: {{queued: c.writes}}})
		if got[writeCall] != c.wantWrites || got[readCall] != c.wantReads {
			t.Errorf("%s: reads and writes wait %v, want %v and %v", c.name, got, c.wantReads, c.wantWrites)
		}
	}
}

func TestBatcherDoesNotExtendTheLinger(t *testing.T) {
	var b batcher
	b.answer(epoch, 200, ms)
	b.answer(epoch.Add(maxLinger-1), 200, ms)
	end := epoch.Add(maxLinger)
	if got := b.holdWrites(end, sessionLoad{queued: 1}); got != 0 {
		t.Errorf("a second answer adds %v", got)
	}
	b.answer(end, 200, ms) // and nobody looks
	b.answer(end.Add(time.Second), 1, ms)
	if got := b.holdWrites(end.Add(time.Second), sessionLoad{queued: 1}); got != 0 {
		t.Errorf("callers that never returned delay the next one by %v", got)
	}
}

// In a busy client, the round that follows the timer often brings further answers.
func TestHeldCallsWaitForOneLingerOnly(t *testing.T) {
	var b batcher
	b.answer(epoch, 200, ms)
	wait := b.holdWrites(epoch, sessionLoad{queued: 1})
	late := epoch.Add(wait + time.Microsecond)
	b.answer(late, 200, ms)
	if again := b.holdWrites(late, sessionLoad{queued: 1}); wait == 0 || again != 0 {
		t.Errorf("a call waits %v, and then %v", wait, again)
	}
}

func TestBatcherWaitsOnlyForAnswersThatAreDue(t *testing.T) {
	const took = 10 * ms
	for name, c := range map[string]struct {
		other  sessionLoad
		queued int
		want   time.Duration
	}{
		"they were sent with the first": {sessionLoad{inFlight: 63, age: took, group: took}, 1, 64 * lingerPerCall},
		"they are very many":            {sessionLoad{inFlight: 999, age: took, group: took}, 1, maxLinger},
		"seven eighths are queued":      {sessionLoad{inFlight: 8, age: took, group: took}, 56, 0},
		"the batch is full":             {sessionLoad{inFlight: 999, age: took, group: took}, fullBatch, 0},
		"one other call":                {sessionLoad{inFlight: 1, age: took, group: took}, 1, 0},
		"their group has stalled":       {sessionLoad{inFlight: 63, age: 3 * took, group: took}, 1, 0},
		"their group is distant":        {sessionLoad{inFlight: 63, age: took, group: 3 * took}, 1, 0},
	} {
		var b batcher
		b.answer(epoch, 1, took)
		b.arrived(epoch, writeCall, c.queued, took)
		sessions := []sessionLoad{{queued: c.queued, group: took}, c.other}
		if got := b.holdWrites(epoch, sessions...); got != c.want || b.holdWrites(epoch.Add(got), sessions...) != 0 {
			t.Errorf("%s: writes wait %v, want %v and no more", name, got, c.want)
		}
	}
}

func TestBatcherDoesNotWaitForAWholeLongRoundTrip(t *testing.T) {
	const took = 200 * ms
	var b batcher
	b.answer(epoch, 1, took)
	if got := b.holdWrites(epoch, sessionLoad{queued: 1}, sessionLoad{inFlight: 63, age: took / 2}); got != 0 {
		t.Errorf("writes wait %v for answers that take another %v", got, took/2)
	}
}

func TestWritesWaitForWritersThatReadFirst(t *testing.T) {
	var b batcher
	b.answer(epoch, 1, ms)
	b.holdWrites(epoch, sessionLoad{inFlight: 31}, sessionLoad{inFlight: 32})
	b.answer(epoch, 63, ms)
	b.arrived(epoch, writeCall, 64, ms) // half of them with reads
	if got := b.holdWrites(epoch, sessionLoad{queued: 16}, sessionLoad{queued: 16}); got == 0 {
		t.Error("half of the writers do not wait for the others")
	}
}

func TestTheLastCallersOfALingerWaitTogetherOnce(t *testing.T) {
	var b batcher
	b.answer(epoch, 64, ms)
	b.arrived(epoch, writeCall, 60, ms)
	if got := b.holdWrites(epoch, sessionLoad{queued: 30}, sessionLoad{queued: 30}); got != 0 {
		t.Fatalf("60 of 64 callers wait %v", got)
	}
	b.answer(epoch, 64, ms)
	b.arrived(epoch, writeCall, 8, ms)
	sessions := []sessionLoad{{queued: 4}, {queued: 4}}
	now := epoch.Add(b.holdWrites(epoch, sessions...))
	for i, want := range []bool{false, true, false, false} { // the first 8, then one of the other 52, and then a new caller
		wait := b.holdWrites(now, sessions...)
		if (wait > 0) != want {
			t.Errorf("step %d: writes wait %v", i, wait)
		}
		now, sessions = now.Add(wait), []sessionLoad{{queued: 1}, {inFlight: 8}}
	}
}

func TestRenewalsWaitOnlyForEachOther(t *testing.T) {
	var b batcher
	sessions := &[callKinds][]sessionLoad{writeCall: {{queued: 1}}, renewalCall: {{queued: 1}, {inFlight: 63}}}
	for range 64 {
		b.answered(epoch, renewalCall, ms, ms)
	}
	if wait := b.hold(epoch, sessions); wait[renewalCall] == 0 || wait[writeCall] != 0 {
		t.Errorf("after 64 renewals, calls wait %v", wait)
	}
	b.answer(epoch, 64, ms)
	b.arrived(epoch, renewalCall, 60, ms)
	if wait := b.hold(epoch, sessions); wait[renewalCall] != 0 || wait[writeCall] == 0 {
		t.Errorf("after 64 writes and the return of the renewals, calls wait %v", wait)
	}
}

// A single session paces its own requests, and a fan-out must not wait for its own first calls.
func TestBatcherIgnoresCallsInFlightWithoutAnAnswerOrASecondSession(t *testing.T) {
	var b batcher
	if got := b.holdWrites(epoch, sessionLoad{queued: 1}, sessionLoad{inFlight: 63}); got != 0 {
		t.Errorf("without an answer, writes wait %v", got)
	}
	b.answer(epoch, 1, ms)
	if got := b.holdWrites(epoch, sessionLoad{queued: 1, inFlight: 63}); got != 0 {
		t.Errorf("in one session, writes wait %v", got)
	}
}

func TestCallersOfADistantGroupDelayNoOtherCall(t *testing.T) {
	const distant = 100 * ms
	var b batcher
	b.answer(epoch, 64, distant)
	b.arrived(epoch, writeCall, 1, distant)
	if b.holdWrites(epoch, sessionLoad{queued: 1, group: distant}) == 0 {
		t.Error("its own callers do not wait for each other")
	}
	b.arrived(epoch, writeCall, 1, ms)
	if got := b.holdWrites(epoch, sessionLoad{queued: 1, group: ms}); got != 0 {
		t.Errorf("a call that follows its answers waits %v", got)
	}
	b.answer(epoch, 1, ms)
	b.answer(epoch, 64, distant)
	b.arrived(epoch, writeCall, 1, ms)
	if got := b.holdWrites(epoch, sessionLoad{queued: 1, group: ms}); got != 0 {
		t.Errorf("a caller that was answered with its callers waits %v", got)
	}
}

func TestWritesLingerLongerOnlyIfAllSessionsAreOverloaded(t *testing.T) {
	const took = 70 * ms // the second session has been under load since its first request
	for name, c := range map[string]struct {
		queueing         [2]time.Duration
		queued, inFlight int
		want             time.Duration
	}{
		"all overloaded":   {[2]time.Duration{60 * ms, time.Second}, 600, 400, 120 * ms},
		"all stalled":      {[2]time.Duration{time.Second, time.Second}, 600, 400, maxOverloadLinger},
		"few callers":      {[2]time.Duration{60 * ms, 60 * ms}, 1, 7, 8 * ms},
		"callers are back": {[2]time.Duration{60 * ms, 60 * ms}, 900, 100, 0},
		"one overloaded":   {[2]time.Duration{0, time.Second}, 100, 900, maxLinger},
	} {
		var b batcher
		b.answer(epoch, 1, took)
		got := b.holdWrites(epoch, sessionLoad{queued: c.queued, usual: c.queueing[0]}, sessionLoad{inFlight: c.inFlight, age: took, usual: c.queueing[1], least: c.queueing[1]})
		if got != c.want {
			t.Errorf("%s: writes wait %v, want %v", name, got, c.want)
		}
	}
}

func TestWritesLingerForTheCallersOfTheLastAnswer(t *testing.T) {
	const took = 200 * ms
	var b batcher
	queued := sessionLoad{queued: 750, usual: time.Second}
	b.answer(epoch, 750, took)
	b.arrived(epoch, writeCall, 750, took)
	b.holdWrites(epoch, queued, sessionLoad{inFlight: 250, age: took, usual: time.Second})
	now := epoch.Add(100 * ms)
	b.answer(now, 250, took)
	if got := b.holdWrites(now, queued); got != maxLinger {
		t.Errorf("after the last answer, writes wait %v", got)
	}
	if got := b.holdWrites(now.Add(maxLinger), queued); got != 0 {
		t.Errorf("its callers have not returned, and writes wait another %v", got)
	}
}

// runBatcher models a second of writes with one request in flight. One call arrives in every
// gap, while fewer than callers are pending. It returns the last request's size and linger.
func runBatcher(callers int, gap, latency time.Duration) (batch int, linger time.Duration) {
	const step = 10 * time.Microsecond
	var b batcher
	var queued, flying int
	var answerAt time.Duration
	for at := time.Duration(0); at < time.Second; at += step {
		now := epoch.Add(at)
		if flying > 0 && at >= answerAt {
			b.answer(now, flying, latency)
			flying = 0
		}
		if at%gap == 0 && queued+flying < callers {
			queued++
			b.arrived(now, writeCall, 1, latency)
		}
		if wait := b.holdWrites(now, sessionLoad{queued: queued, inFlight: flying}); wait == 0 && flying == 0 && queued > 0 {
			batch, linger = queued, at-answerAt
			flying, queued, answerAt = queued, 0, at+latency
		}
	}
	return batch, linger
}

func TestCallersThatReturnInATrickleShareARequest(t *testing.T) {
	if batch, _ := runBatcher(256, 60*time.Microsecond, 10*ms); batch < 240 {
		t.Errorf("a request has %d of 256 callers", batch)
	}
}

func TestOpenLoopLoadDoesNotInflateTheLinger(t *testing.T) {
	const unlimited = 1 << 30
	for _, c := range []struct{ gap, latency, most time.Duration }{
		{10 * ms, 2 * ms, 8 * ms}, // the wait for the next call
		{ms, 4 * ms, ms / 2},
		{ms / 2, 4 * ms, 2 * ms},
		{ms / 4, 4 * ms, 3 * ms},
		{ms / 2, 80 * ms, shortLinger},
		{ms / 10, 4 * ms, shortLinger + 4*ms},
	} {
		if _, linger := runBatcher(unlimited, c.gap, c.latency); linger > c.most {
			t.Errorf("with a call every %v and a latency of %v, the linger is %v; want at most %v", c.gap, c.latency, linger, c.most)
		}
	}
}

// Each of 64 callers has a session of its own, and the replicas answer one call at a time.
func TestCallersOfManySessionsComeToLeaveTogether(t *testing.T) {
	const callers, service, transit = 64, 50 * time.Microsecond, 500 * time.Microsecond
	var b batcher
	var flying []time.Duration // when each call was sent, in the order of their answers
	var queued, sends, calls int
	for at := time.Duration(0); at < time.Second; at += service {
		now := epoch.Add(at)
		if at < callers*service {
			queued++
		}
		if len(flying) > 0 && at >= flying[0]+transit {
			b.answered(now, writeCall, at-flying[0], transit)
			b.arrived(now, writeCall, 1, transit)
			flying, queued = flying[1:], queued+1
		}
		sessions := slices.Repeat([]sessionLoad{{queued: 1, group: transit}}, queued)
		for _, sent := range flying {
			sessions = append(sessions, sessionLoad{inFlight: 1, age: at - sent, group: transit})
		}
		if queued > 0 && b.holdWrites(now, sessions...) == 0 {
			flying = append(flying, slices.Repeat([]time.Duration{at}, queued)...)
			sends, calls, queued = sends+1, calls+queued, 0
		}
	}
	if calls < 32*sends {
		t.Errorf("%d calls left in %d rounds", calls, sends)
	}
}
