package health

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

const (
	busyTable = "shop/tables/busy/"
	idleTable = "shop/tables/idle/"
)

var busyClient, idleClient = auth.PublicKey{1}, auth.PublicKey{2}

// used returns what a node reports about a client that uses a table.
func used(group uint64, home string, client auth.PublicKey, perSecond int64) []control.SourceLoad {
	var loads []control.SourceLoad
	for _, s := range []control.Source{
		{Kind: control.SourceGroup}, {Kind: control.SourceTable, Keyspace: home}, {Kind: control.SourceKeyspace, Keyspace: home},
		{Kind: control.SourceClient, Client: client}, {Kind: control.SourcePair, Keyspace: home, Client: client},
	} {
		s.Group = group
		loads = append(loads, control.SourceLoad{Source: s, Load: perSecond * directory.OpsPerSecond, Calls: perSecond * directory.OpsPerSecond / 10})
	}
	return loads
}

// drawLie returns any mixture of silence, understatement and invention, also about the other group and repeated.
func drawLie(random *rand.Rand) (lie control.Sources, answers bool) {
	for range random.IntN(12) {
		home := []string{busyTable, idleTable}[random.IntN(2)]
		client := []auth.PublicKey{busyClient, idleClient}[random.IntN(2)]
		lie.Loads = append(lie.Loads, used(uint64(random.IntN(3)), home, client, []int64{0, 1, 1e6}[random.IntN(3)])...)
	}
	return lie, random.IntN(4) > 0
}

func TestLiarsNeitherInventNorHideLoad(t *testing.T) {
	s := twoGroups()
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		answers, liars := map[int]control.Sources{}, []int{}
		for _, g := range s.LiveGroups() {
			members := slices.Clone(g.Seats.Nodes)
			random.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
			if lie, answered := drawLie(random); answered {
				answers[members[0]] = lie
			}
			liars = append(liars, members[0])
			// The liar is one of the three members that the reads go to.
			answers[members[1]] = control.Sources{Loads: used(g.ID, busyTable, busyClient, 300)}
			answers[members[2]] = control.Sources{Loads: used(g.ID, busyTable, busyClient, 310)}
			answers[members[3]] = control.Sources{}
		}
		all := ConfirmSources(s, answers)
		clients, pairs := all.Clients(), all.Pairs()
		if all.Table(idleTable) != (Rate{}) || len(clients) != 1 || len(pairs) != 1 || pairs[0].Keyspace != busyTable || pairs[0].Client != busyClient {
			t.Fatalf("seed %d: the idle table has %v, the clients %v, and the pairs are %v", seed, all.Table(idleTable), clients, pairs)
		}
		for _, r := range []Rate{all.Table(busyTable), clients[busyClient], pairs[0].Rate} {
			if r.Load < 600 || r.Load > 620 || r.Calls < 60 || r.Calls > 62 {
				t.Fatalf("seed %d: a source with 600 to 620 operations has %v", seed, r)
			}
		}
		if own := all.PairsIn(2); len(own) != 1 || own[0].Load > 310 || all.Group(2).Load < 300 {
			t.Fatalf("seed %d: one group has %v of %v", seed, own, all.Group(2))
		}
		if i := slices.IndexFunc(all.Claims, func(c Claim) bool { return !slices.Contains(liars, c.Node) }); i >= 0 {
			t.Fatalf("seed %d: a correct node's report is not confirmed: %+v", seed, all.Claims[i])
		}
	}
}

func TestLoadOfGroupsOnTheSameNodesCountsOnce(t *testing.T) {
	s := twoGroups()
	s.Group(2).Seats = s.Group(0).Seats
	answer := control.Sources{Loads: slices.Concat(used(0, busyTable, busyClient, 300), used(2, busyTable, busyClient, 40))}
	all := ConfirmSources(s, map[int]control.Sources{0: answer, 1: answer, 2: answer, 3: answer})
	if pairs := all.PairsIn(2); all.Table(busyTable).Load != 340 || len(pairs) != 1 || pairs[0].Load != 40 {
		t.Errorf("the table has %v, and group 2 the pairs %v", all.Table(busyTable), pairs)
	}
}

func TestLoadThatOnlyOneNodeReportsIsItsClaim(t *testing.T) {
	answers := map[int]control.Sources{0: {}, 2: {}, 3: {Loads: used(0, idleTable, idleClient, 9000)},
		1: {Loads: slices.Concat(used(0, busyTable, idleClient, 50), used(0, busyTable, busyClient, 300))},
		4: {Loads: used(2, idleTable, idleClient, 20)}, 5: {}}
	all := ConfirmSources(twoGroups(), answers)
	want := []Claim{{3, 0, Pair{idleTable, idleClient, Rate{9000, 900}}}, {1, 0, Pair{busyTable, busyClient, Rate{300, 30}}}}
	if !slices.Equal(all.Claims, want) || len(all.Pairs()) != 0 {
		t.Errorf("the claims are %v, want %v; confirmed are %v", all.Claims, want, all.Pairs())
	}
}

func TestLoadWithoutEnoughAnswersIsUnknown(t *testing.T) {
	s := twoGroups()
	s.Groups[0].Ranges = directory.Ranges{{Hi: directory.Space}}
	busy := func(group uint64) control.Sources {
		return control.Sources{Loads: used(group, busyTable, busyClient, 300)}
	}
	all := ConfirmSources(s, map[int]control.Sources{0: busy(0), 4: busy(2), 5: busy(2)})
	if !slices.Equal(all.Unknown, []uint64{0}) || all.Group(0) != UnknownRate || all.Keyspace(busyTable) != UnknownRate || all.Table(busyTable).Load != 300 {
		t.Errorf("without %v, group 0 has %v, its keyspace %v, and the table %v", all.Unknown, all.Group(0), all.Keyspace(busyTable), all.Table(busyTable))
	}
	for _, none := range []Sources{{}, ConfirmSources(s, nil)} {
		if none.Known() || none.Table(busyTable) != UnknownRate || none.Keyspace("plain") != UnknownRate {
			t.Errorf("without any answer, a table has %v and a keyspace %v", none.Table(busyTable), none.Keyspace("plain"))
		}
	}
}
