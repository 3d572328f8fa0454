package contract

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/machine"
)

// Header is what the simulator puts before each operation. The machine does not see it.
type Header struct {
	Token      uint64 // makes the operation differ from all others
	SkipMillis int64  // by which the machine's clock skips ahead after this slot, or SkipToDeadline
	Version    uint16 // that is in force after this slot, unless a later one is
	Delegate   bool   // the value of Call.Delegate
}

// SkipToDeadline skips to the time at which the machine wants Expire next.
const SkipToDeadline = -1

// headerBytes is the size of an encoded Header.
const headerBytes = 19

// Before returns the header followed by an operation.
func (h Header) Before(op []byte) []byte { return append(encode(h), op...) }

// Operation returns the operation that follows a header.
func Operation(b []byte) []byte { return b[headerBytes:] }

func encode[T Header | clock](v T) []byte {
	b, err := binary.Append(nil, binary.BigEndian, v)
	if err != nil {
		panic("contract: " + err.Error())
	}
	return b
}

func decode[T Header | clock](b []byte) (v T) {
	if _, err := binary.Decode(b, binary.BigEndian, &v); err != nil {
		panic("contract: " + err.Error())
	}
	return v
}

const (
	maxSkipMillis = 400 * 24 * 3600 * 1000 // a later deadline stands for never

	// A run ends when its group is silent, which a periodic timer would prevent. So the group runs Expire
	// only a few times after an operation, and only soon after it. The next operation makes up for that.
	idleExpiries = 4
	idleMillis   = 5000
)

// clockKey names the row of the clock, which scans do not show to the machine.
const clockKey = "\xff\xff\x00 the clock of sim.Check"

// clock is the replicated state of a Replica. Changes to the lead and the version wait until the
// agreed time advances, so they take effect between two slots, and the same two on every replica.
type clock struct {
	Steps                int64 // calls of Execute and Expire so far
	Agreed               int64 // the group's time at the last one
	Lead, NextLead       int64 // of the machine's time over the group's
	Version, NextVersion int64
	Due                  int64 // by the machine's time
	LastOperation        int64 // by the group's time
	Expiries             int64 // since then
}

func (c *clock) advance(agreed int64) {
	if agreed > c.Agreed {
		c.Agreed, c.Lead, c.Version = agreed, c.NextLead, c.NextVersion
	}
}

func (c *clock) now() int64 { return c.Agreed + c.Lead }

// alarm returns the group's time at which Expire is to run, or 0.
func (c *clock) alarm() int64 {
	at := max(1, c.Due-c.Lead)
	if at > c.Agreed {
		at = max(c.Agreed+1, c.Due-c.NextLead)
	}
	if c.Due == 0 || c.Expiries >= idleExpiries || at > c.LastOperation+idleMillis {
		return 0
	}
	return at
}

// Replica is the machine.Timed that a simulated node runs. It holds one instance of the user's machine.
type Replica struct {
	reference    *Reference
	release      *Release
	machine      machine.Machine
	firstVersion int64
	correct      bool // its node is not Byzantine
}

// NewReplica starts an instance of a release, in a group that was founded at a machine version.
func (r *Reference) NewReplica(release *Release, firstVersion int, correct bool) *Replica {
	return &Replica{r, release, release.New(), int64(firstVersion), correct}
}

// Stateless reports whether the user's machine is a machine.Stateless.
func (p *Replica) Stateless() bool {
	_, ok := p.machine.(machine.Stateless)
	return ok
}

func (p *Replica) clock(rows machine.Rows) clock {
	if b, ok := rows.Get([]byte(clockKey)); ok {
		return decode[clock](b)
	}
	return clock{NextVersion: p.firstVersion}
}

// Execute implements machine.Machine for an operation with a Header.
func (p *Replica) Execute(rows machine.Rows, call machine.Call) []byte {
	h, c := decode[Header](call.Op), p.clock(rows)
	asleep := c.alarm() == 0
	if c.advance(call.Time); asleep {
		p.expire(rows, &c)
	}
	call.Op, call.Delegate, call.Time, call.MachineVersion = Operation(call.Op), h.Delegate, c.now(), int(c.Version)
	call.LeaseLag = p.reference.LeaseLag
	result := p.run(rows, &c, &step{execute, call})

	c.LastOperation, c.Expiries, c.NextVersion = c.Agreed, 0, max(c.NextVersion, int64(h.Version))
	if h.SkipMillis != SkipToDeadline {
		c.NextLead += h.SkipMillis
	} else if c.Due > c.now() && c.Due-c.now() <= maxSkipMillis {
		c.NextLead = max(c.NextLead, c.Due-c.Agreed-1)
	}
	rows.Set([]byte(clockKey), encode(c))
	return result
}

// Due implements machine.Timed.
func (p *Replica) Due(rows machine.Rows) int64 {
	c := p.clock(rows)
	return c.alarm()
}

// Expire implements machine.Timed.
func (p *Replica) Expire(rows machine.Rows, time int64) {
	c := p.clock(rows)
	c.advance(time)
	p.expire(rows, &c)
	c.Expiries++
	rows.Set([]byte(clockKey), encode(c))
}

func (p *Replica) expire(rows machine.Rows, c *clock) {
	if c.Due != 0 && c.Due <= c.now() {
		p.run(rows, c, &step{expire, machine.Call{Time: c.now(), Protocol: machine.ProtocolOf(rows), MachineVersion: int(c.Version)}})
	}
}

// run takes one ordered step. A correct replica compares it with the reference, unless it is tentative.
func (p *Replica) run(rows machine.Rows, c *clock, st *step) []byte {
	scratch, ok := rows.(interface{ Tentative() bool })
	compared := p.correct && (!ok || !scratch.Tentative())
	call := func(st *step, want record) outcome {
		g := guard{store: rows, step: st, stack: p.reference.Stack, lenient: p.reference.Lenient}
		got := g.run(p.machine)
		if compared {
			p.reference.compare(want, got, p.release)
		} else if got.fault != nil {
			panic(got.fault) // the host recovers if its own panic has ended a tentative run
		}
		return got
	}
	var want orderedStep
	if compared {
		want = p.reference.at(int(c.Steps), st)
	}
	result := call(st, want.main).result
	c.Steps, c.Due = c.Steps+1, int64(call(&step{due, bare(st.call)}, want.due).number)
	return result
}
