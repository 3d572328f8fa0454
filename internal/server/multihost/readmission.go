package multihost

import "github.com/tagma-db/tagma/internal/pbft/message"

// readmissionPause is the period in which a node asks at most once, however often its readiness is checked.
const readmissionPause = 2 * second

// readmission ends the wait of a replica that has left its view alone while its group is idle.
//
// Such a replica votes again only in a new view. The primary starts one when it gets the replica's
// status, provided that its own view is old enough. But a replica without work sends no status [I10].
// The group loses nothing by that, because it changes its view as soon as it needs the replica. The
// node however stays unready, and whatever waits for it, such as a rolling restart, waits for ever.
// So a check of readiness is the demand on which the replica sends its status.
type readmission struct {
	wanted bool
	next   message.Ticks
}

// SeekReadmission has each replica that is between views tell the other members so, in the next round.
func (n *Node) SeekReadmission() {
	if !n.readmission.wanted {
		n.readmission.wanted = true
		n.clock.soon()
	}
}

func (n *Node) askForReadmission() {
	if !n.readmission.wanted || !n.clock.reached(n.readmission.next) {
		return
	}
	n.readmission = readmission{next: n.clock.now + readmissionPause}
	for r := range n.Replicas {
		if report := r.Host.Report(); r.Host.Plane().Retired() || report.Active || report.State != "" {
			continue
		}
		for seat, key := range r.Config.Members {
			if key != n.key {
				r.Host.LinkUp(seat) // sends a status
			}
		}
	}
}
