package recovery

import (
	"slices"
	"strconv"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// currentClients returns the clients whose keys stay valid. A backup may be older than a
// revocation or a change of rights, so it applies those that an operator's directory records.
func (s firstState) currentClients(clients []directory.Client, operator string) []directory.Client {
	clients = slices.Clone(clients)
	if operator == "" {
		return clients
	}
	id := s.Genesis.ID()
	for _, dir := range []string{operator, files.PredecessorDir(operator, id)} {
		g, known, err := files.ReadKnown(dir)
		if err != nil || !slices.Contains(files.ReadLineage(g, operator).Clusters(), id) {
			continue
		}
		clients = slices.DeleteFunc(clients, func(x directory.Client) bool { return known.Key(x.Key).Retired })
		if g.ID() != id || known.Policy.Number <= s.Directory.Policy.Number {
			continue
		}
		for i, x := range clients {
			if newer := known.Policy.Client(x.Key); newer != nil {
				clients[i] = *newer
			}
		}
	}
	return clients
}

// distinctClients returns the clients that get a new directory, from a list that is sorted by
// name. An earlier restore has given each name a second key, which needs no directory of its own.
func (s firstState) distinctClients(clients []directory.Client) []directory.Client {
	return slices.CompactFunc(slices.Clone(clients), func(a, b directory.Client) bool {
		return s.Genesis.Recovered != nil && a.Name != "" && a.Name == b.Name && a.Rights == b.Rights && slices.Equal(a.Keyspaces, b.Keyspaces)
	})
}

// inherit completes a genesis with the clients whose keys are fresh and, if there is room
// for them in the policy, with those that keep their keys.
func (s firstState) inherit(g *client.Genesis, operators []directory.Operator, fresh, kept []directory.Client) error {
	if err := files.Inherit(g, s.Directory, operators, fresh, s.Protocol); err != nil || len(kept) == 0 {
		return err
	}
	if !protocol.Has(g.Protocol, protocol.Directory) { // such a genesis numbers its clients, and cannot name them
		for i := range kept {
			kept[i].Name = "client-" + strconv.Itoa(len(fresh)+i)
		}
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
	dirs := []string{w.to.Operator}
	for _, x := range w.state.Survivors {
		dirs = append(dirs, x.Dir)
	}
	return append(files.Lineage{g}, files.ReadLineage(w.state.Genesis, dirs...)...)
}
