package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// maxTargets bounds the datasets that are named for one client, and the clients that are named for one dataset.
const maxTargets = 5

func (c *connection) sources() (view, health.Sources, error) {
	v, err := c.view()
	if err != nil {
		return v, health.Sources{}, err
	}
	all, err := shared(c, &c.lastSources, func(v view, _ health.Sources) health.Sources {
		return health.AskSources(c.ctx, c.admin, v.Snapshot, c.options.Client.Timeout)
	})
	return v, all, err
}

// coverage says whose load the figures of an answer include.
type coverage struct {
	Known   bool     `json:"known"`          // some group has reported its load
	Unknown []uint64 `json:"unknown_groups"` // those that have not
}

func coverageOf(all health.Sources) coverage {
	return coverage{all.Known(), append([]uint64{}, all.Unknown...)}
}

// caller names a key.
type caller struct {
	Name string `json:"name"` // for display; empty if the cluster has none for the key
	Key  string `json:"key"`
}

func (v view) caller(key auth.PublicKey) caller {
	x := caller{Key: key.String()}
	if registered := v.Policy.Client(key); registered != nil {
		x.Name = showName(registered.Name)
	} else if at := slices.IndexFunc(v.Nodes, func(n *directory.Node) bool { return n.Key == key }); at >= 0 {
		x.Name = fmt.Sprint("node ", v.Nodes[at].ID)
	} else if v.Head.IsOperator(key) {
		x.Name = "an operator"
	}
	return x
}

type clientPage struct {
	coverage
	Clients []clientRow `json:"clients"` // by descending load
	Total   int         `json:"total"`   // of the clients that have a load
	Claims  []claim     `json:"claims"`  // by descending load
}

type clientRow struct {
	caller
	health.Rate
	Targets []target `json:"targets"` // by descending load
	Others  int      `json:"others"`  // further targets
}

type target struct {
	dataset
	health.Rate
}

// claim is a health.Claim. No figure of another type includes it.
type claim struct {
	Node   int    `json:"node"`
	Group  uint64 `json:"group"`
	Client caller `json:"client"`
	Target target `json:"target"`
}

// clients lists the busiest clients.
func (c *connection) clients(*http.Request) (clientPage, error) {
	v, all, err := c.sources()
	if err != nil {
		return clientPage{}, err
	}
	return listClients(v, all), nil
}

func listClients(v view, all health.Sources) clientPage {
	targets := map[auth.PublicKey][]target{}
	for _, p := range all.Pairs() {
		targets[p.Client] = append(targets[p.Client], target{datasetOf(p.Keyspace), p.Rate})
	}
	rows := []clientRow{}
	for key, rate := range all.Clients() {
		named := append([]target{}, firstOf(targets[key], maxTargets)...)
		rows = append(rows, clientRow{v.caller(key), rate, named, len(targets[key]) - len(named)})
	}
	slices.SortFunc(rows, func(a, b clientRow) int { return cmp.Or(cmp.Compare(b.Load, a.Load), cmp.Compare(a.Key, b.Key)) })
	return clientPage{coverageOf(all), firstOf(rows, maxListed), len(rows), listClaims(v, all)}
}

func listClaims(v view, all health.Sources) []claim {
	claims := []claim{}
	for _, x := range firstOf(all.Claims, maxListed) {
		claims = append(claims, claim{x.Node, x.Group, v.caller(x.Client), target{datasetOf(x.Keyspace), x.Rate}})
	}
	return claims
}
