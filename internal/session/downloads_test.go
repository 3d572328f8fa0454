package session

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// The model's sizes are those of values of 1 MB on a link of 10 Mbit/s.
const (
	valueBytes = 1_000_000
	linkBytes  = 12_500 // per tick
	pieceBytes = 16 << 10
)

// slowLink is four correct replicas behind a client's slow downlink. An operation is its key,
// and key 0 has a value of 1 KiB. Long frames share the link, and short ones overtake them.
type slowLink struct {
	*driven
	t        *testing.T
	versions bool // differ between the replicas
	lanes    [4][]*answerFrame
	turn     int
	credit   int
	executed map[uint64]bool
	sent     int // bytes of long frames
	requests int
}

type answerFrame struct {
	left    int
	began   message.Ticks
	deliver func()
}

// values holds the results by key, with their digests.
var values = func() (all [17]message.ReadItem) {
	pattern := make([]byte, valueBytes+len(all))
	pattern[len(all)] = 1
	for key := range all {
		result := pattern[key:][:valueBytes]
		if key == 0 {
			result = result[:1<<10]
		}
		all[key] = message.ReadItem{Digest: message.ResultDigest(result), Full: true, Result: result}
	}
	return all
}()

func newSlowLink(t *testing.T) *slowLink {
	return &slowLink{driven: newDriven(), t: t, executed: map[uint64]bool{}}
}

func (l *slowLink) send(from, size int, deliver func()) {
	if size <= pieceBytes {
		deliver()
		return
	}
	l.sent += size
	l.lanes[from] = append(l.lanes[from], &answerFrame{left: size, deliver: deliver})
}

func (l *slowLink) answerRead(id int, q *message.Read) {
	a, room, read := &message.ReadAnswer{Nonce: q.Nonce}, message.MaxResult, 0
	for _, op := range q.Ops {
		x := values[op[0]]
		if l.versions {
			x.Version = uint64(id)
		}
		if read += len(x.Result); read > 8<<20 {
			x = message.ReadItem{Kind: message.ReadRetry}
		} else if len(x.Result) > min(room, q.Longest(id)) {
			x.Full, x.Result = false, nil
		}
		a.Items, room = append(a.Items, x), room-len(x.Result)
	}
	l.send(id, message.MaxResult-room, func() { l.ReceiveRead(id, a, &l.out) })
}

// execute answers the first operation, and leaves out the others. A repeated request gets
// the whole result from every replica.
func (l *slowLink) execute(to int, q *message.Request) {
	var results wire.Writer
	q.Each(func(op []byte) {
		if results.B == nil {
			message.EncodeResults(&results, values[op[0]].Result)
		} else {
			message.EncodeLeftOut(&results)
		}
	})
	digest, repeated := message.ResultDigest(results.B), l.executed[q.Number]
	l.executed[q.Number], l.requests = true, l.requests+1
	for id := range l.lanes {
		p := &message.Reply{Session: q.Session, Number: q.Number, Seq: 1, Digest: digest}
		if repeated || id == Designated(q.Session, q.Number, 4) {
			p.Full, p.Result = true, results.B
		}
		if to == message.ToAll || to == id || l.relayed {
			l.send(id, len(p.Result), func() { l.Receive(id, p, &l.out) })
		}
	}
}

func (l *slowLink) tick() {
	l.Clock(l.now+1, &l.out)
	l.Flush(&l.out)
	sends := l.out.Sends
	l.out.Sends = nil
	for _, s := range sends {
		m, err := message.Decode(l.cfg, s.Frame)
		if err != nil {
			l.t.Fatal(err)
		}
		if q, ok := m.Request(); ok {
			l.execute(s.To, q)
		} else if q, ok := m.Read(); ok {
			for id := range l.lanes {
				l.answerRead(id, q)
			}
		}
	}
	busy := func(lane []*answerFrame) bool { return len(lane) > 0 }
	for l.credit = min(l.credit, 0) + linkBytes; l.credit > 0 && slices.ContainsFunc(l.lanes[:], busy); l.turn++ {
		if id := l.turn % 4; busy(l.lanes[id]) {
			f := l.lanes[id][0]
			if f.began == 0 {
				f.began = l.now
			} else if l.now >= f.began+2 {
				l.Arriving(id, l.now-f.began)
			}
			if l.credit, f.left = l.credit-pieceBytes, f.left-pieceBytes; f.left <= 0 {
				l.lanes[id] = l.lanes[id][1:]
				f.deliver()
			}
		}
	}
}

// readers are the ways in which a long result is asked for.
var readers = map[string]func(l *slowLink, token uint64, op []byte, deadline message.Ticks){
	"reads": func(l *slowLink, token uint64, op []byte, deadline message.Ticks) {
		l.Ask(Read{Token: token, Op: op, Deadline: deadline})
	},
	"pages": func(l *slowLink, token uint64, op []byte, deadline message.Ticks) {
		l.Ask(Read{Token: token, Op: op, Deadline: deadline, Page: true})
	},
	"beside writes": func(l *slowLink, token uint64, op []byte, deadline message.Ticks) {
		l.versions = true
		l.Ask(Read{Token: token, Op: op, Deadline: deadline, Exact: true})
	},
	"through a coordinator": func(l *slowLink, token uint64, op []byte, deadline message.Ticks) {
		l.Relay(true)
		l.Ask(Read{Token: token, Op: op, Deadline: deadline})
	},
}

