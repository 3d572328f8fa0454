package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Verdicts on a replica.
const (
	OK        = "ok"        // it answers correctly and in time
	Slow      = "slow"      // it answers correctly, but late. Or it is far behind, gets requests too late to vote on them, has left its view alone, or has a full disk
	Silent    = "silent"    // it is connected, and answers nothing
	Down      = "down"      // it accepts no connection, or reports that it cannot start, as when its WAL is lost
	Lying     = "lying"     // evidence shows it, or its answers differ from those of more than f others
	Repairing = "repairing" // it reports that it is fetching the state from others, or that its store is damaged
	Diverged  = "diverged"  // it reports that its state differs from those of others, and answers no client
	Unknown   = "unknown"   // the group as a whole does not answer, or only this host cannot reach the replica
)

// States of a group.
const (
	GroupHealthy  = "healthy"       // every replica is ok, and all can reach each other. With `limits_clients`, the exit code is still 0
	GroupDegraded = "degraded"      // it serves, but some replica is not ok or some link is missing
	GroupStalled  = "not answering" // a quorum is reachable, but executes nothing
	GroupDiverged = "states differ" // more than f replicas say that no quorum can sign one state, so it does not serve
	GroupNoQuorum = "no quorum"     // too few replicas are reachable, so reads and writes fail. With `unconfirmed`, the others could be serving without them
	GroupUnknown  = "unknown"       // enough members run, but they have no room for this client, refuse its key, or cannot be reached from this host
	GroupEmpty    = "empty"         // it holds no data, and is starting or being retired. It counts as healthy
)

const slowAfter = 500 * time.Millisecond // behind f+1 others, a replica is slow

// Report is what status prints with -w json.
type Report struct {
	Format  int     `json:"format"`  // the version of this format
	Cluster string  `json:"cluster"` // the cluster's ID
	Epoch   uint64  `json:"epoch"`   // the version of group 0's membership
	Groups  []Group `json:"groups"`  // the groups that were examined

	Healthy   bool   `json:"healthy"`          // every group is healthy, and evictions have not weakened the spread over zones or hosts
	Settled   bool   `json:"settled"`          // no change is under way or planned
	Directory uint64 `json:"directory"`        // the version of the cluster's directory
	Nodes     []Node `json:"nodes"`            // the nodes, as in `tagma node ls`
	Moves     []Move `json:"moves"`            // the moves of keyspaces that are under way
	Copies    []Copy `json:"copies,omitempty"` // the replicas that are copying their group's state
	Planner   string `json:"planner"`          // what the planner is doing, or why it does nothing

	Shortages Shortages `json:"shortages,omitempty"` // the disks for which copies wait
	Undo      []string  `json:"undo,omitempty"`      // the commands, without the word tagma, that take back unfinished drains, resizes and moves

	Down    []int    `json:"down_nodes"` // the IDs of the nodes that are down; a survey of one group among several leaves this and the next three empty
	Zones   []Domain `json:"zones"`      // the zones, with what the cluster survives
	Hosts   []Domain `json:"hosts"`      // the hosts in the addresses of the nodes, likewise
	Summary []string `json:"summary"`    // the lines that say what is down, and what the cluster survives

	Organisations []Domain `json:"organisations,omitempty"` // those that run the nodes, with what the cluster survives

	ZoneAdvice string `json:"zone_advice,omitempty"` // the next step if a zone's outage is not survived, unless only liars cause that

	Liars []Liar `json:"liars"` // the nodes that are convicted or accused of lying, even without a replica, by ascending ID

	Restores []Restore      `json:"unfinished_restores,omitempty"` // the restores that are unfinished; Survey leaves it to UnfinishedRestores
	Staged   *StagedRestore `json:"staged_restore,omitempty"`      // the restore whose data the groups are taking in or checking

	Clients map[int]control.Admission `json:"clients,omitempty"` // the connections and the reached limits of each node that reports them, by its ID
}

