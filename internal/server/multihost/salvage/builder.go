package salvage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

const (
	second   message.Ticks = 100
	patience               = 30 * second // without progress
	overdue                = 10 * second // after which Awaited names a survivor

	maxBoot = 1 << 18 // a learner puts its boot into the high bits of numbers that must stay positive
)

// Store is a host.Store that can be made durable.
type Store interface {
	host.Store
	Flush() (applied uint64, err error)
}

// Job is what a Builder needs of its node.
type Job struct {
	Directory *directory.Snapshot // which lists the group's Recovery
	Group     uint64
	// Options are those that decide execution, with the Config and First of the group's first epoch.
	Options host.Options
	// Send sends a packet to a survivor. It may drop it.
	Send func(to placement.Node, p control.Packet)
	// Store returns the store for the state of a slot, in place of the last that it returned.
	// It may have rows from an earlier attempt, but of no later slot.
	Store func(slot message.Seq) (Store, error)
	// MaxOffer bounds the bytes of each survivor's Offer, which the builder keeps in memory.
	MaxOffer uint64
	// Boot must differ, in its low 18 bits, from that of the node's recent builders, whose answers may still arrive.
	Boot uint64
}

// Builder rebuilds a condemned group on one of its new members. The driver passes it the
// survivors' packets and the time until Tick says that all is fetched, and then calls Finish.
type Builder struct {
	job   Job
	old   *directory.Group
	terms *directory.Recovery

	now, advanced message.Ticks
	bytes         uint64
	downloads     []*download // by survivor

	// These are set once all offers are here.
	logs    *Logs
	fences  []directory.Signature
	intact  int             // logs of members of the last epoch that are not convicted
	waiting int             // those of them that have a seat in the ordered next epoch, and have not entered it
	sources []source        // the first is being fetched
	lost    *host.LostError // why the newest state that was given up is incomplete

	store   Store
	fetcher fetcher
	work    uint64 // that the fetcher had done when it last advanced
}

// NewBuilder starts at tick 0. The caller closes the result.
func NewBuilder(job Job) *Builder {
	b := &Builder{job: job, old: job.Directory.Group(job.Group), terms: job.Directory.Recovery(job.Group)}
	for _, id := range b.terms.Survivors {
		b.downloads = append(b.downloads, &download{node: id, limit: job.MaxOffer})
	}
	return b
}

// Bytes returns how much has been received.
func (b *Builder) Bytes() uint64 { return b.bytes }

// Awaited returns the survivors whose offers are late or useless, or whose state has stopped
// arriving. The builder passes none over for being slow: the logs that are left might be a
// liar's, and other members might choose differently.
func (b *Builder) Awaited() (nodes []int) {
	if b.logs != nil {
		if b.fetcher != nil && b.now > b.advanced+overdue {
			for i, node := range b.sources[0].holders {
				if b.fetcher.Awaits(i) {
					nodes = append(nodes, node)
				}
			}
		}
		return nodes
	}
	for _, d := range b.downloads {
		if d.offer == nil && (d.done || b.now > overdue) {
			nodes = append(nodes, d.node)
		}
	}
	return nodes
}

// send addresses every key that a survivor may be running with.
func (b *Builder) send(node int, p control.Packet) {
	to := []placement.Node{b.job.Directory.Node(node).Node}
	for _, seats := range []directory.Seats{b.old.Seats, b.old.Orders.Step.Next} {
		if seat := slices.Index(seats.Nodes, node); seat >= 0 && !slices.ContainsFunc(to, func(x placement.Node) bool { return x.Key == seats.Members.Nodes[seat].Key }) {
			to = append(to, seats.Members.Nodes[seat])
		}
	}
	for _, x := range to {
		p.Group = b.old.ID
		b.job.Send(x, p)
	}
}

// holder returns the survivor that answers for a seat, so that no question waits for a lost node.
func (b *Builder) holder(seat int) int {
	holders := b.sources[0].holders
	return holders[seat%len(holders)]
}

// ToReplica implements host.Outbox.
func (b *Builder) ToReplica(seat int, f *wire.Frame) {
	b.send(b.holder(seat), control.Packet{Nonce: uint64(seat), Body: &control.GetState{Fetch: f.Raw()}})
}

// ToClient implements host.Outbox. A learner has no clients.
func (*Builder) ToClient(auth.PublicKey, *wire.Frame) {}

// Receive takes a survivor's packet.
func (b *Builder) Receive(survivor int, p control.Packet) {
	switch m := p.Body.(type) {
	case *control.Export:
		at := slices.Index(b.terms.Survivors, survivor)
		if at < 0 || b.downloads[at].done {
			return
		}
		d := b.downloads[at]
		if d.take(m) {
			b.advanced, b.bytes = b.now, b.bytes+uint64(len(m.Bytes))
		}
		if d.offer != nil && !signedBy(d.offer.Fence, d.node, b.old, b.job.Options.Verifier) {
			d.offer = nil
		}
	case *control.State:
		f, err := wire.Decode(m.Blob)
		if err == nil && b.fetcher != nil && b.holder(int(f.Author)) == survivor && b.fetcher.Receive(int(f.Author), f) {
			b.bytes += uint64(len(m.Blob))
		}
	}
}