func TestLongResultsTravelOnce(t *testing.T) {
	for name, read := range readers {
		l := newSlowLink(t)
		const all = len(values) - 1
		for key := 1; key <= all; key++ {
			read(l, uint64(key), []byte{byte(key)}, 10_000)
		}
		for len(l.out.Done) < all {
			l.tick()
		}
		for _, d := range l.out.Done {
			if d.Outcome != OutcomeDone || !slices.Equal(d.Result, values[d.Token].Result) {
				t.Fatalf("%s: read %d ends with outcome %d and %d bytes", name, d.Token, d.Outcome, len(d.Result))
			}
		}
		most := all * valueBytes * 21 / 20
		if l.versions { // the first results are on their way before the versions are known to differ
			most = all * valueBytes * 5 / 4
		}
		if l.sent > most || int(l.now) > most/linkBytes*11/10 || l.requests > 0 && !l.versions && !l.relayed {
			t.Errorf("%s: %d bytes in %d ticks, and %d requests", name, l.sent, l.now, l.requests)
		}
		if len(l.downloads.open) > 0 || l.downloads.window.InFlight() != 0 {
			t.Errorf("%s: the window still counts %d bytes", name, l.downloads.window.InFlight())
		}
	}
}

// Ten times as many callers as can be served within their timeout of 5 s keep calling.
func TestOverloadedReadsKeepTheLinkUseful(t *testing.T) {
	for name, read := range readers {
		l, token, done := newSlowLink(t), uint64(0), 0
		call := func() {
			token++
			read(l, token, binary.BigEndian.AppendUint64([]byte{byte(1 + token%16)}, token), l.now+500)
		}
		for range 64 {
			call()
		}
		const ticks = 2000
		for l.now < ticks {
			l.tick()
			for _, d := range l.out.Done {
				if call(); d.Outcome == OutcomeDone {
					done++
				}
			}
			l.out.Done = nil
		}
		if fit := ticks * linkBytes / valueBytes; done < fit*7/10 || l.sent > (fit+4)*valueBytes {
			t.Errorf("%s: %d results where %d fit, and %d bytes were asked for", name, done, fit, l.sent)
		}
	}
}

func TestShortResultPassesLongOnes(t *testing.T) {
	l := newSlowLink(t)
	for key := 1; key < len(values); key++ {
		l.Ask(Read{Token: uint64(key), Op: []byte{byte(key)}, Deadline: 10_000})
	}
	for len(l.out.Done) < 4 {
		l.tick()
	}
	l.Ask(Read{Token: 100, Op: []byte{0}, Deadline: 10_000})
	for range 3 {
		l.tick()
	}
	if !slices.ContainsFunc(l.out.Done, func(d Completion) bool { return d.Token == 100 && len(d.Result) == 1<<10 }) {
		t.Error("a read of 1 KiB waits behind those of 1 MB")
	}
}

func TestCancelledReadsFreeTheWindow(t *testing.T) {
	for name, read := range readers {
		l := newSlowLink(t)
		for key := 1; key < len(values); key++ {
			read(l, uint64(key), []byte{byte(key)}, 600)
		}
		for l.now < 600 {
			if l.tick(); l.now == 400 {
				l.Cancel(func(uint64) bool { return true })
			}
		}
		if len(l.downloads.open) > 0 || l.downloads.window.InFlight() != 0 {
			t.Errorf("%s: the window still counts %d bytes", name, l.downloads.window.InFlight())
		}
	}
}

// At 10 Mbit/s, a put of 1 MB takes over 4 s to pass a coordinator and reach four replicas.
func TestRelayedRequestGetsTimeForItsCopies(t *testing.T) {
	c := newDriven()
	c.Relay(true)
	for token := range uint64(3) {
		c.Submit(token+1, make([]byte, valueBytes), 10_000)
	}
	if sent := len(c.wait(800)); sent != 1 {
		t.Errorf("%d frames were sent", sent)
	}
	if oldest, unexplained := c.Waited(); oldest != 800 || unexplained != 0 {
		t.Errorf("it has waited for %d ticks, %d of them unexplained", oldest, unexplained)
	}
	c.answer(c.flight[0])
	c.wait(0)
	if oldest, _ := c.Waited(); oldest != 0 {
		t.Errorf("%d ticks in the client's own queue count against the coordinator", oldest)
	}
}

func TestCoordinatorOnAFastPathGetsNoTimeForBytes(t *testing.T) {
	c := newDriven()
	c.Relay(true)
	for token := range uint64(2) {
		c.Submit(token+1, make([]byte, valueBytes), 10_000)
	}
	c.wait(1)
	c.answer(c.flight[0])
	c.wait(110)
	if _, unexplained := c.Waited(); unexplained < 100 {
		t.Errorf("%d ticks are unexplained", unexplained)
	}
}

// A coordinator receives a result whole before it passes on the first byte.
func TestRelayedResultIsNotAskedOfAllAtOnce(t *testing.T) {
	c := newDriven()
	c.Relay(true)
	c.Ask(Read{Token: 1, Op: []byte("get"), Deadline: 500})
	c.wait(0)
	f := c.flight[0]
	for id := range 4 {
		if id != f.source {
			c.Receive(id, &message.Reply{Session: c.session, Number: f.request.Number, Seq: 1}, &c.out)
		}
	}
	if early, late := len(c.wait(150)), len(c.wait(100)); early != 0 || late != 1 {
		t.Errorf("it is repeated %d times in 1.5 s, and %d times in the next second", early, late)
	}
}

// A replica reads and hashes a long result also for a brief answer, which takes time.
func TestBriefQuestionAmongLongResultsIsNotRepeatedEarly(t *testing.T) {
	c := newDriven()
	c.downloads.delivered(0, valueBytes, 0)
	for token := range uint64(8) {
		c.Ask(Read{Token: token + 1, Op: []byte("get"), Deadline: 10_000})
	}
	if first, later := len(c.wait(0)), len(c.wait(90)); first != 2 || later != 0 {
		t.Errorf("%d questions at first, and %d frames in the next 0.9 s", first, later)
	}
}