// Group is the health of one replica group.
type Group struct {
	Group    uint64    `json:"group"`    // the group's ID
	N        int       `json:"n"`        // the number of its replicas
	F        int       `json:"f"`        // how many of them may lie while results stay correct
	View     uint64    `json:"view"`     // the term of its primary
	Primary  int       `json:"primary"`  // its leader, or -1 if that is unreachable or too few replicas tell their view
	Stable   uint64    `json:"stable"`   // the last slot, or log position, whose resulting state a quorum has signed
	Executed uint64    `json:"executed"` // the last slot that it has executed
	Healthy  bool      `json:"healthy"`  // its state counts as healthy
	CanLose  int       `json:"can_lose"` // how many further replicas may stop while it serves. Restart a node only if this is at least 1
	Replicas []Replica `json:"replicas"` // its members, in the order of their seats
	Quorum   int       `json:"quorum"`   // how many replicas it needs to make progress
	Advice   string    `json:"advice"`   // the next step, which is empty if the group is healthy and limits no client
	Protocol int       `json:"protocol"` // the protocol version in force, or 0 if that is unknown

	MachineVersion int `json:"machine_version"` // the version of the state machine in force, or 0 if that is unknown

	Epoch   uint64   `json:"epoch"`   // the version of its membership
	Share   float64  `json:"share"`   // its part of the hash space, from 0 to 1
	Changes []string `json:"changes"` // the changes that are under way
	Reason  string   `json:"reason"`  // the reason for a change of its members
	State   string   `json:"state"`   // one of the states of a group

	Condemned bool `json:"condemned,omitempty"` // it never serves again

	MissingLinks []Link `json:"missing_links,omitempty"` // the pairs of running members that cannot reach each other, ascending

	LimitsClients bool `json:"limits_clients,omitempty"` // a member says that it makes clients wait, or refuses them

	Outages     int  `json:"outages"`               // how many replicas may stop or lie in all while it serves, which is n less the quorum
	CanLie      int  `json:"can_lie"`               // how many further replicas may lie before results can be wrong
	Unconfirmed bool `json:"unconfirmed,omitempty"` // the lack of a quorum is only this host's view

	executes bool // f+1 replicas have answered the last operation alike
}

// Serving reports whether the group is seen to execute operations.
func (g Group) Serving() bool {
	return !slices.Contains([]string{GroupNoQuorum, GroupStalled, GroupDiverged, GroupUnknown, GroupEmpty}, g.State)
}

// Available counts the replicas that could help to form a quorum.
func (g Group) Available() int {
	return len(slices.DeleteFunc(slices.Clone(g.Replicas), Replica.Unavailable))
}

// Faulty returns the replicas that are not ok.
func (g Group) Faulty() []Replica {
	return slices.DeleteFunc(slices.Clone(g.Replicas), func(r Replica) bool { return r.Verdict == OK })
}

// Replica is the verdict on one member of a group.
type Replica struct {
	ID        int      `json:"id"`               // the ID of its node
	Role      string   `json:"role"`             // either `primary`, or `backup` for what etcd calls a follower
	Verdict   string   `json:"verdict"`          // one of the verdicts on a replica
	Reason    string   `json:"reason"`           // the reason for the verdict
	Lag       uint64   `json:"lag"`              // the number of slots by which it is behind its group
	KeySince  string   `json:"key_since"`        // when its node got its key, in RFC 3339 form. An intruder who came later may still have that key
	Evidence  []string `json:"evidence"`         // what shows that it lies
	Supported int      `json:"supported"`        // the newest protocol version of its binary, or 0 if that is unknown
	Build     string   `json:"build"`            // the module version of its binary, which may be empty
	Seat      int      `json:"seat"`             // its position among the group's members
	Address   string   `json:"address"`          // the address of its node
	Absent    bool     `json:"absent,omitempty"` // it answered nothing, which the verdict "lying" would hide

	MachineVersions protocol.MachineRange `json:"machine_versions,omitzero"` // the versions of the state machine that its program supports, if they are known

	Cause Cause `json:"-"` // of the verdict

	afterConviction string // the next step, if its node is convicted

	CutOff bool `json:"cut_off,omitempty"` // this host cannot reach it, while it answers other nodes

	retiring bool // it is about to stop, because its node has a new key
}

