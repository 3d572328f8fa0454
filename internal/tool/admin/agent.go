package admin

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/transport"
)

// requestOverhead is the length of what a key signs for a request to the cluster keyspace, without
// its only operation: the frame's header, the keyspace, the client, the session and four numbers.
const requestOverhead = 59 + 5 + 32 + 16 + 8 + 8 + 2 + 4

// Identity returns the key for further links to the cluster. They use the coordinators' tunnels
// to reach the nodes that this host cannot.
func (c *Conn) Identity() (*transport.Identity, error) {
	known := c.share()
	identity, err := c.key.Identity(c.Genesis().ID(), known.Protocol())
	if err != nil {
		return nil, err
	}
	if known.Head.IsOperator(c.key.Public()) {
		identity = identity.Protected()
	}
	return identity.Through(route.CoordinatorAddresses(known, c.coordinators, c.addresses)...), nil
}

func (c *Conn) acceptsDelegations() bool {
	return protocol.Has(c.share().Protocol(), protocol.DelegatedRequests)
}

// AgentSignsRequests reports whether every request needs a signature from an SSH agent, because the
// cluster's protocol version accepts none from a temporary key.
func (c *Conn) AgentSignsRequests() bool { return c.key.InAgent() && !c.acceptsDelegations() }

// CheckSignable says why the connection's key cannot sign the request for an operation of a length.
// If AgentSignsRequests, that may cause a prompt. Use it where a refusal later on would do harm.
func (c *Conn) CheckSignable(length int) error {
	if !c.AgentSignsRequests() {
		return nil
	}
	return c.key.CheckLength(requestOverhead + length)
}

// submitThroughMembers is Submit without a request that the agent would have to sign. The members of group 0
// submit the proposal under their own keys, and the directory shows the result. One correct member is enough.
func (c *Conn) submitThroughMembers(ctx context.Context, members []route.Node, before *directory.Snapshot, p *directory.Proposal) (err error) {
	var op control.Op = &control.Submit{Proposal: *p, Quiet: true}
	upgrade := directory.UpgradeOf(p.Command)
	enables := upgrade != nil
	if enables {
		if op, err = c.plane.Consents(ctx, p); err != nil {
			return err
		}
	}
	return outcome.Atomic(ctx, func(ctx context.Context) error {
		after, err := c.awaitCommand(ctx, members, p, &control.SubmitFor{Op: control.EncodeOp(0, op)})
		switch {
		case err != nil:
			cause, _ := advice.Split(err)
			return undecided(err, cause+"; a node that has received the proposal can submit it until it expires")
		case enables && after.Upgrade != nil && after.Upgrade.Number() == upgrade.Number():
			return nil
		case after.Head.LastCommand == p.Digest():
			return c.settle(ctx, before, p, directory.ErrSubmitted)
		}
		return c.settle(ctx, before, p, directory.ErrOutdated)
	})
}

// submitters returns the members of group 0 that are to submit a proposal with control.SubmitFor.
// It returns none if the connection's key must sign the request itself.
func (c *Conn) submitters(ctx context.Context, s *directory.Snapshot, p *directory.Proposal) (members []route.Node, _ error) {
	enables := directory.UpgradeOf(p.Command) != nil
	showsResult := enables || protocol.Has(s.Protocol(), protocol.History)
	if !c.AgentSignsRequests() || !showsResult {
		return nil, nil
	}
	versions, roster := c.plane.VersionsWithin(ctx, stragglerTime), c.Roster(0)
	older := 0
	for seat, v := range versions[:min(len(versions), len(roster.Members.Nodes))] {
		if protocol.Has(v.Supported, protocol.DelegatedRequests) {
			members = append(members, route.Node{ID: roster.Node(seat), Node: roster.Members.Nodes[seat]})
		} else if v.Supported > 0 {
			older++
		}
	}
	switch oneIsCorrect := len(members) >= c.root.Config().Size().Weak(); {
	case older > 0 && !oneIsCorrect:
		return nil, nil
	case len(members) == 0:
		return nil, cmp.Or(Interrupted(ctx), c.plane.Unreachable())
	}
	return members, nil
}

// awaitCommand sends m to the members until a command, which need not be p, has followed p's predecessor.
func (c *Conn) awaitCommand(ctx context.Context, members []route.Node, p *directory.Proposal, m *control.SubmitFor) (*directory.Snapshot, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	for pause := 2 * pollInterval; ; pause = flow.Backoff(pause, pollInterval, time.Second) {
		round, endRound := sshagent.WithTimeout(ctx, pause)
		var sending sync.WaitGroup
		for _, n := range members {
			sending.Go(func() { _, _ = c.Ask(round, n, 0, m) }) // it has no answer
		}
		<-round.Done()
		endRound()
		sending.Wait()
		switch s, _ := c.fetch(ctx, ^uint64(0)); {
		case s.Head.LastCommand != p.Previous:
			return s, nil
		case ctx.Err() != nil:
			return nil, &advice.Error{Outcome: session.OutcomeUnknown, Err: ctx.Err(), Cause: "the directory does not show the proposal yet"}
		}
	}
}
