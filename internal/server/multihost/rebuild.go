package multihost

import (
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// Recoverer does the slow work of a directory.Recovery with package salvage, outside the
// node's rounds. None of its methods blocks. It sends with Node.SendRecovery.
type Recoverer interface {
	// Build starts a salvage.Builder. Unless it is stopped, it ends with Node.Rebuilt.
	Build(s *directory.Snapshot, group uint64)
	// Answered passes a survivor's packet to the group's builder, if there is one.
	Answered(survivor int, p control.Packet)
	// Asked passes a new member's packet to the group's salvage.Donor, which it starts if need be.
	Asked(g *directory.Group, member placement.Node, p control.Packet)
	// Progress returns what the group's last builder has received, and the survivors that hold it up.
	Progress(group uint64) (bytes uint64, awaited []int)
	// Stop ends the group's builder. What it has fetched stays for the next.
	Stop(group uint64)
	// Groups returns those for which it has work or files.
	Groups() []uint64
	// Drop ends all work for a group and deletes its files, except a finished state.
	Drop(group uint64)
}

// maxBuilders bounds the groups that a node rebuilds at a time.
const maxBuilders = 2

// rebuilder starts, repeats and stops the Recoverer's builders, and attests their results.
type rebuilder struct {
	*env

	rebuilds []*rebuild // of the groups that the node is to replace, ascending
}

// rebuild is the node's work as a new member of one condemned group.
type rebuild struct {
	group   uint64
	basis   wire.Digest
	report  control.Rebuild
	result  *directory.Attestation
	retry   backoff // of building, and then of attesting
	speaker speaker
}

var errDiskFull = errors.New("its disk is too full for the group's data")

// rebuildGroups does this node's part in the recoveries that the directory lists. It precedes
// placeReplicas, so that no builder delivers a state after its group has started.
func (b *rebuilder) rebuildGroups() {
	worker, self := b.o.Recoverer, b.dir.NodeOf(b.key)
	if worker == nil || self == nil {
		return
	}
	for _, id := range worker.Groups() {
		if r := b.dir.Recovery(id); b.dir.Retired(id) || r != nil && !slices.Contains(r.Members, self.ID) && !slices.Contains(r.Survivors, self.ID) {
			worker.Drop(id)
		}
	}
	var current []*rebuild
	for _, r := range b.dir.Recoveries {
		if self.Key == b.key && slices.Contains(r.Members, self.ID) {
			x, basis := b.rebuild(r.Group), r.BasisWith(b.dir.Group(r.Group), b.dir.Policy, b.dir.Forfeits)
			if x == nil || x.basis != basis {
				x = &rebuild{group: r.Group, basis: basis, report: control.Rebuild{Attempt: r.Attempt}}
			}
			current = append(current, x)
		}
	}
	for _, x := range b.rebuilds {
		if !slices.Contains(current, x) {
			worker.Stop(x.group)
		}
	}
	b.rebuilds = current
	for _, x := range b.rebuilds {
		b.advanceRebuild(x)
	}
}

func (b *rebuilder) rebuild(group uint64) *rebuild {
	if at := slices.IndexFunc(b.rebuilds, func(x *rebuild) bool { return x.group == group }); at >= 0 {
		return b.rebuilds[at]
	}
	return nil
}

func (b *rebuilder) advanceRebuild(x *rebuild) {
	switch stage := x.report.Stage; {
	case stage == control.RebuildAttested:
		if x.retry.due(&b.clock, 5*second) {
			b.out.request(&x.speaker, b.dir.Epoch, &control.Attest{Attestation: *x.result})
		}
	case stage == control.RebuildFetching && b.full: // the node's other groups need the space
		b.o.Recoverer.Drop(x.group)
		b.finish(x.group, nil, errDiskFull)
	case stage == control.RebuildFetching:
	case b.full:
		x.report.Problem = control.Problem(errDiskFull)
	case b.dir.Group(x.group).Buildable() && b.builders() < maxBuilders && b.clock.reached(x.retry.next):
		x.report.Stage = control.RebuildFetching
		b.o.Recoverer.Build(b.dir.Snapshot, x.group)
	}
}

func (b *rebuilder) builders() (count int) {
	for _, x := range b.rebuilds {
		if x.report.Stage == control.RebuildFetching {
			count++
		}
	}
	return count
}

// Rebuilt reports the end of a Recoverer.Build, inside a round. Without an error, the
// state must be durable, and be the one with which the driver opens the successor.
func (n *Node) Rebuilt(group uint64, a *directory.Attestation, err error) {
	n.rebuilder.finish(group, a, err)
}

func (b *rebuilder) finish(group uint64, a *directory.Attestation, err error) {
	x := b.rebuild(group)
	if b.clock.soon(); err == nil {
		x.report.Stage, x.report.Problem, x.result, x.retry = control.RebuildAttested, "", a, backoff{}
		x.report.Root = a.Base.Root
		return
	}
	pause := flow.Backoff(x.retry.pause, second, 60*second)
	switch x.report.Stage, x.report.Problem = control.RebuildWaiting, control.Problem(err); {
	case errors.Is(err, directory.ErrLossy):
		x.report.Stage, pause = control.RebuildLossy, 600*second // only new terms are likely to help
	case errors.Is(err, directory.ErrEmpty):
		x.report.Stage, pause = control.RebuildEmpty, 600*second
	case errors.Is(err, control.ErrUnproven):
		pause = 600 * second
	}
	x.retry = backoff{next: b.clock.now + pause, pause: pause}
}

// SendRecovery sends a packet of the Recoverer, inside a round.
func (n *Node) SendRecovery(to placement.Node, p control.Packet) { n.out.send(to, p) }

// onRecoveryPacket gives a condemned group's data only to the nodes that the operators have
// chosen to replace it, and takes it only from the survivors that they have named.
func (n *Node) onRecoveryPacket(from auth.PublicKey, p control.Packet) (worth bool) {
	r, sender, self := n.dir.Recovery(p.Group), n.dir.NodeOf(from), n.dir.NodeOf(n.key)
	if r == nil || sender == nil || self == nil || n.o.Recoverer == nil {
		return sender != nil // its directory may be newer or older
	}
	switch g := n.dir.Group(p.Group); p.Body.(type) {
	case *control.Export, *control.State:
		if slices.Contains(r.Survivors, sender.ID) {
			n.o.Recoverer.Answered(sender.ID, p)
		}
	default:
		exporting := slices.ContainsFunc(n.replicas, func(x *Replica) bool { return x.Group == g.ID && !x.exported })
		if sender.Key == from && slices.Contains(r.Members, sender.ID) && !r.Gone(g, sender) && slices.Contains(r.Survivors, self.ID) && !exporting {
			n.o.Recoverer.Asked(g, sender.Node, p)
		}
	}
	return true
}

func (b *rebuilder) describeRebuild(group uint64) *control.Rebuild {
	x := b.rebuild(group)
	if x == nil {
		return &control.Rebuild{}
	}
	report := x.report
	report.Bytes, report.Awaited = b.o.Recoverer.Progress(group)
	return &report
}

// listKeyspaces answers from a replica, which may be nil. A busy one lets the sender ask again.
func listKeyspaces(r *Replica, from auth.PublicKey, m *control.GetKeyspaces) control.Message {
	if r == nil {
		return &control.Keyspaces{}
	}
	if page, busy := r.Host.Plane().ListKeyspaces(from, m.From); !busy {
		return &control.Keyspaces{Page: page}
	}
	return nil
}
