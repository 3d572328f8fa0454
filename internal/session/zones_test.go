package session

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// site is a replica at some distance. Its keyspace changes in every slot.
type site struct {
	roundTrip message.Ticks
	slot      message.Seq   // that it has executed
	reaches   message.Seq   // it waits for a slot up to this one if it is asked to
	pausedTo  message.Ticks // it answers nothing before then
	forged    string        // if not empty, its result
	recanted  string        // if not empty, its result when it is asked for a slot
	withholds bool          // it sends only digests
	declines  message.ReadKind
	barrier   message.Ticks // for which a question waits at its read barrier
	released  bool          // it is of v0.8, and refuses a horizon like a write
}

// zones is a session that reads from sites in virtual time.
type zones struct {
	*Client
	t       *testing.T
	sites   []site
	padding int // bytes that are added to each result
	out     ClientEffects
	inbox   []delivery
	written uint64 // the number of the last request that the test has made

	// Of the last read.
	got       quorum.Set // the replicas that were asked
	questions []*message.Read
	took      message.Ticks
}

type delivery struct {
	at     message.Ticks
	from   int
	answer *message.ReadAnswer
}

const never = 1 << 40

// threeZones has six replicas: two next door, two at 20 ms and two at 60 ms.
func threeZones(t *testing.T) *zones { return newZones(t, 0, 0, 2, 2, 6, 6) }

func newZones(t *testing.T, roundTrips ...message.Ticks) *zones {
	w := newWorld(len(roundTrips))
	z := &zones{Client: NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1}), t: t}
	z.Clock(1, &z.out)
	for id, ticks := range roundTrips {
		z.sites = append(z.sites, site{roundTrip: ticks, slot: 10})
		z.SetRoundTrip(id, time.Duration(ticks)*tick+time.Duration(100+id)*time.Microsecond)
	}
	return z
}

func valueAt(slot message.Seq) string { return fmt.Sprint("value ", slot) }

func setOf(ids ...int) (s quorum.Set) {
	for _, id := range ids {
		s.Add(id)
	}
	return s
}

// advance has some sites execute up to a slot.
func (z *zones) advance(slot message.Seq, ids ...int) {
	for _, id := range ids {
		z.sites[id].slot = slot
	}
}

// step sends and delivers what is due in this tick, and reports whether there was anything.
func (z *zones) step() bool {
	z.Flush(&z.out)
	sends := z.out.Sends
	z.out.Sends = nil
	for _, s := range sends {
		m, err := message.Decode(z.cfg, s.Frame)
		if err != nil {
			z.t.Fatal(err)
		}
		if request, ok := m.Request(); ok && request.Number == z.written {
			continue
		}
		q, isRead := m.Read()
		if !isRead {
			z.t.Fatalf("the read is ordered at tick %d", z.now)
		}
		if !slices.ContainsFunc(z.questions, func(other *message.Read) bool { return other.Nonce == q.Nonce }) {
			z.questions = append(z.questions, q)
		}
		for id := range z.sites {
			if s.To == id || s.To == message.ToAll {
				z.got.Add(id)
				z.answer(id, q)
			}
		}
	}
	waiting := len(z.inbox)
	z.inbox = slices.DeleteFunc(z.inbox, func(d delivery) bool {
		if d.at <= z.now {
			z.ReceiveRead(d.from, d.answer, &z.out)
		}
		return d.at <= z.now
	})
	return len(z.inbox) < waiting || len(z.out.Sends) > 0
}

func (z *zones) answer(id int, question *message.Read) {
	const slotWait = 20
	s := &z.sites[id]
	q, point, indexed := question.CutPoint()
	at := max(z.now, s.pausedTo) + s.roundTrip
	if !q.Early || s.released {
		at += s.barrier
	}
	if point.Slot > max(s.slot, s.reaches) {
		at += slotWait
	} else {
		s.slot = max(s.slot, point.Slot)
	}
	slot := s.slot
	if point.Slot != 0 {
		slot = min(slot, point.Slot)
	}
	result := valueAt(slot)
	if s.forged != "" {
		result = s.forged
	}
	if s.recanted != "" && point.Slot != 0 {
		result = s.recanted
	}
	result += string(make([]byte, z.padding))
	item := rows(0, 0, uint64(slot), result).Items[0]
	if len(result) > q.Longest(id) || s.withholds {
		item.Full, item.Result = false, nil
	}
	if s.declines != message.ReadRows && !point.Long {
		item = message.ReadItem{Kind: s.declines}
	}
	a := &message.ReadAnswer{Nonce: q.Nonce, Seq: s.slot, Items: slices.Repeat([]message.ReadItem{item}, len(q.Ops))}
	if q.Early && s.released {
		a.Items = append(a.Items, message.ReadItem{Kind: message.ReadRefused})
	} else if q.Early {
		a.MarkEarly()
	}
	if indexed {
		a.AnswerPoint(slot)
	}
	z.inbox = append(z.inbox, delivery{at, id, a})
}

// finish runs the session until so many queued reads have ended, and returns the first result without its padding.
func (z *zones) finish(reads int) string {
	z.t.Helper()
	began := z.now
	z.got, z.questions, z.out.Done = 0, nil, nil
	for len(z.out.Done) < reads {
		if !z.step() && len(z.out.Done) < reads {
			z.Clock(z.now+1, &z.out)
		}
	}
	z.took = z.now - began
	done := z.out.Done[0]
	if done.Outcome != OutcomeDone {
		z.t.Fatalf("the read ends with %+v", done)
	}
	return string(done.Result[:len(done.Result)-z.padding])
}

func (z *zones) pass(ticks message.Ticks) {
	for end := z.now + ticks; z.now < end; {
		if !z.step() {
			z.Clock(z.now+1, &z.out)
		}
	}
}

func (z *zones) get() string {
	z.t.Helper()
	z.Ask(Read{Token: 1, Op: []byte("op"), Deadline: z.now + 1000})
	return z.finish(1)
}

// write has a request answered in a slot.
func (z *zones) write(slot message.Seq) { z.reply(z.request(), slot) }

// request sends one, and returns its number.
func (z *zones) request() uint64 {
	z.Submit(1, []byte("op"), z.now+1000)
	z.Flush(new(ClientEffects))
	z.written = z.number
	return z.number
}

// reply ends a request with the replies of f+1 replicas.
func (z *zones) reply(number uint64, slot message.Seq) {
	var out ClientEffects
	var results wire.Writer
	message.EncodeResults(&results, []byte("done"))
	for from := range z.cfg.Size().Weak() {
		z.Receive(from, &message.Reply{Session: z.session, Number: number, Status: message.Done, Seq: slot,
			Digest: message.ResultDigest(results.B), Full: true, Result: results.B}, &out)
	}
	if len(out.Done) != 1 {
		z.t.Fatalf("the write ends with %+v", out.Done)
	}
}

// expect checks the last read.
func (z *zones) expect(what, got, want string, asked quorum.Set, ticks message.Ticks) {
	z.t.Helper()
	if got != want || z.got != asked || z.took != ticks {
		z.t.Errorf("%s: %q from replicas %06b after %d ticks, want %q from %06b after %d", what, got, z.got, z.took, want, asked, ticks)
	}
}
