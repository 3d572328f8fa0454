package client

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
	"github.com/tagma-db/tagma/wire"
)

const perRound = 256 // frames taken from the inbox in one round

// loop is what the one goroutine owns: the protocol core and the calls in it.
type loop struct {
	c        *Client
	core     *pbft.Client
	over     []*pbft.Client // ended sessions with requests still under way
	eff      pbft.ClientEffects
	calls    map[uint64]*call // in a core, by token; bounded by the callers
	held     []*call          // not yet in a core: too few replicas are connected
	token    uint64           // last used
	received []transport.Received
	answers  []readAnswer // to reads, in received
	news     []newsFrom   // likewise
	sends    transport.Batch
	askedAt  time.Time // when a replica was last asked for later epochs
	heard    bool      // a replica has sent a message for this cluster
	batcher  batcher
	linger   *time.Timer              // fires when the batcher stops waiting
	refusals map[int]pbft.ReplyStatus // by replica: the last "busy" or "refused" since a result came
}

func newLoop(c *Client) *loop {
	l := &loop{c: c, calls: map[uint64]*call{}, refusals: map[int]pbft.ReplyStatus{}, linger: time.NewTimer(time.Hour)}
	l.linger.Stop()
	l.core = l.session()
	return l
}

// session makes a core for a session that was never used before.
func (l *loop) session() *pbft.Client {
	return pbft.NewClient(l.c.Config(), pbft.ClientDefaults(), l.c.signer, l.c.keyspace, newSession())
}

func newSession() (id pbft.SessionID) {
	binary.BigEndian.PutUint64(id[:8], uint64(time.Now().UnixMilli()))
	if _, err := rand.Read(id[8:]); err != nil {
		panic("client: no random bytes: " + err.Error())
	}
	return id
}

func (l *loop) run() {
	defer close(l.c.done)
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	defer l.linger.Stop()
	running := true
	for {
		if wake := l.round(); wake != running {
			if running = wake; wake {
				ticker.Reset(tick)
			} else {
				ticker.Stop()
			}
		}
		select {
		case <-l.c.wake:
		case <-l.c.inbox.Ready():
		case <-ticker.C:
		case <-l.linger.C:
		case <-l.c.stop:
			l.fail()
			return
		}
	}
}

// round takes what came and what was handed in, and reports whether the clock
// is wanted.
func (l *loop) round() bool {
	now := pbft.Ticks(time.Since(l.c.began) / tick)
	l.received = l.c.inbox.Drain(l.received[:0], perRound)
	replies := l.sort(l.received)
	for _, core := range l.over {
		l.step(core, now, replies)
	}
	kept := l.over[:0]
	for _, core := range l.over {
		l.unsent(core) // what replicas left out, too
		if l.flush(core); l.eff.Wake {
			kept = append(kept, core)
		}
	}
	l.over = kept
	if l.c.strange.Swap(false) {
		l.askAll()
	}
	l.step(l.core, now, replies)
	l.batcher.answered(time.Now(), len(l.eff.Done))
	l.take(now)
	defer l.sends.Flush()
	if wait := l.batcher.linger(time.Now(), l.core.Queued()); wait > 0 {
		l.linger.Reset(wait)
		return true
	}
	l.linger.Stop()
	l.flush(l.core)
	if l.eff.Ended {
		l.renew()
	}
	return l.eff.Wake || len(l.over) > 0 || len(l.held) > 0
}

type reply struct {
	from int
	*pbft.Reply
}

type readAnswer struct {
	from int
	*pbft.ReadAnswer
}

type newsFrom struct {
	from int
	*pbft.News
}

// sort takes apart what came from the inbox.
func (l *loop) sort(received []transport.Received) (replies []reply) {
	clear(l.answers)
	l.answers, l.news = l.answers[:0], l.news[:0]
	for _, r := range received {
		m := l.c.members.Load()
		from, ok := m.index[r.From.Key()]
		if !ok {
			continue
		}
		f, err := wire.Decode(r.Frame)
		if err != nil {
			continue
		}
		x, err := pbft.Decode(m.cfg, f)
		if errors.Is(err, pbft.ErrScope) {
			l.elsewhere(f)
		}
		if err != nil {
			continue
		}
		l.heard = true
		if e, ok := x.Epochs(); ok && l.follow(e) { // what members said before is not counted with what others say now
			replies, l.answers, l.news = nil, l.answers[:0], l.news[:0]
		}
		if x.Author() != from {
			continue
		}
		if p, ok := x.Reply(); ok {
			if !l.c.surveyed(reply{from, p}) {
				replies = append(replies, reply{from, p})
			}
		} else if a, ok := x.ReadAnswer(); ok {
			if !l.c.queries.deliver(readAnswer{from, a}) {
				l.answers = append(l.answers, readAnswer{from, a})
			}
		} else if a, ok := x.News(); ok {
			l.news = append(l.news, newsFrom{from, a})
		} else if p, ok := x.Report(); ok {
			l.c.probed(from, p)
		}
	}
	return replies
}

