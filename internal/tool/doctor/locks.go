package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files/sshagent"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// GroupLocks are the locks that at least one correct member of a group has reported.
type GroupLocks struct {
	Group   uint64         `json:"group"`
	Checked bool           `json:"checked"` // f+1 members have answered
	Locks   []control.Lock `json:"locks"`   // oldest first
}

// askLocks asks the nodes that are known to answer.
func askLocks(ctx context.Context, src Source, answering health.VitalsByNode, timeout time.Duration) []GroupLocks {
	s := src.Directory
	return health.EachGroup(s.LiveGroups(), func(g *directory.Group) GroupLocks {
		ctx, cancel := sshagent.WithTimeout(ctx, timeout)
		defer cancel()
		return agreedLocks(g.ID, g.Seats.Size().Weak(), health.Each(g.Seats.Nodes, func(id int) *control.Locks {
			if answering[id] == nil {
				return nil
			}
			answer, _ := src.Conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, g.ID, &control.GetLocks{}) // a failure is a missing answer
			locks, _ := answer.(*control.Locks)
			return locks
		}))
	})
}

// agreedLocks keeps what weak members report, with an age that all of those have reached.
// An answer is nil if it is missing.
func agreedLocks(group uint64, weak int, answers []*control.Locks) GroupLocks {
	answers = slices.DeleteFunc(answers, func(a *control.Locks) bool { return a == nil })
	ages := map[control.Lock][]int64{} // by the lock without its age
	for _, a := range answers {
		seen := map[control.Lock]bool{}
		for _, l := range a.List {
			age := l.AgeMillis
			if l.AgeMillis = 0; !seen[l] {
				seen[l], ages[l] = true, append(ages[l], age)
			}
		}
	}
	agreed := GroupLocks{Group: group, Checked: len(answers) >= weak}
	for l, all := range ages {
		if slices.Sort(all); len(all) >= weak {
			l.AgeMillis = all[len(all)-weak]
			agreed.Locks = append(agreed.Locks, l)
		}
	}
	slices.SortFunc(agreed.Locks, func(a, b control.Lock) int {
		return cmp.Or(cmp.Compare(b.AgeMillis, a.AgeMillis), cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Awaited, b.Awaited), cmp.Compare(a.AwaitedGroup, b.AwaitedGroup))
	})
	return agreed
}

func (e *examination) locks() string {
	oldest, checked, blocked := time.Duration(-1), 0, map[uint64][]string{} // by the group that lacks a quorum
	for _, g := range e.Locks {
		if g.Checked {
			checked++
		}
		for _, l := range g.Locks {
			age := (time.Duration(min(l.AgeMillis, math.MaxInt64/int64(time.Second))) * time.Millisecond).Round(100 * time.Millisecond)
			oldest = max(oldest, age)
			if id, found := e.withoutQuorum(l.AwaitedGroup, g.Group); found {
				blocked[id] = append(blocked[id], describeLock(g.Group, l, age))
			} else if age > e.limits.LockAge {
				e.found(Problem, e.command("status --group %d", l.AwaitedGroup),
					"%s, which may itself wait for another group; otherwise check the links between both groups' nodes, and their agreed time", describeLock(g.Group, l, age))
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(blocked)) {
		e.found(Problem, fmt.Sprintf("%s  # for each node of group %d that is down; if their data is lost, follow %s", e.startNode(), id, e.command("status --group %d", id)),
			"%s, and group %d has no quorum; the locks that wait for it (%d) end by themselves once it serves again or is recovered", blocked[id][0], id, len(blocked[id]))
	}
	summary := "no transaction holds a lock"
	if oldest >= 0 {
		summary = fmt.Sprintf("the oldest lock of a transaction is %v old", oldest)
	}
	if checked == 0 {
		return notChecked
	} else if checked < len(e.Locks) {
		summary += fmt.Sprintf(", in the %d of %d groups that answer", checked, len(e.Locks))
	}
	return summary
}

func describeLock(group uint64, l control.Lock, age time.Duration) string {
	awaited := "a keyspace that this key may not read"
	if l.Awaited != "" {
		awaited = health.DescribeKeyspace(l.Awaited)
	}
	return fmt.Sprintf("a transaction has locked keys of %s in group %d for %v, and operations on them wait; it waits for %s in group %d",
		health.DescribeKeyspace(l.Keyspace), group, age, awaited, l.AwaitedGroup)
}

// withoutQuorum returns the first of some groups that has none.
func (e *examination) withoutQuorum(ids ...uint64) (_ uint64, found bool) {
	for _, id := range ids {
		if slices.ContainsFunc(e.Status.Groups, func(g health.Group) bool { return g.Group == id && g.State == health.GroupNoQuorum }) {
			return id, true
		}
	}
	return 0, false
}