// Tick does what is due, and reports whether all is fetched. After an error the builder is spent.
func (b *Builder) Tick(now message.Ticks) (fetched bool, err error) {
	if b.now = now; b.logs == nil {
		if err := b.fetchOffers(); err != nil || b.logs == nil {
			return false, err
		}
	}
	if len(b.sources) == 0 || b.sources[0].Seq == 0 {
		return true, nil
	}
	return b.fetchState()
}

func (b *Builder) fetchOffers() error {
	done := true
	for _, d := range b.downloads {
		if done = done && d.done; !d.done && b.now > b.advanced+patience {
			return fmt.Errorf("node %d does not hand over its log: %s", d.node, cmp.Or(d.problem, "it does not answer"))
		}
		if d.due(b.now) {
			b.send(d.node, control.Packet{Body: &control.GetExport{Offset: uint64(len(d.raw))}})
		}
	}
	if !done {
		return nil
	}
	return b.readOffers()
}

// readOffers decides which states to try, and fails early if none of them could do.
func (b *Builder) readOffers() error {
	o := b.job.Options
	valid := slices.DeleteFunc(slices.Clone(b.downloads), func(d *download) bool { return d.offer == nil })
	var logs []Log
	for _, d := range valid {
		logs, b.fences = append(logs, d.offer.Log()), append(b.fences, d.offer.Fence)
		if next := d.offer.NextFence; len(next) > 0 && next[0].Key != d.offer.Fence.Key && signedBy(next[0], d.node, b.old, o.Verifier) {
			b.fences = append(b.fences, next[0])
		}
	}
	if (&directory.Refound{Fences: b.fences, Destroyed: b.terms.Destroyed}).CheckFenced(b.old, o.Verifier) != nil {
		return fmt.Errorf("too few of nodes %v have sent a valid promise to stop", b.terms.Survivors)
	}
	b.logs = Read(&directory.Epoch{Config: o.Config, Members: o.First}, b.old, logs, o.Verifier)
	if f := b.logs.Fork(); f != nil {
		return fmt.Errorf("nodes %d and %d disagree about the end of epoch %d, so one of their logs was forged with retired node keys; find out which one, and leave it out with --without",
			valid[f.Logs[0]].node, valid[f.Logs[1]].node, f.Epoch)
	}
	for i, d := range valid {
		if !b.logs.Malformed(i) && slices.Contains(b.logs.Last().Config.Members, d.offer.Fence.Key) && !b.job.Directory.Forfeits(d.node, b.old.ID) {
			b.intact++
			if step := b.old.Orders.Step; step.Pending() && step.Next.Of(d.offer.Fence.Key) >= 0 && !b.logs.Ahead(logs[i]) {
				b.waiting++
			}
		}
	}
	b.setSources(sourcesOf(b.logs, valid))
	if b.sources != nil && !EnoughLogs(b.logs.Last().Config.Size(), b.intact) && len(b.old.Ranges) > 0 {
		return b.terms.Allow(&directory.Attestation{Lossy: true})
	}
	return nil
}

// setSources falls back on the empty state if there is no source, and the logs may lead on from there.
func (b *Builder) setSources(sources []source) {
	b.sources = sources
	if start, ok := b.logs.Start(); ok && len(sources) == 0 {
		b.sources = []source{{Point: start}}
	}
}

// fetchState goes on to an older state if the holders of one stall, or all lack an item. The logs may bridge the gap.
func (b *Builder) fetchState() (fetched bool, err error) {
	if b.fetcher != nil && b.now > b.advanced+patience {
		// A damaged state may prove incomplete, and slow holders must not lead to an empty group.
		if !slices.ContainsFunc(b.sources[1:], func(s source) bool { return !s.damaged }) {
			return false, fmt.Errorf("nodes %v do not hand over the state", b.Awaited())
		}
		b.Close()
		b.sources = b.sources[1:]
	}
	if s := b.sources[0]; b.fetcher == nil {
		if b.store, err = b.job.Store(s.Seq); err != nil {
			return false, err
		}
		if b.fetcher, err = s.open(b.store, b, b.job.Boot%maxBoot<<4+uint64(len(b.sources)%16)); err != nil {
			return false, err
		}
		b.advanced, b.work = b.now, 0
	}
	fetched, err = b.fetcher.Tick(b.now)
	if lost, ok := errors.AsType[*host.LostError](err); ok {
		b.lost = cmp.Or(b.lost, lost)
		b.Close()
		b.setSources(b.sources[1:])
		return false, nil
	}
	if t := b.fetcher.Transfers(); t.Nodes+t.Rows+t.Looked > b.work {
		b.advanced, b.work = b.now, t.Nodes+t.Rows+t.Looked
	}
	return fetched, err
}

