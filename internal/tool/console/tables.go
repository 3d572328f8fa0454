package console

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/tool/health"
)

type tablePage struct {
	coverage
	Tables         []datasetRow `json:"tables"`       // by descending load, and then size
	Keyspaces      []datasetRow `json:"keyspaces"`    // likewise
	TotalTables    int          `json:"total_tables"` // that match the search
	TotalKeyspaces int          `json:"total_keyspaces"`
	Complete       bool         `json:"complete"` // every group has listed its keyspaces
	Claims         int          `json:"claims"`
}

type datasetRow struct {
	dataset
	health.Rate
	Partial bool       `json:"partial"` // the rate lacks that in some of its groups
	Bytes   int64      `json:"bytes"`   // -1 if it has load, but is not in the listing
	Shards  int        `json:"shards"`
	Groups  []uint64   `json:"groups"`  // ascending
	Clients []loadedBy `json:"clients"` // by descending load

	home string // of a table, or else the keyspace's name
}

type loadedBy struct {
	caller
	health.Rate
}

// ranking has all datasets, by descending load and then size.
type ranking struct {
	rows    []datasetRow
	listing listing
	sources health.Sources
}

func (c *connection) ranking() (ranking, error) {
	l, err := c.listing()
	if err != nil {
		return ranking{}, err
	}
	v, all, err := c.sources()
	if err != nil {
		return ranking{}, err
	}
	return c.lastRanking.get(reuseTime, func(ranking) (ranking, error) { return rank(v, l, all), nil })
}

// rank includes what has load but is not listed, because it is new, stores nothing, or is in a group without a quorum.
func rank(v view, l listing, all health.Sources) ranking {
	clients := map[string][]loadedBy{}
	for _, p := range all.Pairs() {
		if len(clients[p.Keyspace]) < maxTargets {
			clients[p.Keyspace] = append(clients[p.Keyspace], loadedBy{v.caller(p.Client), p.Rate})
		}
	}
	rows := make([]datasetRow, 0, len(l.datasets))
	add := func(k health.Keyspace) {
		row := datasetRow{dataset: datasetOf(k.Name), Bytes: k.Bytes, Shards: l.countShards(k.Name), Groups: k.Groups, Clients: clients[k.Name], home: k.Name}
		if !row.Table {
			row.Groups = []uint64{v.Owner([]byte(k.Name)).ID}
		}
		row.measure(all, l.complete)
		rows = append(rows, row)
		delete(clients, k.Name)
	}
	for _, k := range l.datasets {
		add(k)
	}
	for name := range clients {
		add(health.Keyspace{Name: name, Bytes: -1})
	}
	slices.SortFunc(rows, func(a, b datasetRow) int {
		return cmp.Or(cmp.Compare(max(b.Load, 0), max(a.Load, 0)), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.home, b.home))
	})
	return ranking{rows, l, all}
}

// measure sets the rate. A table is idle only if all its groups say so, and an incomplete listing may lack some of those.
func (row *datasetRow) measure(all health.Sources, listedAll bool) {
	if !row.Table {
		row.Rate = all.Keyspace(row.home)
		return
	}
	row.Rate = all.Table(row.home)
	row.Partial = slices.ContainsFunc(all.Unknown, func(id uint64) bool { return !listedAll || slices.Contains(row.Groups, id) })
	if row.Partial && row.Load <= 0 {
		row.Rate = health.UnknownRate
	}
}

// tables lists the busiest tables and keyspaces whose names contain the parameter "find".
func (c *connection) tables(r *http.Request) (tablePage, error) {
	ranked, err := c.ranking()
	return ranked.find(r.FormValue("find")), err
}

func (r ranking) find(text string) tablePage {
	page := tablePage{coverage: coverageOf(r.sources), Tables: []datasetRow{}, Keyspaces: []datasetRow{}, Complete: r.listing.complete, Claims: len(r.sources.Claims)}
	short := store.StoredName(text) // of a DynamoDB table with a long name
	text = strings.ToLower(text)
	for _, row := range r.rows {
		named := row.Name == short || strings.Contains(strings.ToLower(row.Name), text)
		if !named && !strings.Contains(strings.ToLower(row.Keyspace), text) {
			continue
		}
		list, total := &page.Keyspaces, &page.TotalKeyspaces
		if row.Table {
			list, total = &page.Tables, &page.TotalTables
		}
		*total++
		if len(*list) < maxListed {
			*list = append(*list, row)
		}
	}
	return page
}

type shardPage struct {
	coverage
	Table  datasetRow `json:"table"`
	Shards []shardRow `json:"shards"` // by descending load, and then size
	Total  int        `json:"total"`
	Placed bool       `json:"placed"` // false: the shards have no Place, and include those that have split
	// Complete is false if the shards come from a listing that lacks some groups.
	Complete bool `json:"complete"`
}

type shardRow struct {
	health.Rate
	Place    string `json:"place"`
	Keyspace string `json:"keyspace"` // for display, without the table's home
	Group    uint64 `json:"group"`
	Bytes    int64  `json:"bytes"` // -1 if it is not in the listing
}

// shards lists the busiest shards of the table that the parameters "keyspace" and "table" name.
func (c *connection) shards(r *http.Request) (shardPage, error) {
	v, err := c.view()
	if err != nil {
		return shardPage{}, err
	}
	ranked, err := c.ranking()
	if err != nil {
		return shardPage{}, err
	}
	wanted := address{r.FormValue("keyspace"), r.FormValue("table")}
	isWanted := func(row datasetRow) bool { return row.Table && row.Address == wanted }
	if !slices.ContainsFunc(ranked.rows, isWanted) {
		wanted.Table = store.StoredName(wanted.Table)
	}
	at := slices.IndexFunc(ranked.rows, isWanted)
	if at < 0 && !ranked.listing.complete {
		return shardPage{}, errors.New("some groups do not answer, or the console's client key may not read this table; see the view Groups")
	}
	if at < 0 {
		return shardPage{}, badRequest("no group lists this table; it may have been deleted, or the console's client key may not read it")
	}
	table := ranked.rows[at]
	listed := ranked.listing.shards[table.home]
	sizes := map[string]int64{}
	for _, k := range listed {
		sizes[k.Name] = k.Bytes
	}
	present, placed := c.presentShards(r.Context(), wanted, listed)
	rows := []shardRow{}
	for _, x := range present {
		home, _ := shard.HomeOf(x.Keyspace)
		row := shardRow{ranked.sources.Keyspace(x.Keyspace), x.Place, showName(x.Keyspace[len(home):]), v.Owner([]byte(x.Keyspace)).ID, sizes[x.Keyspace]}
		if row.Bytes == 0 && !ranked.listing.complete {
			row.Bytes = -1
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b shardRow) int { return cmp.Or(cmp.Compare(b.Load, a.Load), cmp.Compare(b.Bytes, a.Bytes)) })
	return shardPage{coverageOf(ranked.sources), table, firstOf(rows, maxListed), len(rows), placed, placed || ranked.listing.complete}, nil
}
