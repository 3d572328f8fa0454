package conn

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
)

// loop is one keyspace's protocol core and the calls in it. The router runs it.
type loop struct {
	r         *Router
	s         *Keyspace
	m         *Members // whose answers the cores count
	core      *session.Client
	over      []*session.Client // ended sessions with requests still under way
	orderedAt int64             // wall clock, in milliseconds, when core was opened or last had a request executed
	eff       session.ClientEffects
	calls     map[uint64]*Call // in a core, by token; bounded by the callers
	held      []*Call          // not yet in a core: they wait for links, the route or the policy
	token     uint64           // last used
	watching  uint64           // token of the last watch
	replies   []reply          // received in this round
	answers   []readAnswer     // likewise
	news      []newsFrom       // likewise
	advanced  bool             // an operation was answered since postpone ran
	postponed message.Ticks    // when that was
	patient   bool             // a call could be postponed since no call was under way
	obstacles obstacles
	lookup    lookup
	policy    *directory.Policy // against which calls was last checked
	losses    uint64            // Router.losses as last seen
	joining   bool              // m is new, and its links may not be made yet
	connects  []connection      // by seat: as last seen
	missed    bool              // frames were sent while they were not

	coordinator *route.Coordinator
	via         *Peer // the coordinator in use; nil: frames go to the members

	listed    bool                 // in Router.loops
	active    bool                 // in Router.active
	dirty     bool                 // it has new input
	unflushed bool                 // it may have something to send
	busy      bool                 // it wants the clock
	now       message.Ticks        // of its last round
	idleAt    [callKinds]time.Time // when it last had no such call in flight
}

func newLoop(s *Keyspace) *loop {
	l := &loop{r: s.Router, s: s, m: s.resolve(), calls: map[uint64]*Call{}, obstacles: newObstacles(), lookup: newLookup(), losses: s.Router.losses}
	l.core, l.coordinator = l.session(), route.NewCoordinator(l.r.Signer, auth.Ed25519{}, l.lookup.nonce)
	return l
}

// keepAliveRetry is the first pause before a renewal is sent again. The primary may hold one for 120 ms.
const keepAliveRetry = 25

// session makes a core for a session that was never used before.
func (l *loop) session() *session.Client {
	id := newSession()
	l.orderedAt, l.obstacles.sessionOpen = id.Opened(), false
	params := session.ClientDefaults()
	if l.s.keepAlives != NoKeepAlives {
		params.Retry = keepAliveRetry
	}
	core := session.NewClient(l.m.Config, params, l.r.sessionSigner(), l.s.Name, id)
	core.Relay(l.via != nil)
	l.share(core)
	core.ShareResults()
	core.AcceptTentative()
	if l.s.bulk {
		core.Bulk()
	}
	if l.s.keepAlives != UntimedKeepAlives {
		core.RepeatOnLoss()
	}
	return core
}

// share gives a session what it has in common with the others of its group. A renewal must not wait behind their writes.
func (l *loop) share(core *session.Client) {
	core.ShareTiming(&l.m.timing)
	core.ShareRecency(l.m.recency)
	if l.s.keepAlives == NoKeepAlives {
		core.ShareWindow(&l.m.window)
	}
}

func newSession() (id message.SessionID) {
	binary.BigEndian.PutUint64(id[:8], uint64(time.Now().UnixMilli()))
	if _, err := rand.Read(id[8:]); err != nil {
		panic("client: no random bytes: " + err.Error())
	}
	return id
}

// round takes what came and what was handed in, and reports whether the clock
// is wanted. Router.flush sends what follows from it.
func (l *loop) round(now message.Ticks) bool {
	if time.Now().UnixMilli()-l.orderedAt > sessionIdle.Milliseconds() {
		l.renew() // a request that is resent to an expired session would have an unknown outcome
	}
	replies := l.replies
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
	l.step(l.core, now, replies)
	clear(l.replies)
	clear(l.answers)
	l.replies, l.answers, l.news = l.replies[:0], l.answers[:0], l.news[:0]
	l.postpone(now)
	l.take(now)
	l.enforce()
	steering := l.steer(now)
	l.shareRoundTrips()
	l.unflushed = true
	return steering || len(l.over) > 0 || len(l.held) > 0
}

