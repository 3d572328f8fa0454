package session

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	listSeq    = 10 // the slot at which a list begins
	truePage   = "true page"
	forgedPage = "forged page"
)

// replica is how one answers every question. The zero value is silent.
type replica struct {
	seq    message.Seq
	result string
}

// lister is a session that has read the first page of a list from correct replicas.
type lister struct {
	*Client
	t        *testing.T
	out      ClientEffects
	horizon  Horizon
	replicas []replica
	reverse  bool // the replicas answer in descending order
	sent     int  // questions for the last page, one for each replica that got one
}

// newLister lets skip decide which replicas are asked first.
func newLister(t *testing.T, n, skip int) *lister {
	w := newWorld(n)
	l := &lister{Client: NewClient(w.cfg, ClientDefaults(), w.client, []byte("k"), message.SessionID{1}), t: t,
		replicas: slices.Repeat([]replica{{listSeq, truePage}}, n)}
	for range skip + 1 {
		l.horizon = Horizon{}
		l.page()
	}
	return l
}

// page reads the next page. It returns "" if that is ordered.
func (l *lister) page() string {
	l.Ask(Read{Token: 1, Op: []byte("op"), Deadline: l.now + 10_000, Page: true, After: l.horizon})
	l.out.Reset()
	for l.sent = 0; len(l.out.Done) == 0; {
		if l.Flush(&l.out); len(l.out.Sends) == 0 {
			l.Clock(l.now+1, &l.out)
		}
		sends := l.out.Sends
		l.out.Sends = nil
		if l.InFlight() > 0 {
			return ""
		}
		l.answer(sends)
	}
	if l.out.Done[0].Outcome != OutcomeDone {
		l.t.Fatalf("the page ends with %+v", l.out.Done[0])
	}
	l.horizon = l.out.Done[0].Horizon
	return string(l.out.Done[0].Result)
}

func (l *lister) answer(sends []message.Send) {
	for id := range l.replicas {
		if l.reverse {
			id = len(l.replicas) - 1 - id
		}
		for _, s := range sends {
			if s.To != id && s.To != message.ToAll {
				continue
			}
			m, err := message.Decode(l.cfg, s.Frame)
			if err != nil {
				l.t.Fatal(err)
			}
			q, _ := m.Read()
			r := l.replicas[id]
			if l.sent++; r.result == "" {
				continue
			}
			a := rows(q.Nonce, r.seq, 1, r.result)
			if q.Longest(id) < message.MaxResult {
				a.Items[0].Full, a.Items[0].Result = false, nil
			}
			l.ReceiveRead(id, a, &l.out)
		}
	}
}

func TestLaterPagesAskFPlusOne(t *testing.T) {
	for n, weak := range map[int]int{1: 1, 4: 2, 7: 3} {
		l := newLister(t, n, 0)
		if l.sent != n {
			t.Errorf("%d of %d replicas are asked for the first page", l.sent, n)
		}
		for range 2 * quiet {
			if got := l.page(); got != truePage || l.sent != weak || l.now != 0 {
				t.Fatalf("n = %d: %q from %d replicas after %d ticks", n, got, l.sent, l.now)
			}
		}
	}
}

// Whichever replicas are asked first, a liar gets no page accepted, not even with the help of
// a correct replica whose state is from before the list, such as that of a deleted keyspace.
func TestLiarCannotForgeALaterPage(t *testing.T) {
	lies := []replica{{listSeq, forgedPage}, {listSeq - 1, forgedPage}, {1 << 60, forgedPage}, {}}
	others := []replica{{listSeq, truePage}, {listSeq - 1, forgedPage}, {listSeq - 1, "future revision"}, {}}
	for run := range 4 * 3 * 2 {
		liar, other, reverse := run%4, (run%4+1+run/4%3)%4, run >= 12
		for _, lie := range lies {
			for i, second := range others {
				l := newLister(t, 4, 0)
				l.replicas[liar], l.replicas[other], l.reverse = lie, second, reverse
				name := fmt.Sprintf("replica %d says %v and replica %d %v", liar, lie, other, second)
				for range 4 {
					if got := l.page(); got == "" && i > 0 {
						break // two replicas in turn have failed to send the result
					} else if got != truePage {
						t.Fatalf("I8: %s: the page is %q", name, got)
					}
					if slices.ContainsFunc(l.out.Accused, func(a Accusation) bool { return a.Replica != liar }) {
						t.Fatalf("I6: %s: accused %v", name, l.out.Accused)
					}
				}
			}
		}
	}
}