// take moves calls from the queue into the core, once enough replicas are
// connected to answer them; before that their deadlines are kept here.
func (l *loop) take(now pbft.Ticks) {
	l.c.mu.Lock()
	l.batcher.arrived(len(l.c.queue))
	l.held = append(l.held, l.c.queue...)
	clear(l.c.queue) // what is done needs no room
	l.c.queue = l.c.queue[:0]
	left := l.c.left
	l.c.left = nil
	l.c.mu.Unlock()
	if len(left) > 0 {
		l.leave(left)
	}
	if len(l.held) == 0 {
		return
	}
	weak := l.c.Config().Size().Weak()
	count, settled := l.c.connected()
	if count >= weak && (settled || count == len(l.c.members.Load().links)) {
		for _, k := range l.held {
			l.token++
			l.calls[l.token], k.token = k, l.token
			switch {
			case k.watch != nil:
				l.watch(k)
			case k.read:
				l.core.Read(l.token, k.op, k.exact, k.deadline)
			default:
				l.core.Submit(l.token, k.op, k.deadline)
			}
		}
		l.held = nil
		return
	}
	l.askAll()
	l.held = slices.DeleteFunc(l.held, func(k *call) bool {
		if k.deadline <= now {
			k.done <- outcome{err: notDone("not sent: "+l.c.reachable(), l.c.unreached(weak))}
		}
		return k.deadline <= now
	})
}

// leave ends calls that were cancelled. What was not sent yet is forgotten.
func (l *loop) leave(left []*call) {
	for _, k := range left {
		k.left = true
	}
	l.held = slices.DeleteFunc(l.held, func(k *call) bool { return k.left })
	l.core.Cancel(func(token uint64) bool {
		gone := l.calls[token].left
		if gone {
			delete(l.calls, token)
		}
		return gone
	})
	for _, k := range left {
		err := notDone("cancelled before it was sent", "")
		if l.calls[k.token] == k {
			err = unknown("cancelled after it was sent")
		}
		select {
		case k.done <- outcome{err: err}:
		default: // it has ended just now
		}
	}
}

// watch lets a call wait in place of the one that does.
func (l *loop) watch(k *call) {
	token := l.token
	if k.leave {
		delete(l.calls, token)
		token = 0
	}
	if old := l.core.Watch(token, *k.watch); old != 0 {
		l.calls[old].done <- outcome{err: notDone("another call is already waiting for changes to the keyspace", "share one call's result between the callers")}
		delete(l.calls, old)
	}
}

// step gives one core the time and what came.
func (l *loop) step(core *pbft.Client, now pbft.Ticks, replies []reply) {
	l.eff.Reset()
	core.Clock(now, &l.eff)
	for _, p := range replies {
		if !p.Status.Definite() {
			l.refusals[p.from] = p.Status
		}
		core.Receive(p.from, p.Reply, &l.eff)
	}
	for _, a := range l.answers {
		core.ReceiveRead(a.from, a.ReadAnswer, &l.eff)
	}
	for _, a := range l.news {
		core.ReceiveNews(a.from, a.News, &l.eff)
	}
	l.apply()
}

// flush lets one core send what waits in it.
func (l *loop) flush(core *pbft.Client) {
	l.eff.Reset()
	core.Flush(&l.eff)
	l.apply()
}

// apply carries out what a core decided.
func (l *loop) apply() {
	for _, s := range l.eff.Sends {
		for id, link := range l.c.members.Load().links {
			if s.To == pbft.ToAll || s.To == id {
				l.sends.Send(link, s.Frame.Raw()) // a lost frame is sent again by the core
			}
		}
	}
	for _, a := range l.eff.Accused {
		l.c.mu.Lock()
		l.c.suspects[a.Replica] = true
		l.c.mu.Unlock()
	}
	for _, d := range l.eff.Done {
		l.complete(d)
	}
}

// renew opens a session in place of one that is over.
func (l *loop) renew() {
	old := l.core
	l.core = l.session()
	l.unsent(old)
	l.over = append(l.over, old)
	l.c.signal()
}

// unsent takes back what an ended session does not send any more.
func (l *loop) unsent(core *pbft.Client) {
	core.Unsent(func(token uint64, _ []byte, _ pbft.Ticks) {
		l.held = append(l.held, l.calls[token])
		delete(l.calls, token)
	})
}