// Close lets go of the store.
func (b *Builder) Close() {
	if b.fetcher != nil {
		b.fetcher.Close()
		b.fetcher = nil
	}
}

// Finish executes what the logs prove, and writes the successor's first state durably into an
// empty store. Every member gets the same result from the same offers. It fails with
// directory.ErrLossy or ErrEmpty if that loses more than the operators have accepted, and with
// control.ErrUnproven if the state may be false, or would wrongly count as complete.
func (b *Builder) Finish(into Store) (*directory.Attestation, error) {
	b.Close()
	var own Recovered
	if len(b.sources) > 0 {
		r, err := b.newestState()
		if r != nil {
			defer r.Close()
		}
		if err != nil {
			return nil, err
		}
		own = Recovered{Remains: r, Complete: b.coverage(r.Executed(), r.Plane().NextMembers()).Complete()}
	}
	successor := NewSuccessor(b.job.Directory, b.old, own)
	if doubt := b.doubt(own, successor); doubt != "" {
		return nil, fmt.Errorf("%w: %s; give each survivor's directory to `tagma recover group %d` with --from", control.ErrUnproven, doubt, b.old.ID)
	}
	a := successor.Attestation()
	a.Group, a.Basis, a.Fences = b.old.ID, b.terms.BasisWith(b.old, b.job.Directory.Policy, b.job.Directory.Forfeits), b.fences
	err := b.terms.Allow(a)
	if err == nil {
		a.Base, err = b.fill(into, successor)
	} else if b.lost != nil {
		err = fmt.Errorf("%s, and %w, so %w", control.SurvivorsDamaged, b.lost, err)
	}
	return a, err
}

// doubt says why a state must not be attested, or returns "". The offline commands warn of such a state, but here
// the operators have signed before anybody knew it. Calling it lossy would change the root that released builds
// attest, whereas a refusal attests none, and so needs no protocol version.
func (b *Builder) doubt(own Recovered, successor *Successor) string {
	if !own.Usable() {
		return ""
	}
	switch epoch, _ := own.Remains.Epoch(); {
	case !b.logs.Proves(b.sources[0].Point, own.Remains):
		return fmt.Sprintf("retired node keys could have forged the signatures on which its slot %d rests", own.Remains.Executed())
	case epoch < b.logs.Last().Config.Epoch && !successor.Lossy && MayHoldData(b.old):
		return fmt.Sprintf("they lack the batch that closed epoch %d", epoch)
	}
	return ""
}

// coverage judges the state of a slot. If that has ended its epoch, next is the digest of the next
// members. They have acknowledged nothing if each of their quorums has a survivor that never joined them.
// The verdict decides the successor's root, so all builds that run a protocol version must share it.
func (b *Builder) coverage(executed message.Seq, next wire.Digest) Coverage {
	c := Coverage{Members: b.logs.Last().Config.Size(), Intact: b.intact, Known: b.logs.Known(), Executed: executed, Outdated: b.logs.Outdated()}
	switch step := b.old.Orders.Step; {
	case next.IsZero():
	case step.Pending() && step.Next.Members.Digest() == next && EnoughLogs(step.Next.Size(), b.waiting):
		c.Known = executed
	default:
		c.Outdated = true
	}
	return c
}

func (b *Builder) newestState() (_ *host.Remains, err error) {
	if b.sources[0].Seq == 0 {
		if b.store, err = b.job.Store(0); err != nil {
			return nil, err
		}
	}
	o := b.job.Options
	o.Store = b.store
	return b.logs.Continue(b.sources[0].Point, o)
}

func (b *Builder) fill(into Store, successor *Successor) (state message.Checkpoint, err error) {
	o, s := b.job.Options, b.job.Directory
	first := directory.Origin{Members: b.old.Seats.Members}.Epoch(o.Config, b.old.Successor)
	o.Config, o.First, o.Store = first.Config, first.Members, into
	r, err := Open(o)
	if r != nil {
		defer r.Close()
	}
	if err != nil {
		return state, err
	}
	out := Output{Directory: s, Store: into, Remains: r}
	if b.store != nil {
		out.Sources = []host.Store{b.store}
	}
	if m, ok := o.Machine.(machine.Bumper); ok && successor.Lossy {
		out.Bumper, out.Bump = m, machine.Bump{To: machine.BumpTarget(b.terms.Started)}
	}
	out.Logins, _ = o.Machine.(LoginEnder)
	out.Leases, _ = o.Machine.(LeaseRestarter)
	return successor.Write(out)
}
