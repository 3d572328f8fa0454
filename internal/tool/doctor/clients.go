package doctor

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

// clientLimit explains a limit of control.Admission.
type clientLimit struct {
	severity    Severity // a note if clients only wait, and go on by themselves
	effect, fix string
}

const (
	moreKeys  = "tagma client add --out DIR --keyspaces NAMES  # spread the hosts over more keys"
	busyNodes = "top  # on those hosts; if this lasts, lower the load or give them more CPUs"
)

func (e *examination) moreMemory() string {
	return e.setOption("memory", "LARGER-SIZE")
}

func (e *examination) clientLimits() map[string]clientLimit {
	return map[string]clientLimit{
		control.ConnectionLimit: {Problem, "have refused or closed connections of clients, for lack of memory or open files",
			e.moreMemory() + "; or raise their limit on open files"},
		control.HandshakeLimit: {Problem, "have turned away new connections, which arrived faster than they could be authenticated",
			"journalctl -u 'tagma-node*' --grep 'too many new connections'  # on those hosts, for the address of a flood or of clients that reconnect in a loop"},
		control.CPULimit: {Problem, "have turned away new connections, to keep CPU time for the clients that they have", busyNodes},
		control.ReleaseLimit: {Problem, "have refused programs of an older release, which lack the protocol version in force",
			"journalctl -u 'tagma-node*' --grep 'program of an older release'  # on those hosts, for their keys; rebuild or update those programs"},
		control.LimitSessions.String(): {Problem, "have made new clients wait, because all sessions of their key are in use",
			moreKeys + ", and keep clients open between calls"},
		control.LimitSessionResults.String():  {Note, "have dropped cached results of a key early, so a repeated request may find none", moreKeys},
		control.LimitPendingRequests.String(): {Note, "have made requests wait, because their queues were full", busyNodes},
		control.LimitWaitingReads.String():    {Note, "have made reads wait, because their queues were full", busyNodes},
		control.LimitWriteRate.String():       {Note, "have slowed down writers, because their stores could not hash and save the writes any faster", busyNodes},
		control.LimitSubscriptions.String():   {Problem, "have refused or ended subscriptions, so some watches poll", e.moreMemory() + "; or watch fewer ranges"},
		control.LimitPollingWatches.String():  {Problem, "have refused or dropped watches that poll", "tagma version  # on the clients' hosts; newer clients and gateways subscribe instead"},
	}
}

// clients names the limits that have recently made clients wait, or refused or cut them off.
// Nobody can verify a node's account, so each finding is its claim.
func (e *examination) clients() string {
	if len(e.Status.Clients) == 0 {
		return notChecked
	}
	nodes := map[string][]int{}
	var fullest control.Admission
	var waiting uint64
	for _, id := range slices.Sorted(maps.Keys(e.Status.Clients)) {
		a := e.Status.Clients[id]
		for _, limit := range slices.Compact(slices.Sorted(slices.Values(a.Reached))) {
			nodes[limit] = append(nodes[limit], id)
		}
		if waiting = max(waiting, a.Waiting); a.Connections >= fullest.Connections {
			fullest = a
		}
		if nearlyFull(a) && !slices.Contains(a.Reached, control.ConnectionLimit) {
			e.found(Note, e.moreMemory(), "node %d has %d connections, and its memory budget is sized for %d", id, a.Connections, a.MaxConnections)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		limit, known := e.clientLimits()[name]
		if !known {
			limit = clientLimit{Note, "have reached a limit that this build does not know", "tagma version  # run the doctor of the nodes' release"}
		}
		var cause string
		if limit.fix == busyNodes {
			cause = e.largestSourceAt(nodes[name]...)
		}
		e.found(limit.severity, limit.fix, "nodes %v %s (limit %q)%s", nodes[name], limit.effect, name, cause)
	}
	return fmt.Sprintf("the busiest node has %d of %d connections, and at most %d wait at a node", fullest.Connections, fullest.MaxConnections, waiting)
}

func nearlyFull(a control.Admission) bool {
	return a.Connections > a.MaxConnections-a.MaxConnections/10
}