// dependable reports whether the group can count on a replica when others fail.
func (r Replica) dependable() bool { return r.Verdict == OK && !r.retiring }

// Unavailable reports whether a replica cannot help to form a quorum, honestly or not.
func (r Replica) Unavailable() bool { return r.Absent || r.Verdict == Down || r.Verdict == Silent }

// LostWAL reports whether the node runs, and says that it needs a new key because its WAL is lost.
func (r Replica) LostWAL() bool { return r.Cause == WALLost }

// judge makes verdicts from what was asked of all replicas: two operations
// that each had to answer, a report, and the evidence that they hold. Nothing
// else is known here: not what a demo told its nodes, and no replica's word
// alone convicts another. lied says whose answers were wrong, by replica, here
// or before; judge adds to it. node gives the ID of the node in a seat.
func judge(cfg *message.Config, node func(seat int) int, answers [][]client.Answer, probes []client.Probe, exhibits []client.Exhibit, lied []bool) Group {
	n := cfg.Size()
	g := Group{Group: cfg.Group, N: int(n), F: n.F(), Quorum: n.Quorum(), Outages: n.Outages()}
	alive := false // the group answers
	for _, round := range answers {
		agreed, liars := client.Agreed(round, n.Weak())
		alive, g.executes = alive || agreed != nil, agreed != nil
		for _, id := range liars {
			lied[id] = true
		}
	}
	evidence := collect(cfg, node, exhibits)
	for id, bad := range lied {
		if bad {
			evidence[id] = append(evidence[id], "its replies differ from those of f+1 others")
		}
	}
	var views, stable, executed []uint64
	for id, p := range probes {
		if p.Report != nil && len(evidence[id]) == 0 {
			views = append(views, uint64(p.Report.View))
			stable = append(stable, uint64(p.Report.Stable))
			executed = append(executed, uint64(p.Report.Executed))
		}
	}
	g.View, g.Stable, g.Executed = vouched(views, n), vouched(stable, n), vouched(executed, n)
	for id, p := range probes {
		r := Replica{ID: node(id), Seat: id, Role: "backup", Evidence: append([]string{}, evidence[id]...)}
		if p.Report != nil && uint64(p.Report.Executed) < g.Executed {
			r.Lag = g.Executed - uint64(p.Report.Executed)
		}
		r.Verdict, r.Cause, r.Reason = verdictOn(cfg, id, p, answers, alive, &r)
		if r.Verdict == OK && len(views) >= n.Weak() && uint64(p.Report.View) > g.View && !p.Report.Active {
			r.Verdict, r.Cause = Slow, LeftView
			r.Reason = fmt.Sprintf("does not vote: it waits for view %d, while its group is in view %d",
				p.Report.View, g.View)
		}
		g.Replicas = append(g.Replicas, r)
	}
	g.Healthy = len(g.Faulty()) == 0
	g.setMargins()
	g.State, g.Primary = stateOf(g, alive), -1
	if r := &g.Replicas[cfg.Primary(message.View(g.View))]; len(views) >= n.Weak() && !r.Unavailable() {
		g.Primary, r.Role = r.ID, "primary"
	}
	g.Advice = advise(g, surroundings{})
	return g
}

func stateOf(g Group, alive bool) string {
	switch {
	case g.Healthy:
		return GroupHealthy
	case g.statesDiffer():
		return GroupDiverged
	case g.Available() < g.Quorum:
		return GroupNoQuorum
	case !alive:
		return GroupStalled
	}
	return GroupDegraded
}