func TestTwoLiarsOfSevenCannotForgeALaterPage(t *testing.T) {
	for skip := range 7 {
		l := newLister(t, 7, skip)
		l.replicas[0].result, l.replicas[1].result = forgedPage, forgedPage
		if got := l.page(); got != truePage {
			t.Errorf("I8: the page is %q", got)
		}
	}
}

// A mismatch costs no waiting, and silence costs it once. Later pages go to other replicas.
func TestFaultyReplicaIsNotAskedFirstAgain(t *testing.T) {
	for _, fault := range []replica{{listSeq, forgedPage}, {listSeq - 1, truePage}, {}} {
		for skip := range 4 {
			l, retried := newLister(t, 4, skip), 0
			l.replicas[0] = fault
			for range 2 * quiet {
				if got := l.page(); got != truePage {
					t.Fatalf("%v: the page is %q", fault, got)
				}
				if l.sent > 2 {
					retried++
				}
			}
			if retried != 1 || (l.now > 0) != (fault.result == "") || l.now > pageRetries*l.p.Retry {
				t.Errorf("%v: %d pages needed more replicas, which took %d ticks", fault, retried, l.now)
			}
		}
	}
}

// A liar that claims a far slot for the first page only makes the next one need a quorum.
func TestInflatedHorizonNeedsAQuorum(t *testing.T) {
	l := newLister(t, 4, 0)
	l.replicas[0].seq, l.horizon = 1<<60, Horizon{}
	l.page()
	l.replicas[0].result = forgedPage
	if got := l.page(); got != truePage || l.sent < 4 || l.horizon.seq != listSeq {
		t.Errorf("%q from %d replicas, with horizon %d", got, l.sent, l.horizon.seq)
	}
}

// The slots of the group to which a keyspace has moved say nothing about the first page.
func TestLaterPageNeedsAQuorumAfterAMove(t *testing.T) {
	for _, underWay := range []bool{false, true} {
		l := newLister(t, 4, 0)
		next := *l.cfg
		next.Group++
		l.out.Reset()
		if l.Ask(Read{Token: 1, Op: []byte("op"), Deadline: 10_000, Page: true, After: l.horizon}); underWay {
			l.Flush(&l.out)
			l.out.Reset()
		}
		l.Follow(&next)
		l.Clock(1, &l.out)
		l.Flush(&l.out)
		l.replicas = []replica{{1000, forgedPage}, {1000, forgedPage}, {}, {}}
		if l.answer(l.out.Sends); l.sent != 2*4 || len(l.out.Done) > 0 || l.reads[0].agreed == message.ResultDigest([]byte(forgedPage)) {
			t.Errorf("I8: %d questions, and f+1 answers end the page: %+v", l.sent, l.out.Done)
		}
	}
}

// A stale replica can agree with the first page by chance, and a liar can claim its slot.
// Neither lowers the horizon, wherever they stand among the answers.
func TestHorizonIsNotLoweredByStaleAnswers(t *testing.T) {
	for run := range 4 * 2 {
		l, stale, liar := newLister(t, 4, 0), run%4, (run+1)%4
		l.replicas[stale].seq, l.replicas[liar].seq = listSeq-1, listSeq-1
		l.horizon, l.reverse = Horizon{}, run >= 4
		if l.page(); l.horizon.seq != listSeq {
			t.Errorf("I8: replicas %d and %d lower the horizon to %d", stale, liar, l.horizon.seq)
		}
	}
}
