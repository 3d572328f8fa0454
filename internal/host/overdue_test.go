package host

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
)

// sizedRows writes so many rows of one size for each operation of eight bytes.
type sizedRows struct{ count, size int }

func (m sizedRows) Execute(rows machine.Rows, call machine.Call) []byte {
	for i := 0; i < m.count && len(call.Op) == 8; i++ {
		rows.Set(fmt.Appendf(nil, "sized/%x/%d", call.Op, i), make([]byte, m.size))
	}
	return nil
}

// slowDownlink carries the answers to replica 3's fetches. Their senders share its rate equally.
type slowDownlink struct {
	*squad
	rate    int // bytes per tick
	queues  [3][]letter
	arrived [3]int // bytes of the first in each queue
	carried int
	drop    func(x letter) bool // may be nil
}

// newSlowDownlink returns a group whose replica 3 needs a state transfer for twelve operations.
func newSlowDownlink(t *testing.T, rows sizedRows, rate int) *slowDownlink {
	l := &slowDownlink{squad: newSquad(t), rate: rate}
	for _, m := range l.all {
		m.host.exec.Machine = rows
	}
	l.all[3].cut = true
	for i := range uint64(12) {
		l.ask([]byte("space"), binary.BigEndian.AppendUint64(nil, i), l.client)
		l.run(300) // to a stable checkpoint
	}
	for _, m := range l.all[:3] {
		flushed, err := m.rows.Flush()
		if err != nil {
			t.Fatal(err)
		}
		m.log.records = m.host.Carry(flushed)
		m.start(false, nil)
		m.host.exec.Machine = rows
	}
	l.run(300)
	l.lost = func(x letter) bool {
		if message.Kind(x.frame.Kind) != message.KindStateBlob {
			return false
		}
		if l.drop == nil || !l.drop(x) {
			l.queues[x.frame.Author] = append(l.queues[x.frame.Author], x)
		}
		return true
	}
	l.all[3].host.stateSync.basic = newLone(t).host.stateSync.basic // as on a node
	l.all[3].cut = false
	l.all[3].host.LinkUp(message.ToAll)
	return l
}

func (l *slowDownlink) tick() {
	var busy []int
	for from, q := range l.queues {
		if len(q) > 0 {
			busy = append(busy, from)
		}
	}
	for _, from := range busy {
		x := l.queues[from][0]
		if l.arrived[from] += l.rate / len(busy); l.arrived[from] >= len(x.frame.Raw()) {
			l.queues[from], l.arrived[from] = l.queues[from][1:], 0
			l.carried += len(x.frame.Raw())
			l.give(x)
		}
	}
	l.run(1)
}

// finish requires the transfer to store every row within so many ticks, and to blame nobody.
func (l *slowDownlink) finish(limit int, each func(tick int)) {
	l.t.Helper()
	late := l.all[3].host
	for ticks := 0; late.Transfers().Installed == 0; ticks++ {
		if ticks == limit {
			l.t.Fatalf("I9: no state after %d ticks and %d bytes: %+v", ticks, l.carried, late.Transfers())
		}
		l.tick()
		each(ticks)
		if x := late.stateSync.transfer; x != nil && slices.ContainsFunc(x.sources, func(s source) bool { return s.lied || len(s.overdue) > maxOverdue }) {
			l.t.Fatalf("I6, I7: a source is blamed, or has too many overdue fetches: %+v", x.sources)
		}
	}
	if got, want := countRows(l.all[3]), countRows(l.all[0]); got != want || want == 0 {
		l.t.Errorf("%d of %d rows are stored", got, want)
	}
}

// countRows returns the number of stored rows that sizedRows has written.
func countRows(m *seat) (n int) {
	m.rows.Scan([]byte{engine.SpaceRows}, []byte{engine.SpaceRows + 1}, func(key, _ []byte) bool {
		if bytes.Contains(key, []byte("sized/")) {
			n++
		}
		return true
	})
	return n
}

// At 240 kbit/s every long answer is overdue, and takes longer than sources keep an unused state.
func TestTransferUsesASlowLinkWell(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const rate = 300
	for _, rows := range []sizedRows{{3000, 10}, {300, 1000}, {1, 600 << 10}} {
		fast := newSlowDownlink(t, rows, 1<<20)
		fast.finish(500, func(int) {})
		for _, fault := range []string{"a silent source", "new checkpoints", "a bare host"} {
			t.Run(fmt.Sprint(rows.size, " bytes and ", fault), func(t *testing.T) {
				l := newSlowDownlink(t, rows, rate)
				l.all[3].host.stateSync.basic = fault == "a bare host"
				l.drop = func(x letter) bool { return fault == "a silent source" && x.frame.Author == 1 }
				l.finish(fast.carried/rate*3/2, func(tick int) {
					if fault == "new checkpoints" && tick%400 == 0 {
						l.put("x")
					}
				})
			})
		}
	}
}

// At 80 kbit/s, even an answer that does not count as long misses its timeout.
func TestHostWithAFoundingAcceptsLateShortAnswers(t *testing.T) {
	l := newSlowDownlink(t, sizedRows{1, 2000}, 100)
	l.finish(2000, func(int) {})
}