// verdictOn is the verdict on one replica, and why.
func verdictOn(cfg *message.Config, id int, p client.Probe, answers [][]client.Answer, alive bool, r *Replica) (verdict string, _ Cause, reason string) {
	replied, late, full := 0, false, false
	for _, round := range answers {
		if a := round[id]; a.Reply != nil {
			replied++
			full = full || a.Reply.Status == message.NoSpace
			late = late || a.After > decidedAfter(round, cfg.Size().Weak())+slowAfter
		}
	}
	r.Absent = p.Report == nil && replied == 0
	var cause Cause
	if p.Report != nil && p.Report.State != "" {
		verdict, cause, reason = readState(p.Report.State)
	}
	switch {
	case len(r.Evidence) > 0:
		return Lying, OtherCause, strings.Join(r.Evidence, "; ")
	case r.Absent && !p.Connected:
		return Down, causeOfFailure(p.Failure), cmp.Or(OneLine(p.Failure), "no connection")
	case r.Absent:
		return Silent, OtherCause, "connected, but not responding"
	case full && verdict != Down && verdict != Diverged:
		return Slow, DiskFull, control.DiskFull
	case verdict != "":
		return verdict, cause, reason
	case !alive:
		return Unknown, OtherCause, "the group does not answer operations"
	case replied < len(answers):
		return Slow, OtherCause, fmt.Sprintf("answered %d of %d operations in time", replied, len(answers))
	case p.Report == nil:
		return Slow, OtherCause, "answered operations, but not the status probe"
	case late:
		return Slow, OtherCause, fmt.Sprintf("answered more than %v after f+1 others", slowAfter)
	case r.Lag > uint64(cfg.Params.Window):
		return Slow, OtherCause, fmt.Sprintf("%d slots behind", r.Lag)
	}
	return OK, OtherCause, ""
}

// decidedAfter is when weak replicas had answered.
func decidedAfter(round []client.Answer, weak int) time.Duration {
	var times []time.Duration
	for _, a := range round {
		if a.Reply != nil {
			times = append(times, a.After)
		}
	}
	if len(times) < weak {
		return 0
	}
	slices.Sort(times)
	return times[weak-1]
}

// vouched is the highest number that a correct replica has reached: f+1 of
// those that reported are there or beyond.
func vouched(numbers []uint64, n quorum.Size) uint64 {
	slices.Sort(numbers)
	at := len(numbers) - n.Weak()
	if at < 0 {
		return 0
	}
	return numbers[at]
}

// collect counts the evidence by accused and charge. Proven items count
// whoever holds them; others only once f+1 replicas hold some against one and
// the same: one of them is correct.
func collect(cfg *message.Config, node func(seat int) int, exhibits []client.Exhibit) [][]string {
	out := make([][]string, len(cfg.Members))
	for id := range out {
		var accusers quorum.Set
		witnessed := 0
		counts := map[message.Charge]int{}
		for i := range exhibits {
			x := &exhibits[i]
			if x.Culprit != id {
				continue
			}
			if x.Proven() {
				counts[x.Charge]++
			}
			if x.Charge.Signed() {
				continue
			}
			witnessed++
			for _, by := range x.Seen {
				if by != id {
					accusers.Add(by)
				}
			}
		}
		for _, charge := range slices.Sorted(maps.Keys(counts)) {
			out[id] = append(out[id], fmt.Sprintf("%s, proven by what it signed (%s)", charge, items(counts[charge])))
		}
		if accusers.Len() >= cfg.Size().Weak() {
			out[id] = append(out[id], fmt.Sprintf("invalid messages, reported by replicas %v (%s)", members(accusers, node), items(witnessed)))
		}
	}
	return out
}

func items(n int) string {
	if n == 1 {
		return "1 item"
	}
	return fmt.Sprintf("%d items", n)
}

// members are the nodes in a set of seats.
func members(s quorum.Set, node func(seat int) int) (ids []int) {
	for id := range quorum.MaxN {
		if s.Has(id) {
			ids = append(ids, node(id))
		}
	}
	return ids
}

// surroundings are the facts outside a group that decide how it can be recovered.
type surroundings struct {
	severalGroups bool
	rootLost      bool  // group 0 is not seen to serve, so no operator command works
	destroyed     []int // members that cannot start, because a recovery has retired their keys
}