// complete ends a call as the core says.
func (l *loop) complete(d pbft.Completion) {
	k := l.calls[d.Token]
	delete(l.calls, d.Token)
	if k.left {
		return
	}
	if d.Outcome == pbft.OutcomeDone {
		clear(l.refusals)
		if d.Read {
			l.c.agreed.Add(1)
		} else if k.read {
			l.c.ordered.Add(1)
		}
		k.done <- outcome{result: d.Result, read: d.Read, version: d.Version}
		return
	}
	if d.Outcome == pbft.OutcomeNotDone && d.Status == pbft.Expired && !k.again {
		k.again = true // definite, so it may be sent again in another session
		l.held = append(l.held, k)
		return
	}
	k.done <- outcome{err: l.failure(k, d)}
}

func (l *loop) failure(k *call, d pbft.Completion) *Error {
	e := &Error{Outcome: d.Outcome}
	switch {
	case d.Outcome == pbft.OutcomeNotDone && d.Status == pbft.Busy:
		e.Cause = "not sent in time: earlier operations are still pending (" + l.c.reachable() + ")"
		e.Next = "try again, with a longer timeout if the cluster is busy; see `tagma status`"
	case d.Outcome == pbft.OutcomeNotDone && d.Status == pbft.Refused:
		e.Cause = fmt.Sprintf("timed out waiting for %d matching replies: %s", l.c.Config().Size().Quorum(), l.c.reachable())
		e.Next = "read again, with a longer timeout if the cluster is busy; see `tagma status`"
	case d.Status == pbft.NoSpace:
		e.Err = ErrNoSpace
		e.Cause = "no space: the disks of too many replicas are full"
		e.Next = "free disk space, or delete keys and compact; see `tagma status`"
	case d.Status == pbft.OverQuota:
		e.Err, e.Cause = ErrQuota, "no space: the operation would exceed the keyspace's quota"
		e.Next = "delete keys and compact, or raise the quota with `tagma config set keyspace-quota`"
	case d.Status == pbft.TooLarge:
		e.Err, e.Cause = ErrTooLarge, fmt.Sprintf("the operation has %d bytes, which is above the cluster's limit", len(k.op))
		e.Next = "split it, or raise the limit with `tagma config set max-request-bytes`"
	case d.Status == pbft.Denied:
		e.Cause = "this key may not use the cluster"
		e.Next = "use the client directory that `tagma init` made"
	case d.Status == pbft.Expired:
		e.Cause = "the session could not be opened or has expired"
		e.Next = "check this computer's clock"
	case d.Status == pbft.TooOld || d.Status == pbft.Reused:
		e.Outcome = pbft.OutcomeUnknown
		e.Cause = "the request was executed or permanently rejected, and its result is no longer cached"
	default:
		e.Cause = "timed out waiting for the replicas to agree: " + l.c.reachable() + l.refused()
		e.Next = "see `tagma status`"
	}
	switch {
	case e.Outcome != pbft.OutcomeUnknown:
	case k.read && !k.mayWrite: // ordered or not, it changes nothing
		e.Outcome, e.Next = pbft.OutcomeNotDone, "read again, with a longer timeout if the cluster is busy; see `tagma status`"
	case e.Next == "":
		e.Next = unknownAdvice
	default:
		e.Next = unknownAdvice + "; " + e.Next
	}
	if up, _ := l.c.connected(); !l.heard && up >= l.c.Config().Size().Quorum() {
		e.Next += "; no replica has answered this client yet: check that its " + GenesisFile + " has the same content as the nodes'"
	}
	return e
}

// refused says what replicas answered that hold the request back.
func (l *loop) refused() string {
	busy, refused := 0, 0
	for _, status := range l.refusals {
		if status == pbft.Busy {
			busy++
		} else {
			refused++
		}
	}
	switch {
	case refused > 0:
		return fmt.Sprintf("; %d refuse new sessions of this key for now", refused)
	case busy > 0:
		return fmt.Sprintf("; %d are busy", busy)
	}
	return ""
}

// fail ends all calls: the client closes.
func (l *loop) fail() {
	l.c.mu.Lock()
	l.c.closed = true
	unsent := append(l.held, l.c.queue...)
	l.c.queue = nil
	l.c.mu.Unlock()
	for _, core := range append(l.over, l.core) {
		core.Unsent(func(token uint64, _ []byte, _ pbft.Ticks) {
			unsent = append(unsent, l.calls[token])
			delete(l.calls, token)
		})
	}
	for _, k := range unsent {
		k.done <- outcome{err: errClosed}
	}
	for _, k := range l.calls {
		k.done <- outcome{err: unknown("the client was closed after the operation was sent")}
	}
}
