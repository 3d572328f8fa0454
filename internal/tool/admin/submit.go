package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// ProposalLifetime is how long a proposal in a file can collect signatures, unless its author chooses.
const ProposalLifetime = 7 * 24 * time.Hour

// Propose returns the unsigned proposal of a command that is to follow directory s.
func (c *Conn) Propose(s *directory.Snapshot, command directory.Command, lifetime time.Duration) *directory.Proposal {
	return directory.NewProposal(c.Genesis().ID(), s.Head.LastCommand, command, time.Now().Add(lifetime).UnixMilli())
}

// Approve is Propose for a command that one operator signs and submits at once.
func (c *Conn) Approve(s *directory.Snapshot, command directory.Command, operator files.Key) (*directory.Proposal, error) {
	p := c.Propose(s, command, directory.DirectLifetimeMillis*time.Millisecond)
	p.Sign(operator)
	return p, operator.Err()
}

// Check says why directory s would not accept a proposal now.
func (c *Conn) Check(s *directory.Snapshot, p *directory.Proposal) error {
	return p.Check(c.Genesis().ID(), s.Head, time.Now().UnixMilli(), auth.Ed25519{})
}

// WriteProposal writes a proposal to a new file.
func WriteProposal(ctx context.Context, path string, p *directory.Proposal) error {
	outcome.Watch(ctx, path)
	if err := files.WriteFile(path, ProposalText(p), 0o644); err != nil {
		return advice.Refuse("name a new file with --propose", "%w", err)
	}
	return nil
}

// Submit has group 0 execute a signed proposal, and returns the result of that proposal.
//
// That need not be the result of the request. The signatures are all the authority that a proposal
// needs, so any replica that has seen it can submit it, before the request or after its failure.
func (c *Conn) Submit(ctx context.Context, p *directory.Proposal) error {
	if directory.UpgradeOf(p.Command) != nil {
		return c.settle(ctx, p, c.plane.Enable(ctx, p))
	}
	return outcome.Atomic(ctx, func(ctx context.Context) error {
		r, err := c.Do(ctx, 0, &control.Submit{Proposal: *p, Quiet: true})
		if err == nil || r.Refusal != "" || client.Unknown(err) || errors.Is(err, client.ErrDenied) {
			return c.settle(ctx, p, err)
		}
		cause, _ := advice.Split(err)
		return undecided(err, cause+"; a node that has received the proposal can submit it until it expires")
	})
}

// settle returns the result of a proposal whose request has ended with err.
func (c *Conn) settle(ctx context.Context, p *directory.Proposal, err error) error {
	ran := errors.Is(err, directory.ErrSubmitted)
	if !ran && !errors.Is(err, directory.ErrOutdated) {
		return err
	}
	page, unread := c.Events(ctx, directory.EventQuery{Kinds: 1 << directory.EventCommand, Limit: directory.MaxEventsListed})
	at := slices.IndexFunc(page.Events, func(e directory.Event) bool { return e.MayRecord(p) })
	switch {
	case unread != nil:
	case !ran && at < 0 && !page.More:
		return advice.Refuse("", "%w", directory.ErrOutdated)
	case ran && at >= 0:
		// The history has no digests. While no proposal has followed, the newest such event is p's.
		if s, err := c.Directory(ctx); err == nil && s.Head.LastCommand == p.Digest() {
			return refusal(page.Events[at].Refusal)
		}
	}
	if ran {
		return undecided(err, "another party has submitted this proposal first, and its result could not be read")
	}
	return undecided(err, "another command was submitted meanwhile, and this proposal may have run before it")
}

const checkFirst = "check with `tagma events` or `tagma status` before you repeat the command"

func undecided(err error, cause string) error {
	return &advice.Error{Outcome: client.OutcomeUnknown, Err: err, Cause: cause, Next: checkFirst}
}

// refusal returns the error for the refusal in a group's result, which may be empty.
func refusal(text string) error {
	if text == "" {
		return nil
	}
	return advice.Refuse("", "%w", cmp.Or(directory.Superseded(text), errors.New(text)))
}
