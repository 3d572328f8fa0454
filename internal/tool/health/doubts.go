package health

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
)

// HalfTransactions says what a loss of writes in some keyspaces does to transactions.
const HalfTransactions = "a transaction between one of these keyspaces or tables and another group may be left HALF APPLIED"

// Doubts are the transactions that a loss of writes may leave half applied, as single members claim.
type Doubts struct {
	Transactions []control.OpenTransaction `json:"transactions"`    // ordered by control.CompareOpen
	Unlisted     []uint64                  `json:"unlisted_groups"` // of which no member has listed all, ascending
}

// AskDoubts collects the open transactions that involve groups which are about to lose writes. Their
// records go once those groups serve again. It unites all members' answers, so that a liar can hide
// nothing. It returns nil if there are no such groups.
func (p Preview) AskDoubts(ctx context.Context, lossy []uint64) *Doubts {
	s, question := p.Before, &control.GetUnfinished{}
	if len(lossy) == 0 {
		return nil
	}
	for _, id := range lossy {
		question.Ranges = question.Ranges.Union(s.Group(id).Ranges).Union(s.Group(id).Orders.Move.Ranges)
	}
	ctx, cancel := sshagent.WithTimeout(ctx, p.Timeout)
	defer cancel()
	d, groups := &Doubts{Transactions: []control.OpenTransaction{}, Unlisted: []uint64{}}, s.LiveGroups()
	for i, answers := range EachGroup(groups, func(g *directory.Group) []control.Message {
		ctx, cancel := sshagent.WithTimeout(ctx, presenceTimeout)
		defer cancel()
		return Each(g.Seats.Nodes, func(id int) control.Message {
			if slices.Contains(p.Faulty, id) {
				return nil
			}
			answer, _ := p.Conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, g.ID, question) // a failure is a missing answer
			return answer
		})
	}) {
		whole := false
		for _, answer := range answers {
			if m, ok := answer.(*control.Unfinished); ok {
				d.Transactions, whole = append(d.Transactions, m.List...), whole || !m.More
			}
		}
		if !whole {
			d.Unlisted = append(d.Unlisted, groups[i].ID)
		}
	}
	slices.SortFunc(d.Transactions, control.CompareOpen)
	d.Transactions = slices.Compact(d.Transactions)
	return d
}

func (d *Doubts) String() string {
	lines := []string{"the surviving records show no transaction in doubt"}
	if len(d.Transactions) > 0 {
		lines[0] = "these transactions are in doubt; keep this list, because their records will be deleted:"
	}
	for _, x := range d.Transactions {
		stage := "prepared"
		if x.Committed {
			stage = "COMMITTED"
		}
		lines = append(lines, fmt.Sprintf("  %q, due at %s: %s in %q%s, and unconfirmed in %q%s", x.ID, time.UnixMilli(x.Deadline).UTC().Format(time.RFC3339),
			stage, x.Keyspace, tableNote(x.Keyspace), x.Awaited, tableNote(x.Awaited)))
	}
	if len(d.Unlisted) > 0 {
		lines = append(lines, fmt.Sprintf("no member of groups %v has listed all its records", d.Unlisted))
	}
	return strings.Join(append(lines, "a transaction that had finished has no such record and may be half lost too, so check your application's totals"), "\n")
}

// ReturningUsers says what a loss of writes in a group does to access.
const ReturningUsers = "all logins end, and deleted users, earlier passwords and roles may return, and authentication may be disabled again"

// LoseWrites warns of what a loss of writes in some groups does to transactions and to access.
func (i *Impact) LoseWrites(lossy []uint64) {
	if len(lossy) > 0 {
		i.warn("The keyspaces of groups %v may lose writes, so %s.", lossy, HalfTransactions)
		i.warn("If groups %v lose writes, %s; repeat such changes afterwards.", lossy, ReturningUsers)
	}
}
