package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// watchedRebuilds bounds the groups whose new members one poll asks.
const watchedRebuilds = 8

// Recovering says what a recovery waits for, or "" once all successors order operations. It
// fails if a correct new member needs more concessions from the operators, or cannot prove the state.
func (c *Conn) Recovering(ctx context.Context, s *directory.Snapshot, x *directory.Recover) (remaining string, _ error) {
	var left []*directory.Recovery
	for _, terms := range x.Groups {
		if r := s.Recovery(terms.Group); r != nil {
			left = append(left, r)
		}
	}
	for _, r := range left[:min(len(left), watchedRebuilds)] {
		text, err := describeRebuilds(s, r, c.rebuilds(ctx, s, r))
		if err != nil {
			return "", err
		}
		remaining += "\n  " + text
	}
	if left != nil {
		return fmt.Sprintf("%d of %d groups are being rebuilt%s", len(left), len(x.Groups), remaining), nil
	}
	for _, g := range s.LiveGroups() {
		switch successor := slices.ContainsFunc(x.Groups, func(terms directory.Replacement) bool {
			return terms.Group < g.ID && slices.Equal(terms.Members, g.Seats.Nodes)
		}); {
		case g.Origin.Base.Seq == 0 || g.Condemned():
		case g.Status.Number == 0:
			return fmt.Sprintf("the members of group %d still fetch the recovered state", g.ID), nil
		case successor:
			if remaining = c.NotServing(ctx, s, g.ID); remaining != "" {
				return remaining, nil
			}
		}
	}
	return "", nil
}

// Lacking returns what a recovery's new members have stopped for, because its terms do not concede it.
func (c *Conn) Lacking(ctx context.Context, s *directory.Snapshot, r *directory.Recovery) directory.Concessions {
	_, err := describeRebuilds(s, r, c.rebuilds(ctx, s, r))
	empty := errors.Is(err, directory.ErrEmpty)
	return directory.Concessions{AcceptLoss: empty || errors.Is(err, directory.ErrLossy), AcceptEmpty: empty}
}

// rebuilds returns the unverified accounts of a group's new members, by seat. Those of members
// that do not answer, or know other terms, are nil.
func (c *Conn) rebuilds(ctx context.Context, s *directory.Snapshot, r *directory.Recovery) []*control.Rebuild {
	ctx, cancel := sshagent.WithTimeout(ctx, time.Second)
	defer cancel()
	reports := make([]*control.Rebuild, len(r.Members))
	var asking sync.WaitGroup
	for seat, id := range r.Members {
		if !r.Gone(s.Group(r.Group), s.Node(id)) {
			asking.Go(func() {
				answer, _ := c.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, r.Group, &control.GetRebuild{})
				if m, ok := answer.(*control.Rebuild); ok && m.Attempt == r.Attempt {
					reports[seat] = m
				}
			})
		}
	}
	asking.Wait()
	return reports
}

func describeRebuilds(s *directory.Snapshot, r *directory.Recovery, reports []*control.Rebuild) (string, error) {
	count, fetched, problem := map[control.RebuildStage]int{}, uint64(0), ""
	damage, unproven := "", 0
	for seat, m := range reports {
		if m == nil {
			continue
		}
		if strings.HasPrefix(m.Problem, control.SurvivorsDamaged) {
			damage = fmt.Sprintf(" (node %d reports %q; `tagma recover group %d` names them, given each survivor's directory with --from)", r.Members[seat], m.Problem, r.Group)
		}
		if strings.HasPrefix(m.Problem, control.ErrUnproven.Error()) {
			unproven++
		}
		if count[m.Stage], fetched = count[m.Stage]+1, max(fetched, m.Bytes); m.Problem != "" {
			problem = fmt.Sprintf("; node %d reports: %s", r.Members[seat], strings.Join(strings.Fields(m.Problem), " "))
		}
	}
	g, weak, needed := s.Group(r.Group), quorum.Size(len(r.Members)).Weak(), r.Needed(s.Protocol())
	switch liar := slices.IndexFunc(r.Members, s.Convicted); {
	case liar >= 0:
		return "", advice.Refuse("run `tagma recover` again, which chooses another", "group %d stays condemned, because its new member, node %d, has been convicted of lying", r.Group, r.Members[liar])
	case count[control.RebuildEmpty] >= weak:
		return "", advice.Refuse(fmt.Sprintf("use a backup with `tagma recover group %d --backup`, or repeat the command with --accept-empty --accept-loss", r.Group),
			"group %d stays condemned, because %w%s", r.Group, directory.ErrEmpty, damage)
	case count[control.RebuildLossy] >= weak:
		return "", advice.Refuse("start any other member that is left and repeat the command, or repeat it with --accept-loss",
			"group %d stays condemned, because the logs of nodes %v do not rule out that %w%s", r.Group, r.Survivors, directory.ErrLossy, damage)
	case unproven >= weak && count[control.RebuildAttested] < needed:
		return "", advice.Refuse(fmt.Sprintf("start any other member that is left and repeat the command; otherwise run `tagma recover group %d` "+
			"with --from for each survivor's directory, or with --backup", r.Group),
			"group %d stays condemned, because %w: retired node keys could have forged it, or it lacks the batch that closed its epoch", r.Group, control.ErrUnproven)
	case !g.Buildable():
		return fmt.Sprintf("group %d waits for the outcome of its move to group %d", r.Group, g.Orders.Move.Target), nil
	}
	return fmt.Sprintf("group %d: %d members have rebuilt it, and %d must agree; %.1f MB fetched%s%s",
		r.Group, count[control.RebuildAttested], needed, float64(fetched)/1e6, problem, holdUp(r, reports, needed)), nil
}

// holdUp names the next step if survivors keep a group from being rebuilt, or returns "". It
// blames a node only on the word of f+1 members, so that a liar cannot have a correct one left out.
func holdUp(r *directory.Recovery, reports []*control.Rebuild, needed int) string {
	n := quorum.Size(len(r.Members))
	confirmed := func(members int, says func(*control.Rebuild) bool) bool {
		return len(slices.DeleteFunc(slices.Clone(reports), func(m *control.Rebuild) bool { return m == nil || !says(m) })) >= members
	}
	for _, id := range r.Survivors {
		if confirmed(n.Weak(), func(m *control.Rebuild) bool { return slices.Contains(m.Awaited, id) }) {
			return fmt.Sprintf("\n    it waits for node %d; if that node is faulty and not just slow, run `tagma recover --without %[1]d`", id)
		}
	}
	results := slices.DeleteFunc(slices.Clone(reports), func(m *control.Rebuild) bool { return m == nil || m.Stage != control.RebuildAttested })
	agreed := slices.ContainsFunc(results, func(a *control.Rebuild) bool {
		return confirmed(needed, func(m *control.Rebuild) bool { return m.Root == a.Root })
	})
	if len(results) >= n.Quorum() && !agreed {
		return fmt.Sprintf("\n    their results differ, so the machine is not deterministic or one of nodes %v lies; leave that one out with `tagma recover --without ID`", r.Survivors)
	}
	return ""
}
