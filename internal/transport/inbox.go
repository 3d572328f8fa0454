package transport

import (
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// defaultInboxBytes is the bound of what waits of one key if none is given.
const defaultInboxBytes = 8 << 20

// Received is a frame and the link it came on. The receiver owns Frame, whose
// length is 1 to MaxFrame.
type Received struct {
	From    *Link
	Frame   []byte
	Decoded *wire.Frame // what the function of Inbox.OnRead made of Frame, or nil
	line    *feed
}

// Rank is how soon the frames of a connection are taken.
type Rank = admission.Rank

// Ranks.
const (
	Preferred = admission.Preferred // of a key that Prefer names
	Ordinary  = admission.Ordinary  // of any other key
	Wasteful  = admission.Wasteful  // most of what came was worth nothing (Judge)
)

// Inbox is where the frames of all links arrive. Keys have their turn one after
// the other, and so have the connections of one key, so that who floods delays
// nobody but itself (T4).
//
// A key of which too much waits blocks the connections that feed it, and so, by
// way of TCP, their sender. All methods may be called at any time by any
// goroutine.
type Inbox struct {
	bound  int
	ready  chan struct{}
	arrive func()                        // nil: none
	read   func(Key, []byte) *wire.Frame // nil: none

	arrivals arrivals

	mu      sync.Mutex
	closed  bool
	queue   *admission.Queue[Received]
	sources map[Key]*source // those with a connection or a frame: at most one a key
}

// source is the connections of one key. It is guarded by its inbox's mutex.
type source struct {
	key   Key
	feeds map[*feed]struct{} // connections that feed it

	reading [frameSizes]places
	blocked map[*feed]struct{} // connections that wait until cost falls
}

// wake lets all connections of the key check again what they wait for.
func (s *source) wake() {
	for f := range s.feeds {
		f.room.Signal()
	}
}

// NewInbox makes an inbox that holds at most bytesPerKey bytes of each key,
// where a frame counts for its length and 64; 0 means 8 MiB. A connection of
// which nothing waits may always add a small frame, and a large one if nothing waits of its
// key, so no bound is too small.
func NewInbox(bytesPerKey int) *Inbox {
	if bytesPerKey <= 0 {
		bytesPerKey = defaultInboxBytes
	}
	return &Inbox{bound: bytesPerKey, ready: make(chan struct{}, 1), sources: map[Key]*source{},
		queue: admission.NewQueue(func(r Received) int { return frameCost(r.Frame) })}
}

// OnArrival takes the place of Ready: every frame that finds nothing of its
// connection waiting calls f, on the goroutine of that connection, which reads
// no further until f returns. It must be called before the inbox is given to
// anybody.
func (in *Inbox) OnArrival(f func()) { in.arrive = f }

// Prefer names the keys whose frames are Preferred, including those that wait already.
// Call it again whenever the answers of f change. f must not use the inbox.
func (in *Inbox) Prefer(f func(Key) bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.queue.Prefer(f)
	for key, s := range in.sources {
		if f != nil && f(key) {
			s.wake() // it is no longer wasteful
		}
	}
}

// Waiting tells whether Take would find a frame of a rank.
func (in *Inbox) Waiting(rank Rank) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.queue.Waiting(rank)
}

// Ready returns a channel of capacity 1 that holds a value whenever frames are
// waiting that no Drain has been told of. It is never closed.
func (in *Inbox) Ready() <-chan struct{} { return in.ready }

// Drain appends at most max waiting frames to into and returns it, rank after
// rank, each as Take does. If it leaves frames behind, Ready is signalled again.
func (in *Inbox) Drain(into []Received, max int) []Received {
	in.mu.Lock()
	defer in.mu.Unlock()
	end, left := len(into)+max, false
	for rank := range admission.Ranks {
		into = in.take(rank, into, end-len(into))
		left = left || in.queue.Waiting(rank)
	}
	if left {
		in.signal()
	}
	return into
}

// Take appends at most max frames of a rank to into and returns it. It takes
// one frame of each key in turn, and goes on with the next key in the next call.
// It never blocks.
func (in *Inbox) Take(rank Rank, into []Received, max int) []Received {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.take(rank, into, max)
}

func (in *Inbox) take(rank Rank, into []Received, max int) []Received {
	for ; max > 0; max-- {
		r, ok := in.queue.Pop(rank)
		if !ok {
			break
		}
		f, s := r.line, r.line.source
		room := f.frames.KeyBytes() <= in.bound/2 // else all its connections wake for one frame's room
		if f.frames.Len() == 0 || !f.wasteful() && room {
			f.room.Signal()
		}
		if room {
			for other := range s.blocked {
				other.room.Signal()
			}
			s.blocked = nil
		}
		in.forget(f)
		into = append(into, r)
	}
	return into
}

// Hold keeps back the frames of a key, or lets them go. It is forgotten with the
// last connection and frame of the key.
func (in *Inbox) Hold(key Key, held bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.queue.Hold(key, held)
}

// Judge tells what a frame that was taken was worth to its receiver. It decides
// the rank of the later frames of that connection.
func (in *Inbox) Judge(r Received, worth bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	r.line.frames.Judge(worth)
}

// Close makes the inbox take no more frames: connections that deliver to it are
// closed. What is in it can still be drained. It is for the end, after the
// server and the dialed links: a dialed link would go on reconnecting.
func (in *Inbox) Close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
	for _, s := range in.sources {
		s.wake()
	}
}

