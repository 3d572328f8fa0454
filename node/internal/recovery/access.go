package recovery

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
)

// endLogins ends all logins, unless the state is known to have every write.
func (s firstState) endLogins() error {
	m, hasLogins := s.machine().(salvage.LoginEnder)
	if s.Complete || !hasLogins {
		return nil
	}
	return s.edit(func(p host.Plane) error { return p.EditKeyspaces(m.EndLogins) })
}

// userNotes warns of the rights within keyspaces, of which nothing outside the lost cluster has a record.
func (s firstState) userNotes() []string {
	switch _, hasLogins := s.machine().(salvage.LoginEnder); {
	case s.Complete:
		return nil
	case hasLogins:
		return []string{"warning: all logins end, but users, passwords, roles and whether authentication is on return to this state; repeat their later changes before you let applications reach the new cluster"}
	}
	return []string{"warning: any users and logins that the custom state machine keeps return to this state"}
}

// keyNotes says whom a new cluster with these operators leaves out, and whose rights may return in it.
func (s firstState) keyNotes(operators []directory.Operator) (notes []string) {
	_, left := s.currentClients(s.Directory.Policy.Clients)
	for _, x := range left {
		notes = append(notes, fmt.Sprintf("left out key %.16s of client %q, whose access was revoked later", x.Key, x.Name))
	}
	head := s.Directory.Head
	for _, o := range head.Operators {
		if !slices.Contains(operators, o) {
			notes = append(notes, fmt.Sprintf("left out operator %q, who was removed later", o.Name))
		} else if s.records.Retired(o.Key) {
			notes = append(notes, fmt.Sprintf("warning: operator %q was removed later, and returns because too few others can approve this state; add the present operators to the new cluster, and remove it again", o.Name))
		}
	}
	switch own := slices.IndexFunc(s.records, func(r files.Record) bool { return r.Genesis.ID() == s.Genesis.ID() }); {
	case s.Complete:
	case own < 0 && protocol.Has(s.Protocol, protocol.Directory):
		notes = append(notes, "warning: no record of the cluster's revocations could be read, so clients and operators that were revoked later return; give --operator the directory that was used last")
	case own >= 0 && s.records[own].Version > s.Directory.Version && s.records[own].Head.Threshold > head.Threshold:
		notes = append(notes, fmt.Sprintf("warning: the operator threshold returns from %d to %d; raise it again in the new cluster", s.records[own].Head.Threshold, head.Threshold))
	}
	return notes
}
