package route

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	probeRetry   = 10   // ticks
	watchTimeout = 1000 // ticks; silence may mean that the coordinator withholds notifications
	maxQuestions = 256  // well above a session's requests in flight

	// A node that keeps delaying requests within their timeout is replaced too. Each tick that the
	// oldest has waited beyond promptTicks adds delayCost to its debt, and each tick pays off one.
	promptTicks = 20
	delayCost   = 8
	// The debt that ends a node's turn. It doubles each time, because the group may be the slow one.
	minDebt, maxDebt = 300 * delayCost, 30_000 * delayCost
)

// delays measures for how long a coordinator has kept requests waiting.
type delays struct {
	debt    flow.Bucket
	at      message.Ticks // of the last observation
	reached int64         // the limit that last ended a turn; 0: none
}

// excessive observes the requests in flight, and reports whether to try another node now. A switch
// repeats them, so it waits while a large one is on its way.
func (d *delays) excessive(now, tenure message.Ticks, waited Ages) bool {
	late := min(now-d.at, max(min(tenure, waited.InFlight), promptTicks)-promptTicks)
	d.at = now
	debt := d.debt.Overdraw(uint64(now), 1, delayCost*int64(late), 2*maxDebt)
	if debt == 0 && tenure > watchTimeout {
		d.reached = 0
	}
	limit := flow.Backoff(d.reached, minDebt, maxDebt)
	if debt < limit || waited.InFlight > promptTicks && waited.Request == 0 {
		return false
	}
	d.reached = limit
	return true
}

// Coordinator sends one keyspace's frames through a single node, which is not trusted.
// A node is used only after it has relayed a probe that a quorum of the members answered,
// so an operation that cannot complete is not sent, and fails definitely. All results share that node's
// link, so reads wait while large results fill it.
type Coordinator struct {
	signer   auth.Signer
	verifier auth.Verifier

	node     auth.PublicKey // in use or on trial; zero: none
	since    message.Ticks  // when its trial began or ended
	patience message.Ticks
	timeouts backoff
	delays   delays
	healthy  bool
	overdue  bool // a request has waited longer than patience, as of the last Step
	failed   bool // and then timed out

	nonce   uint64          // of the trial's probe
	cfg     *message.Config // that was probed
	reports quorum.Set
	probeAt message.Ticks

	questions []question // oldest first; one watch, one probe and at most maxQuestions in all
}

// question is a forwarded frame whose answers are accepted.
type question struct {
	digest wire.Digest
	kind   message.Kind
	thread message.Thread
	number uint64
}

// NewCoordinator returns a Coordinator that has not chosen a node. nonce must be random.
func NewCoordinator(s auth.Signer, v auth.Verifier, nonce uint64) *Coordinator {
	return &Coordinator{signer: s, verifier: v, nonce: nonce}
}

// Node returns the chosen node, and whether it has passed its trial.
func (c *Coordinator) Node() (key auth.PublicKey, healthy bool) { return c.node, c.healthy }

// Ages says for how many ticks the requests in flight and the watch have been waiting.
type Ages struct {
	Request  message.Ticks // the longest wait that the size of a request or its result does not explain
	InFlight message.Ticks // the whole wait of the oldest
	Watch    message.Ticks
}

// TimedOut says that a request has reached its deadline. A node that was only kept because
// the request was large is then replaced.
func (c *Coordinator) TimedOut() { c.failed = c.failed || c.overdue }

// Step moves on to the next of the connected candidates if the chosen node is gone, fails
// its trial or delays an operation. It returns a probe to forward, or nil.
func (c *Coordinator) Step(now message.Ticks, cfg *message.Config, candidates []auth.PublicKey, waited Ages) *wire.Frame {
	if len(candidates) == 0 {
		c.node, c.healthy = auth.PublicKey{}, false
		return nil
	}
	at, tenure := slices.Index(candidates, c.node), now-c.since
	late := c.failed || tenure >= c.patience && (!c.healthy || waited.Request >= c.patience)
	late = c.delays.excessive(now, tenure, waited) && len(candidates) > 1 || late
	c.overdue = min(tenure, waited.InFlight) >= c.patience
	silence := min(tenure, waited.Watch) // a switch repeats the requests in flight, so they may put it off
	if at < 0 || late || silence >= watchTimeout && waited.InFlight == 0 || silence >= 2*watchTimeout {
		if at < 0 || tenure > 2*maxTimeout {
			c.timeouts = 0
		}
		if at = (at + 1) % len(candidates); at == 0 || c.timeouts == 0 { // if all were late, the group is slow
			c.patience = c.timeouts.next(minTimeout, maxTimeout)
		}
		c.node, c.since, c.healthy, c.cfg = candidates[at], now, false, nil
		c.overdue, c.failed, c.delays.debt = false, false, flow.Bucket{}
	}
	if !c.healthy && c.cfg != cfg {
		c.cfg, c.reports, c.probeAt, c.nonce = cfg, 0, now, c.nonce+1
	}
	if c.healthy || now < c.probeAt {
		return nil
	}
	if c.probeAt = now + probeRetry + (now-c.since)/2; c.reports.Len() >= cfg.Size().Quorum() {
		c.healthy, c.since = true, now
		return nil
	}
	return (&message.Probe{Nonce: c.nonce}).Frame(cfg)
}

// Forward wraps a frame for the chosen node. It returns nil for an unordered read, which
// the session will have ordered instead.
func (c *Coordinator) Forward(f *wire.Frame) *control.Forward {
	q := question{digest: f.Digest(), kind: message.Kind(f.Kind), thread: message.ThreadOf(f)}
	if _, q.number, _ = message.RequestOf(f); q.kind == message.KindRead || len(f.Raw()) > control.MaxForwarded {
		return nil
	}
	c.questions = slices.DeleteFunc(c.questions, func(old question) bool { return old == q || old.kind == q.kind && q.kind != message.KindRequest })
	if len(c.questions) == maxQuestions {
		oldest := slices.IndexFunc(c.questions, func(old question) bool { return old.kind == message.KindRequest })
		c.questions = slices.Delete(c.questions, oldest, oldest+1)
	}
	c.questions = append(c.questions, q)
	return control.NewForward(c.signer, c.node, f)
}

// Open returns the frame of an answer if a member of cfg has signed it for a frame that
// this client forwarded, and otherwise nil. It then counts as received from that member.
func (c *Coordinator) Open(cfg *message.Config, a *control.SignedAnswer) *wire.Frame {
	at := slices.IndexFunc(c.questions, func(q question) bool { return q.digest == a.Question })
	seat := slices.Index(cfg.Members, a.Member)
	if at < 0 || seat < 0 || a.Client != c.signer.Public() {
		return nil
	}
	q, f := c.questions[at], a.Open(c.verifier)
	if f == nil || f.Kind == control.Kind || message.Kind(f.Kind) == message.KindEpochs {
		return f // refusals and closings are no outcomes
	}
	if _, number, _ := message.RequestOf(f); message.ThreadOf(f) != q.thread || number != q.number {
		return nil
	}
	if q.kind == message.KindProbe && cfg == c.cfg {
		if c.reports.Add(seat); c.reports.Len() >= cfg.Size().Quorum() {
			c.probeAt = 0
		}
	}
	return f
}
