package sim

import (
	"slices"

	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Options narrow what a run draws; the zero value leaves everything to the seed.
type Options struct {
	// Protocol is the version with which the cluster is founded, and must be one that nodes serve. 0 means the newest.
	// Under another version the same choices make another run.
	Protocol int `json:"protocol,omitempty"`
	// Hostile adds a hostile client. Three in four runs have one anyway,
	// unless Calm, Crash or Faults restrict them.
	Hostile bool `json:"hostile,omitempty"`

	N          int               `json:"nodes,omitempty"`      // replicas, 0: drawn from 4 … 7, or 9
	Tier       string            `json:"tier,omitempty"`       // "model": ideal signatures and rows, "codec": real ones, "disk": real rows, "": mostly the model
	Byzantine  string            `json:"byzantine,omitempty"`  // kind of the Byzantine replicas, "none", or "": drawn
	Primary    bool              `json:"primary,omitempty"`    // with Byzantine: f of them, the first primary among them
	Calm       bool              `json:"calm,omitempty"`       // no fault but what Byzantine asks for
	Crash      bool              `json:"crash,omitempty"`      // only crashes and power losses, of one replica or of all, and nobody is Byzantine
	Faults     []string          `json:"faults,omitempty"`     // only these, and often
	Outage     *Outage           `json:"outage,omitempty"`     // nil: none that is planned
	Periods    []int             `json:"periods,omitempty"`    // of the group's division, then it is healed (period)
	Messages   int               `json:"messages,omitempty"`   // delivered before the healing, however long that takes; 0: drawn
	Horizon    int               `json:"horizon,omitempty"`    // milliseconds before the healing at most, 0: drawn
	Clients    int               `json:"clients,omitempty"`    // 0: drawn
	Operations int               `json:"operations,omitempty"` // of a client before the healing at most, 0: as many as fit
	Choices    Choices           `json:"choices"`              // nil: drawn from the seed
	Record     bool              `json:"-"`                    // keep the choices in Result.Choices
	Log        func(line string) `json:"-"`
	service    *service          // what is replicated, nil: the store
	load       *load             // nil: the drawn workload
	pinned     bool              // selective liars, paused hosts and zones are not drawn, so that a seed that a test or a mutant names keeps its run
}

// plan is all that a run decides before it begins.
type plan struct {
	n        int
	params   message.Params
	sessions host.SessionLimits
	real     bool // Ed25519 and frames read from their bytes, not ideal signatures
	pebble   bool
	segment  int64
	room     int // bytes appended to a log until it is cut
	journal  int // bytes of write buffers above which values spill; it also sizes tree segments
	archive  message.Seq

	clients int
	keys    int
	think   int // µs between an answer and the next operation
	depth   int // operations of a client at a time
	patient int // of 8 operations so many wait for ever, the others give up soon

	delay  int // µs, shortest
	jitter int
	fifo   bool
	grain  int // µs from the first frame in an inbox to the round
	disk   int // µs of a sync, shortest
	lag    int // µs at most of a thing that runs beside a host
	skew   int // ms between clocks at most
	drift  int // millionths

	drop, twice, stray int // of 10,000 messages, before the healing
	slow               int // of 1,000 syncs
	kinds              []int
	pace               int      // µs between faults on average
	away               int      // ms that a fault lasts at most
	kindOf             []string // by identity, "" for correct
	zone               zoneLoss
	messages           int
	horizon            micros
	calm               bool // links, disks and processes never fail
}

// firstPrimary leads view 0, as in every genesis.
const firstPrimary = 0

// endless is no horizon at all, for a run that needs its messages: an hour.
const endless = 3600 * second

// Faults that happen from time to time.
const (
	faultKill = iota
	faultPower
	faultStop
	faultAll
	faultIsolate
	faultHalves
	faultOneWay
	faultBreak
	faultPause
	faultCut
	faultClient
	faultReplay
	faultSync
	faultRenew
	faultAmbush
	faultKinds
	faultDecay   // where a disk decays
	faultCorrupt // only on request
	faultDamage  // on request, and as the last fault of some runs
	faultClocks  // see drawClocks
	faultSuspend // see drawPauses
)

var faultNames = [faultKinds]string{"kill", "power loss", "clean stop", "all crash", "one isolated", "two halves", "one way only",
	"broken link", "pause", "log cut", "client restarts", "old messages again", "failing sync", "new member", "ambush"}

func draw(s *source, o Options) plan {
	c := s.of("topology")
	p := plan{n: o.N, params: message.Defaults(), sessions: host.DefaultSessions()}
	if p.n == 0 {
		p.n = []int{4, 4, 4, 4, 4, 5, 6, 7}[c.Choose(8)]
	}
	p.drawZones(s.of("zones"), o)
	c.Choose(p.n) // unused, but seeds and saved runs count on the draw
	p.drawParams(s.of("params"))
	p.real = c.Chance(1, 8)
	if p.pebble = p.real; o.Tier != "" {
		p.real, p.pebble = o.Tier == "codec", o.Tier != "model"
	}
	p.segment = int64(80<<10) << c.Choose(4)
	p.room = 1 << s.of("room").Between(15, 21)
	p.archive = message.Seq(c.Scale(1, int(16*p.params.Log)))
	p.journal, p.lag = c.Scale(200, 100_000), c.Scale(10, 300_000)
	p.clients, p.keys, p.depth = c.Between(2, 6), c.Between(1, 4), c.Between(1, 3)
	p.drawTimes(s.of("times"))
	p.messages, p.horizon = c.Between(6000, 16_000), micros(c.Between(10_000, 30_000))*millisecond
	o = p.drawUnscripted(s.of("unscripted"), o)
	o = p.drawSelective(s.of("selective"), o)
	o.Calm = o.Calm && p.zone.how == ""
	p.calm = o.Calm && len(o.Periods) == 0 && o.Outage == nil
	p.drawFaults(s.of("faults"), o)
	p.drawClocks(s.of("clocks"), o)
	p.drawPauses(s.of("pauses"), o)
	p.drawByzantine(s.of("byzantine"), o)
	p.drawVictims(s.of("victims"))
	if o.load != nil {
		o.load.shape(&p)
	}
	if o.service != nil { // a client sees each result before it draws its next operation
		p.depth = 1
	}
	if o.Clients > 0 {
		p.clients = o.Clients
	}
	if o.Messages > 0 {
		p.messages, p.horizon = o.Messages, endless
	}
	if len(o.Periods) > 0 {
		p.messages, p.horizon = 1<<30, endless
		p.think, p.clients, p.depth = int(period/2), 2, 1
	}
	if o.Horizon > 0 {
		p.horizon = micros(o.Horizon) * millisecond
	}
	return p
}

func (p *plan) drawTimes(c *Chooser) {
	p.think, p.patient = c.Between(1, 6)*c.Scale(1000, 80_000), c.Choose(9)
	p.delay = c.Scale(100, 2000)
	p.jitter, p.fifo = p.delay*c.Choose(4)/2+50, c.Chance(1, 2)
	p.grain, p.disk = c.Scale(10, 300), c.Scale(100, 3000)
	p.skew, p.drift = c.Choose(300), c.Choose(200)
	p.away = c.Scale(100, 4000)
}

func (p *plan) drawParams(c *Chooser) {
	q := &p.params
	q.Interval = message.Seq(4 << c.Choose(4))
	q.Log = q.Interval * message.Seq(c.Between(2, 4))
	q.Window = min(message.Seq(2<<c.Choose(4)), q.Log)
	q.BatchCount = c.Scale(1, 16)
	q.BatchSize = 1 << c.Between(9, 14)
	q.ViewTimeout, q.ViewMax = message.Ticks(c.Between(30, 60)), message.Ticks(c.Between(200, 400))
	q.Quiet, q.StatusMax = message.Ticks(c.Between(20, 100)), message.Ticks(c.Between(50, 100))
}

func (p *plan) drawFaults(c *Chooser, o Options) {
	p.pace = c.Scale(100_000, 1_500_000)
	if c.Chance(1, 2) {
		p.drop = c.Scale(1, 600)
	}
	if c.Chance(1, 2) {
		p.twice = c.Scale(1, 600)
	}
	if c.Chance(1, 2) {
		p.stray = c.Scale(1, 300)
	}
	if c.Chance(1, 2) {
		p.slow = c.Scale(1, 60)
	}
	for kind := range faultKinds {
		if c.Chance(1, 2) {
			p.kinds = append(p.kinds, kind)
		}
	}
	if o.Crash {
		p.kinds = []int{faultPower, faultPower, faultAll, faultKill, faultCut, faultAll}
		p.pace = c.Scale(100_000, 600_000)
	}
	if len(o.Faults) > 0 {
		p.kinds, p.pace = nil, 100_000
		for _, name := range o.Faults {
			kind := slices.Index(faultNames[:], name)
			if name == corruptLogs {
				kind = faultCorrupt
			}
			if name == damagedStores {
				kind = faultDamage
			}
			if name == wrongClocks {
				kind = faultClocks
			}
			if name == pausedHosts {
				kind = faultSuspend
			}
			p.kinds = append(p.kinds, kind)
		}
	}
	if o.Calm {
		p.kinds, p.drop, p.twice, p.stray, p.slow = nil, 0, 0, 0, 0
	}
}

// Kinds are the kinds of Byzantine replicas that Options.Byzantine can name,
// besides "none".
func Kinds() []string { return append(slices.Clone(byzantine), kindUnscripted, kindSelective) }

// kinds of Byzantine replicas that runs draw.
var byzantine = append(Behaviours(), "twins", "mutate", "replay", "stale", "decay")

func (p *plan) drawByzantine(c *Chooser, o Options) {
	p.kindOf = make([]string, p.n)
	f := (p.n - 1) / 3
	some, first := c.Chance(55, 100), c.Chance(45, 100)
	count := 1 + c.Choose(f)
	if first || o.Primary {
		count = f
	}
	kind := o.Byzantine
	if kind == "none" || o.Crash || kind == "" && (o.Calm || !some) {
		return
	}
	for i := range count {
		id := c.Choose(p.n)
		if i == 0 && (first || o.Primary) {
			id = firstPrimary
		}
		for p.kindOf[id] != "" {
			id = (id + 1) % p.n
		}
		p.kindOf[id] = kind
		if kind == "" {
			p.kindOf[id] = byzantine[c.Choose(len(byzantine))]
		}
		if p.kindOf[id] == "decay" {
			p.kinds = append(p.kinds, faultDecay, faultDecay)
		}
	}
}