// recovery names the commands that work for a group whose quorum is lost for good.
func (s surroundings) recovery(group uint64) string {
	switch {
	case group == 0 && s.severalGroups:
		return "`tagma recover` names the command that rebuilds the cluster from the surviving nodes; until then leave the other nodes running, because groups with a quorum still serve"
	case group == 0:
		return "leave the other nodes running and run `tagma recover`, which changes nothing, says what can be lost, and prints the next commands"
	case s.rootLost:
		return "bring back group 0 first: recovering this group needs its quorum"
	}
	return "run `tagma recover`"
}

const adviceToRetry = "run `tagma status` again in a moment"

const adviceWhenViewLeft = "results are still correct; the replica votes again after the next view change, " +
	"which usually comes within a minute; restart no other node until then"

// advise returns the operator's next step for a group that is not healthy.
func advise(g Group, s surroundings) string {
	count := map[string]int{}
	for _, r := range g.Replicas {
		count[r.Verdict]++
	}
	available := g.Available()
	lost, lying := count[Down]+count[Silent], count[Lying]
	rejoining := slices.IndexFunc(g.Replicas, Replica.LostWAL)
	full := slices.IndexFunc(g.Replicas, func(r Replica) bool { return r.Cause == DiskFull })
	switch {
	case g.Condemned:
		return "the group is condemned and never serves again; `tagma recover` replaces it, or shows how far that is"
	case g.Healthy && g.LimitsClients:
		return "run `tagma doctor`, which explains the limits that clients have reached"
	case g.Healthy:
		return ""
	case lying > g.F:
		return fmt.Sprintf("%d replicas are lying and the group stays correct with %d, so results may be wrong; stop all writes, keep every node's directory, and run `tagma evidence export incident`", lying, g.F)
	case g.State == GroupDiverged:
		return g.exceptLiars(adviseOnDivergence(g))
	case adviseOnVantage(g) != "":
		return adviseOnVantage(g)
	case available < g.Quorum:
		return g.exceptLiars(fmt.Sprintf("no quorum: %d of %d replicas are available and %d are needed; start the nodes that are down and read their logs; "+
			"if their data is lost or corrupt, %s%s", available, g.N, g.Quorum, s.recovery(g.Group), adviseOnOnlyCopy(g)))
	case len(s.destroyed) > 0:
		return fmt.Sprintf("the key of node %d was declared destroyed; give it a new one with `tagma node replace %[1]d`", s.destroyed[0])
	case lost+lying > g.N-g.Quorum:
		return g.exceptLiars(fmt.Sprintf("%d of %d replicas are unavailable or lying, and %d correct ones are needed; first start any node that is down", lost+lying, g.N, g.Quorum))
	case adviseOnDamage(g) != "" && (lost+lying == 0 || !g.Serving()):
		return g.exceptLiars(adviseOnDamage(g))
	case len(g.MissingLinks) > 0:
		return g.exceptLiars(adviseOnLinks(g.MissingLinks))
	case lying > 0:
		return adviseOnLiar(g)
	case adviseOnDivergence(g) != "":
		return adviseOnDivergence(g)
	case rejoining >= 0 && !s.rootLost:
		return fmt.Sprintf("results are still correct; unless node %d rejoins by itself within a minute, give it a new key with `tagma node replace %[1]d`", g.Replicas[rejoining].ID)
	case slices.ContainsFunc(g.Replicas, Replica.Full):
		return adviceWhenFull
	case lost > 0:
		return "results are still correct; start the unavailable node, or read its log (`journalctl -u 'tagma-node*'` under systemd, log.txt in a demo node's directory, or else its standard error)"
	case full >= 0:
		return fmt.Sprintf("free some disk space on node %d; `tagma doctor` shows how much each node has left", g.Replicas[full].ID)
	case slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Cause == LeftView }):
		return adviceWhenViewLeft
	}
	return adviceToRetry
}

// OneLine makes untrusted text safe for a terminal. It joins the lines and replaces
// unprintable characters with '?', so that escape sequences cannot redraw the screen.
func OneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, strings.Join(strings.Fields(s), " "))
}
