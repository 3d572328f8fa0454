package recovery

import (
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// sources returns the directories that may know more of the cluster's history than the state does.
func (s firstState) sources(operator string) []string {
	dirs := []string{operator}
	for _, x := range s.Survivors {
		dirs = append(dirs, x.Dir)
	}
	return dirs
}

// readRecords returns what those directories have recorded. A backup has no record, and nothing vouches
// for one that is found in it.
func (s firstState) readRecords(operator string) (files.Records, error) {
	if s.Proof != nil {
		return files.ReadRecords(s.Genesis.ID(), operator)
	}
	return files.ReadRecords(s.Genesis.ID(), operator, s.sources("")...)
}

// currentClients divides the state's clients into those whose keys stay valid and the others. A backup
// may be older than a revocation or a change of rights, so it applies those that are on record.
func (s firstState) currentClients(clients []directory.Client) (kept, left []directory.Client) {
	records := s.records
	revokedNames, changed := map[string]bool{}, s.laterRights()
	for _, x := range clients {
		if x.Name != "" && s.Genesis.Recovered != nil && records.Retired(x.Key) {
			revokedNames[x.Name] = true
		}
	}
	for _, x := range clients {
		newest, isChanged := changed[x.Key]
		if !isChanged {
			newest = explicitRights(x, s.Directory.Policy)
		}
		newest = s.served(newest)
		switch {
		case records.Retired(x.Key),
			!protocol.Has(s.servedProtocol(), newest.Feature()),                         // any rights of that version would exceed its grants
			revokedNames[x.Name] && records[len(records)-1].Policy.Client(x.Key) == nil: // a second key that the revoking cluster never had
			left = append(left, x)
		default:
			kept = append(kept, newest)
		}
	}
	return kept, left
}

// laterRights returns the clients that were changed after the state, in its cluster or in a later one.
func (s firstState) laterRights() map[auth.PublicKey]directory.Client {
	changed := map[auth.PublicKey]directory.Client{}
	for _, r := range s.records {
		before := s.Directory.Policy
		if r.Genesis.ID() != s.Genesis.ID() {
			f, err := files.Founding(r.Genesis)
			if err != nil || !r.Genesis.CreatedAt().After(s.Genesis.CreatedAt()) {
				continue
			}
			before = &f.Policy
		} else if r.Policy.Number <= before.Number {
			continue
		}
		for _, x := range r.Policy.Clients {
			x = explicitRights(x, r.Policy)
			if was := before.Client(x.Key); was == nil || !sameClient(explicitRights(*was, before), x) {
				changed[x.Key] = x
			}
		}
	}
	return changed
}

// explicitRights returns a client of a policy with admin, if its write includes that.
func explicitRights(x directory.Client, p *directory.Policy) directory.Client {
	if protocol.Has(p.Protocol, protocol.Grants) {
		return x
	}
	return x.WithImpliedAdmin()
}

// served undoes explicitRights, if the new cluster starts at a version whose write includes admin.
func (s firstState) served(x directory.Client) directory.Client {
	if !protocol.Has(s.servedProtocol(), protocol.Grants) {
		x.Rights &^= directory.Admin
	}
	return x
}

// sameClient ignores the keys.
func sameClient(a, b directory.Client) bool {
	return a.Name == b.Name && a.SameRights(&b)
}

// distinctClients returns the clients that get a new directory, from a list that is sorted by
// name. An earlier restore has given each name a second key, which needs no directory of its own.
func (s firstState) distinctClients(clients []directory.Client) []directory.Client {
	return slices.CompactFunc(slices.Clone(clients), func(a, b directory.Client) bool {
		return s.Genesis.Recovered != nil && a.Name != "" && sameClient(a, b)
	})
}

// inherit completes a genesis with the clients whose keys are fresh and, if there is room
// for them in the policy, with those that keep their keys.
func (s firstState) inherit(g *client.Genesis, operators []directory.Operator, fresh, kept []directory.Client) error {
	if err := files.Inherit(g, s.Directory, operators, fresh, s.Protocol); err != nil || len(kept) == 0 {
		return err
	}
	both := *g
	if err := files.Inherit(&both, s.Directory, operators, slices.Concat(fresh, kept), s.Protocol); err != nil {
		return err
	}
	if _, err := files.Founding(&both); err == nil {
		*g = both
	}
	return nil
}

// keptKeys counts the clients of the state that a new cluster admits.
func (s firstState) keptKeys(g *client.Genesis) (count int) {
	for _, text := range g.Clients {
		if key, err := files.ParseKey(text); err == nil && s.Directory.Policy.Client(key) != nil {
			count++
		}
	}
	return count
}

// lineage returns a new genesis with its predecessors, as far as the operator and the survivors have them.
func (w *clusterWriter) lineage(g *client.Genesis) files.Lineage {
	return append(files.Lineage{g}, files.ReadLineage(w.state.Genesis, w.state.sources(w.to.Operator)...)...)
}