// postpone restarts the timeout of calls that wait behind others, as long as those are being
// answered. The timeout is meant for a cluster that does not answer; see Router.Soon.
func (l *loop) postpone(now message.Ticks) {
	if l.patient = l.patient && len(l.calls) > 0; !l.patient || !l.advanced || now == l.postponed {
		return
	}
	l.advanced, l.postponed = false, now
	l.core.Postpone(func(token uint64) message.Ticks {
		k := l.calls[token]
		k.deadline = max(k.deadline, min(k.limit, now+message.Ticks(l.r.Timeout/Tick)))
		return k.deadline
	})
}

type reply struct {
	from int
	*message.Reply
}

type readAnswer struct {
	from int
	*message.ReadAnswer
}

type newsFrom struct {
	from int
	*message.News
}

// take moves calls from the queue into the core, once enough replicas are
// connected to answer them; before that their deadlines are kept here.
func (l *loop) take(now message.Ticks) {
	l.r.mu.Lock()
	l.noteArrivals(l.s.queue)
	l.held = append(l.held, l.s.queue...)
	clear(l.s.queue) // what is done needs no room
	l.s.queue = l.s.queue[:0]
	left := l.s.left
	l.s.left = nil
	l.r.mu.Unlock()
	if len(left) > 0 {
		l.leave(left)
	}
	if l.coordinate(now); len(l.held) == 0 {
		return
	}
	ready := l.sendable() && l.r.version.passes(l)
	l.held = slices.DeleteFunc(l.held, func(k *Call) bool { return k.left || l.admit(k, now, ready) })
	if !ready && len(l.held) > 0 {
		l.r.askEpochs(l.m)
	}
}

// admit starts or ends a held call, and reports whether it did.
func (l *loop) admit(k *Call, now message.Ticks, ready bool) bool {
	var err error
	switch denial, tooOld := l.forbidden(k), l.r.version.refusal(); {
	case k.locate:
		if k.deadline > now && !l.located(now) {
			return false
		}
	case tooOld != nil:
		err = tooOld
	case denial != nil && l.confirmed(now):
		err = denial
	case denial == nil && ready && k.reach:
		if l.via != nil {
			err = l.notSent()
		}
	case denial == nil && ready:
		l.start(k)
		return true
	case k.deadline > now:
		return false
	case ready:
		err = denial
	default:
		err = l.notSent()
	}
	k.done <- Outcome{Err: err}
	return true
}

// start puts a call into the core.
func (l *loop) start(k *Call) {
	l.token++
	l.calls[l.token], k.token, k.started = k, l.token, l.now
	k.startedAt = l.r.roundBegan
	l.patient = l.patient || k.limit > k.deadline
	switch {
	case k.watch != nil:
		l.watch(k)
	case l.via != nil && k.Short: // its result needs no window
		l.core.Submit(l.token, k.Op, k.deadline)
	case k.Read:
		l.read(k)
	default:
		l.core.Submit(l.token, k.Op, k.deadline)
	}
}

// leave ends calls that were cancelled. What was not sent yet is forgotten.
func (l *loop) leave(left []*Call) {
	for _, k := range left {
		k.left = true
	}
	l.held = slices.DeleteFunc(l.held, func(k *Call) bool { return k.left })
	l.core.Cancel(func(token uint64) bool {
		gone := l.calls[token].left
		if gone {
			delete(l.calls, token)
		}
		return gone
	})
	for _, k := range left {
		if sent := l.calls[k.token] == k; k.expired && k.denial == nil {
			k.end(l.timedOut(k, sent))
		} else {
			k.end(k.abandoned(sent))
		}
	}
}

// end fails a call, unless it has just ended.
func (k *Call) end(err error) {
	select {
	case k.done <- Outcome{Err: err}:
	default:
	}
}

