package recovery

import (
	"context"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/server/multihost/salvage"
)

// keepsLogins reports whether the state has every write, and no setting has ever ended the logins. The new
// groups start with the policy of their genesis, under which logins that it has ended would be valid.
func (s firstState) keepsLogins() bool {
	return s.Complete && s.Directory.Policy.Logins.Generation == 0
}

// endLogins ends all logins, unless the state keeps them.
func (s firstState) endLogins(ctx context.Context) error {
	m, hasLogins := s.machine().(salvage.LoginEnder)
	if s.keepsLogins() || !hasLogins {
		return nil
	}
	return s.edit(ctx, func(p host.Plane, _ uint64) error { return p.EditKeyspaces(m.EndLogins) })
}

// restartLeases lets every lease that the recovery has outlasted start its TTL again.
func (s firstState) restartLeases(ctx context.Context) error {
	m, hasLeases := s.machine().(salvage.LeaseRestarter)
	if !hasLeases {
		return nil
	}
	return s.edit(ctx, func(p host.Plane, _ uint64) error { return p.EditKeyspaces(m.RestartLeases) })
}

// userNotes warns of the rights within keyspaces, of which nothing outside the lost cluster has a record.
func (s firstState) userNotes() []string {
	switch _, hasLogins := s.machine().(salvage.LoginEnder); {
	case s.Complete && hasLogins && !s.keepsLogins():
		return []string{"all logins end, because the cluster has used login-ttl or legacy-logins"}
	case s.HasAllSlots && !s.Complete && hasLogins:
		return []string{"all logins end, because data is lost"}
	case s.Complete && (s.keepsLogins() || s.machine() != nil):
		return nil
	case hasLogins:
		return []string{"warning: all logins end, but users, passwords, roles and whether authentication is on return to this state; repeat their later changes before you let applications reach the new cluster"}
	}
	return []string{"warning: any users and logins that the custom state machine keeps return to this state"}
}

// keyNotes says whom a new cluster with these operators leaves out, and whose rights may return in it.
func (s firstState) keyNotes(operators []directory.Operator) (notes []string) {
	_, left := s.currentClients(s.Directory.Policy.Clients)
	changed := s.laterRights()
	for _, x := range left {
		why := "whose access was revoked later"
		if later := s.served(changed[x.Key]); !s.records.Retired(x.Key) && !protocol.Has(s.servedProtocol(), later.Feature()) {
			why = "whose grants need `tagma upgrade`; add it again after that"
		}
		notes = append(notes, fmt.Sprintf("left out key %.16s of client %q, %s", x.Key, x.Name, why))
	}
	for _, o := range s.Directory.Head.Operators {
		if !slices.Contains(operators, o) {
			notes = append(notes, fmt.Sprintf("left out operator %q, who was removed later", o.Name))
		}
	}
	for _, change := range s.undoneGovernance(operators) {
		notes = append(notes, "warning: "+change+"; repeat the later changes of operators in the new cluster")
	}
	recorded := slices.ContainsFunc(s.records, func(r files.Record) bool { return r.Genesis.ID() == s.Genesis.ID() })
	if !recorded && !s.Complete && protocol.Has(s.Protocol, protocol.Directory) {
		notes = append(notes, "warning: no record of the cluster's revocations could be read, so clients and operators that were revoked later return; give --operator the directory that was used last")
	}
	return notes
}

// undoneGovernance describes the recorded removals and the raised threshold that a new cluster with
// these operators undoes. Nodes accept a state only under its own threshold.
func (s firstState) undoneGovernance(operators []directory.Operator) (changes []string) {
	for _, o := range operators {
		if s.records.Retired(o.Key) {
			changes = append(changes, fmt.Sprintf("operator %q was removed later, and returns because too few others can approve this state", o.Name))
		}
	}
	threshold := s.Directory.Head.Threshold
	highest := threshold
	for _, r := range s.records {
		if r.Genesis.CreatedAt().After(s.Genesis.CreatedAt()) || r.Genesis.ID() == s.Genesis.ID() && r.Version > s.Directory.Version {
			highest = max(highest, r.Head.Threshold)
		}
	}
	if highest > threshold {
		changes = append(changes, fmt.Sprintf("the operator threshold returns from %d to %d", highest, threshold))
	}
	return changes
}