func TestTransferOutlastsTheLossOfAllAnswers(t *testing.T) {
	t.Parallel()
	const outage = 30_000 // ticks, in which each source has more than maxOverdue timeouts
	l := newSlowDownlink(t, sizedRows{4, 200 << 10}, 1<<20)
	end := l.now + outage
	l.drop = func(letter) bool { return l.all[3].host.Transfers().Rows > 0 && l.now < end }
	l.finish(outage+2500, func(int) {})
}

func TestKeepAliveHoldsAStateAndTakesNoPlaceInTheQueue(t *testing.T) {
	l, first := pinned(t)
	s := &l.host.serving
	for range 10 {
		l.now += holdTime
		l.round()
		s.busy = true
		if s.queueFetch(fetch{from: 0, in: l.cfg, StateFetch: &message.StateFetch{ID: keepAliveID, Seq: first, Part: message.StateHead}}) || len(s.queue) > 0 {
			t.Fatal("a keep-alive counts as queued")
		}
		if l.host.state.checkpoints.retire(l.now); !l.host.Holds(first) {
			t.Fatal("the state was released")
		}
	}
}

// A faulty source on a fast link answers with one row whenever that overtakes a correct source's answer.
func TestPartialAnswersDoNotVoidThoseOfOtherSources(t *testing.T) {
	t.Parallel()
	const rate, liar = 100, 0
	l := newSlowDownlink(t, sizedRows{50, 1000}, rate)
	late, held := l.all[3].host, map[uint64]letter{}
	l.drop = func(x letter) bool {
		if x.frame.Author != liar || late.stateSync.transfer == nil || !late.stateSync.transfer.hasTrees {
			return false
		}
		b := l.blob(x)
		b.Items = b.Items[:min(1, len(b.Items))]
		x.frame = b.Frame(late.cfg, liar)
		held[b.ID] = x
		return true
	}
	l.finish(3*12*50*1000/rate, func(int) { // three times what the rows need
		if x := late.stateSync.transfer; x != nil {
			for _, a := range append(x.overdue(), x.asks...) {
				if answer, ok := held[a.id]; ok && a.batch != nil && a.batch.fetches > 1 {
					l.give(answer)
				}
			}
		}
	})
}

func TestOnlyItsSourceAnswersAFetch(t *testing.T) {
	a := &ask{id: 7, to: 1}
	x := &transfer{sources: make([]source, 4), asks: []*ask{a}}
	if x.answered(2, &message.StateBlob{ID: a.id}) != nil {
		t.Error("I6: one source can answer for another, which would be blamed")
	}
	if x.answered(1, &message.StateBlob{ID: a.id}) != a {
		t.Error("the source's own answer is refused")
	}
}

func TestLateAnswerDoesNotClearALiar(t *testing.T) {
	t.Parallel()
	l := newSlowDownlink(t, sizedRows{1, 10}, 1<<20)
	late := l.all[3].host
	for ticks := 0; len(l.queues[0]) == 0 || len(late.stateSync.transfer.sources[0].overdue) == 0; ticks++ {
		if l.run(1); ticks == 1000 {
			t.Fatal("no answer is overdue")
		}
	}
	liar := &late.stateSync.transfer.sources[0]
	liar.lied = true
	if l.give(l.queues[0][0]); !liar.lied {
		t.Error("a correct answer has made a liar a source again")
	}
}

// An answer that a partition has delayed for an hour must not keep its source idle for two.
func TestRestOfASourceIsBounded(t *testing.T) {
	for took, want := range map[message.Ticks]message.Ticks{0: minRest, 1000: 2000, 360_000: 4000} {
		if got := (&source{took: took}).rest(&ask{size: askSize}); got != want {
			t.Errorf("after a latency of %d ticks it rests for %d, want %d", took, got, want)
		}
	}
}

// One source holds each answer until just before its timeout.
func TestTransferAvoidsASourceThatTricklesInTime(t *testing.T) {
	t.Parallel()
	l := newSlowDownlink(t, sizedRows{4, 200 << 10}, 20<<10)
	held, asked := map[message.Ticks][]letter{}, 0
	l.drop = func(x letter) bool {
		if x.frame.Author == 0 {
			due := l.now + askTime - 5
			held[due], asked = append(held[due], x), asked+1
		}
		return x.frame.Author == 0
	}
	l.finish(2000, func(int) {
		for _, x := range held[l.now] {
			l.give(x)
		}
	})
	if asked > askEach {
		t.Errorf("the slow source was asked %d times", asked)
	}
}

func TestShortFetchesBackOff(t *testing.T) {
	for least, fail := range map[message.Ticks]func(*transfer){
		askTime: func(x *transfer) { x.take(&ask{}, &message.StateBlob{}) },
		minRest: func(x *transfer) {
			x.asks = []*ask{{}, {}}
			x.expire()
		},
	} {
		x := &transfer{sources: make([]source, 4)}
		for range 2 {
			for _, factor := range []message.Ticks{1, 2, 4, 4} {
				fail(x)
				if pause := x.sources[0].avoid - x.now; pause != factor*least {
					t.Fatalf("the pause is %d ticks, want %d", pause, factor*least)
				}
				x.now = x.sources[0].avoid
			}
			x.take(&ask{part: message.StateHead}, &message.StateBlob{Items: [][]byte{nil}}) // an answer starts it over
		}
	}
}