var errWatchReplaced = notDone("share one call's result between the callers", "another call is already waiting for changes to the keyspace")

// watch lets a call wait in place of the one that does.
func (l *loop) watch(k *Call) {
	token := l.token
	if k.leave {
		delete(l.calls, token)
		token = 0
	}
	l.watching = token
	if old := l.core.Watch(token, *k.watch); old != 0 {
		l.calls[old].done <- Outcome{Err: errWatchReplaced}
		delete(l.calls, old)
	}
}

// step gives one core the time and what came.
func (l *loop) step(core *session.Client, now message.Ticks, replies []reply) {
	l.eff.Reset()
	core.Clock(now, &l.eff)
	for _, p := range replies {
		if !p.Status.Definite() && p.Status != message.Tentative {
			l.obstacles.replies[p.from] = p.Status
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
func (l *loop) flush(core *session.Client) {
	l.eff.Reset()
	core.Flush(&l.eff)
	l.apply()
}

// apply carries out what a core decided.
func (l *loop) apply() {
	for i, s := range l.eff.Sends {
		switch {
		case l.via != nil && i > 0 && s.Frame == l.eff.Sends[i-1].Frame: // a coordinator sends to all
		case message.Kind(s.Frame.Kind) == message.KindRequest:
			l.r.requests = append(l.r.requests, outgoingRequest{s, l})
		default:
			l.transmit(s)
		}
	}
	for _, a := range l.eff.Accused {
		l.r.suspects[l.m.Config.Members[a.Replica]] = true
	}
	for _, d := range l.eff.Done {
		l.complete(d)
	}
	clear(l.eff.Done) // the reused list would keep the results in memory
}

// renew opens a session in place of one that is over.
func (l *loop) renew() {
	old := l.core
	l.core = l.session()
	l.unsent(old)
	l.over = append(l.over, old)
	tell(l.r.wake)
}

// unsent takes back what an ended session does not send any more.
func (l *loop) unsent(core *session.Client) {
	core.Unsent(func(token uint64, _ []byte, _ message.Ticks) {
		l.held = append(l.held, l.calls[token])
		delete(l.calls, token)
	})
}

// complete ends a call as the core says.
func (l *loop) complete(d session.Completion) {
	k := l.calls[d.Token]
	delete(l.calls, d.Token)
	l.advanced = l.advanced || d.Outcome == session.OutcomeDone && k.watch == nil
	if d.Outcome == session.OutcomeUnknown {
		l.coordinator.TimedOut()
	}
	if k.left {
		return
	}
	if d.Outcome == session.OutcomeDone {
		l.noteAnswer(k, d)
		l.obstacles.clear()
		l.m.serving.Store(true)
		l.r.search.refusal = ""
		if l.s.path.Answered(); !d.Read {
			l.orderedAt, l.obstacles.sessionOpen = time.Now().UnixMilli(), true
		}
		if d.Read {
			l.s.agreed.Add(1)
		} else if k.Read {
			l.s.ordered.Add(1)
		}
		k.Horizon = d.Horizon
		k.done <- Outcome{Result: d.Result, Read: d.Read, Version: d.Version, shared: d.Shared}
		return
	}
	if d.Outcome == session.OutcomeNotDone && d.Status == message.Expired && !k.again {
		k.again = true // definite, so it may be sent again in another session
		l.held = append(l.held, k)
		return
	}
	k.done <- Outcome{Err: l.failure(k, d), overQuota: d.Status == message.OverQuota}
}

func (l *loop) failure(k *Call, d session.Completion) *Error {
	e := &Error{Outcome: d.Outcome}
	if l.m.lacksQuorum() { // that is the cause, even during a move
		l.obstacles.forgetMove()
	}
	switch {
	case k.denial != nil && d.Outcome == session.OutcomeNotDone:
		return k.denial
	case k.denial != nil:
		return k.abandoned(true)
	case d.Blocked:
		e.Err = ErrBlocked
		e.Cause = "timed out while the replicas held the operation back: it may be waiting for a transaction's lock, or for the keyspace's deletion; a delete of many keys waits until they are counted (" + l.m.Reachable() + ")"
		e.Next = "repeat a large delete, whose count goes on, or use a longer timeout; otherwise see `tagma doctor`"
	case d.Overloaded:
		e.Cause = "timed out because the replicas are too busy for this read (" + l.m.Reachable() + ")"
		e.Next = "read again with a longer timeout, or send fewer long reads at once with this client key; see `tagma status`"
	case d.Outcome == session.OutcomeNotDone && d.Status == message.Busy:
		e.Cause = "not sent in time: earlier operations are still pending (" + l.m.Reachable() + ")"
		e.Next = "try again, with a longer timeout if the cluster is busy; see `tagma status`"
	case d.Outcome == session.OutcomeNotDone && d.Status == message.Refused:
		e.Cause = fmt.Sprintf("timed out waiting for %d matching replies: %s", l.m.Config.Size().Quorum(), l.m.Reachable())
		e.Next = "read again, with a longer timeout if the cluster is busy; see `tagma status`"
		l.obstacles.explainPlacement(e, l.m.Config.Size())
	case d.Status == message.NoSpace:
		e.Err = ErrNoSpace
		e.Cause = "no space: the disks of too many replicas are full"
		e.Next = "free disk space, add nodes, undo a removal of nodes, or delete keys and compact; see `tagma status`, and `tagma doctor` for the remedy"
	case d.Status == message.OverQuota:
		e.Err, e.Cause = ErrQuota, "no space: the operation would exceed the keyspace's quota"
		e.Next = "delete keys and compact, or raise the quota with `tagma config set keyspace-quota`; `tagma keyspace ls` shows any other quotas"
	case d.Status == message.TooLarge:
		e.Err, e.Cause = ErrTooLarge, fmt.Sprintf("the operation has %d bytes, which is above the cluster's limit", len(k.Op))
		e.Next = "split it, or raise the limit with `tagma config set max-request-bytes`"
	case d.Status == message.Denied:
		e.Err, e.Cause = ErrDenied, "this key may not use the cluster"
		e.Next = "use the client directory that `tagma init` made"
	case d.Status == message.Expired:
		e.Cause = "the session could not be opened or has expired"
		e.Next = "check this computer's clock"
	case d.Status == message.TooOld || d.Status == message.Reused:
		e.Outcome = session.OutcomeUnknown
		e.Cause = "the request was executed or permanently rejected, and its result is no longer cached"
	default:
		e.Cause = "timed out waiting for the replicas to agree: " + l.m.Reachable()
		e.Next = "see `tagma status`"
		l.obstacles.explain(e, l.m.Config.Size(), l.via == nil)
	}
	switch {
	case e.Outcome != session.OutcomeUnknown:
	case k.Read && !k.MayWrite && d.Blocked:
		e.Outcome = session.OutcomeNotDone
	case k.Read && !k.MayWrite: // ordered or not, it changes nothing
		e.Outcome, e.Next = session.OutcomeNotDone, "read again, with a longer timeout if the cluster is busy; see `tagma status`"
	case e.Next == "":
		e.Next = UnknownAdvice
	default:
		e.Next = UnknownAdvice + "; " + e.Next
	}
	if up, _ := l.m.connected(); !l.r.heard && up >= l.m.Config.Size().Quorum() {
		e.Next += "; no replica has answered this client yet: check that its " + files.GenesisFile + " has the same content as the nodes'"
	}
	return e
}

// fail ends all calls: the client closes.
func (l *loop) fail() {
	l.r.mu.Lock()
	unsent := append(l.held, l.s.queue...)
	l.s.queue = nil
	l.r.mu.Unlock()
	for _, core := range append(l.over, l.core) {
		core.Unsent(func(token uint64, _ []byte, _ message.Ticks) {
			unsent = append(unsent, l.calls[token])
			delete(l.calls, token)
		})
	}
	for _, k := range unsent {
		k.end(ErrClosed)
	}
	for _, k := range l.calls {
		k.end(unknown("the client was closed after the operation was sent"))
	}
}