func (in *Inbox) signal() {
	select {
	case in.ready <- struct{}{}:
	default:
	}
}

// forget drops a source that nobody needs any more.
func (in *Inbox) forget(f *feed) {
	if s := f.source; len(s.feeds) == 0 && f.frames.KeyBytes() == 0 {
		delete(in.sources, s.key)
	}
}

// feed is one connection's way into an inbox. Its fields but inbox are guarded
// by the inbox's mutex.
type feed struct {
	inbox  *Inbox
	source *source                   // nil until begin
	frames *admission.Line[Received] // likewise
	ended  bool
	fed    bool      // it has brought a frame
	room   sync.Cond // wakes its reader, so that a key's thousand others can sleep on

	unannounced bool // an arrival is still to be announced; only the reader uses it
}

func (f *feed) wasteful() bool { return f.frames.Rank() == Wasteful }

// begin names the key to which the feed belongs. Every begin needs a leave.
func (f *feed) begin(key Key) {
	in := f.inbox
	in.mu.Lock()
	defer in.mu.Unlock()
	s := in.sources[key]
	if s == nil {
		s = &source{key: key, feeds: map[*feed]struct{}{}}
		in.sources[key] = s
	}
	s.feeds[f] = struct{}{}
	f.source, f.frames, f.room.L = s, in.queue.Open(key), &in.mu
}

// put appends a frame to the queue and blocks while there is no room. It returns
// false, and drops the frame, once the feed has ended or the inbox is closed.
func (f *feed) put(r Received) bool { return f.putInBurst(r, false) }

// putInBurst is put. With more, the caller promises another frame at once, and the arrival
// is announced only then, so that requests that came together are ordered together.
func (f *feed) putInBurst(r Received, more bool) bool {
	ok, first := f.append(r, !f.unannounced)
	if !ok && f.unannounced { // nobody would make room
		f.announce()
		ok, first = f.append(r, true)
	}
	if f.unannounced = f.unannounced || first; f.unannounced && (!more || f.preferred()) { // votes are handled at once
		f.announce()
	}
	return ok
}

func (f *feed) preferred() bool {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	return f.frames.Preferred()
}

func (f *feed) announce() {
	if f.unannounced = false; f.inbox.arrive != nil {
		f.inbox.arrive()
	}
}

// append is put; first tells that the queue was empty.
func (f *feed) append(r Received, block bool) (ok, first bool) {
	in, s, cost := f.inbox, f.source, frameCost(r.Frame)
	in.mu.Lock()
	defer in.mu.Unlock()
	for !f.ended && !in.closed { // T3
		full := exceeds(in.bound, f.frames.KeyBytes(), cost, f.frames.Len() == 0)
		if !full && !f.frames.Full() {
			break
		} else if !block {
			return false, false
		}
		if full {
			if s.blocked == nil {
				s.blocked = map[*feed]struct{}{}
			}
			s.blocked[f] = struct{}{}
		}
		f.room.Wait()
		delete(s.blocked, f)
	}
	if f.ended || in.closed {
		return false, false
	}
	r.line, f.fed = f, true
	in.queue.Push(f.frames, r)
	if first = f.frames.Len() == 1; first && in.arrive == nil {
		in.signal()
	}
	return true, first
}

// frameSize classifies the frames above smallFrame.
type frameSize uint8

const (
	medium frameSize = iota // up to chunkBytes
	large
	frameSizes
)

// mostUnfinished bounds the frames of a key that are read at a time: what has come of them
// takes memory, and the rest may never come.
var mostUnfinished = [frameSizes]int{medium: spareChunks, large: 8}

// places counts a key's unfinished frames of one size.
type places struct {
	used    int
	waiting []*feed // oldest first, each at most once
}

func (p *places) wakeNext() {
	if len(p.waiting) > 0 {
		p.waiting[0].room.Signal()
	}
}

// gather waits until a frame of that size may be read. It returns false once the feed has ended;
// else gathered must follow, after put.
func (f *feed) gather(size frameSize) bool {
	ok := f.takePlace(size, !f.unannounced)
	if !ok && f.unannounced { // the frame before must not wait with this one
		f.announce()
		ok = f.takePlace(size, true)
	}
	return ok
}

func (f *feed) takePlace(size frameSize, block bool) (ok bool) {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	p := &f.source.reading[size]
	p.waiting = append(p.waiting, f)
	for !f.ended && !f.inbox.closed {
		if ok = p.used < mostUnfinished[size] && p.waiting[0] == f; ok || !block {
			break
		}
		f.room.Wait()
	}
	p.waiting = slices.DeleteFunc(p.waiting, func(other *feed) bool { return other == f })
	p.wakeNext()
	if ok {
		p.used++
	}
	return ok
}

func (f *feed) gathered(size frameSize) {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	p := &f.source.reading[size]
	p.used--
	p.wakeNext()
}

// end wakes a put that waits and makes it and all later ones fail. It may be
// called at any time, by anyone.
func (f *feed) end() {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	f.ended = true
	f.room.Signal()
}

func (f *feed) hasEnded() bool {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	return f.ended
}

func (f *feed) hasFed() bool {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	return f.fed
}

// leave undoes begin; frames already in the queue stay.
func (f *feed) leave() {
	f.inbox.mu.Lock()
	defer f.inbox.mu.Unlock()
	delete(f.source.feeds, f)
	f.inbox.queue.Close(f.frames)
	f.inbox.forget(f)
}
