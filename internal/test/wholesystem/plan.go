package wholesystem

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/sim"
)

// workload is one kind of application.
type workload struct {
	name   string
	oneIn  int           // so many seeds have it
	period time.Duration // the mean pause between two steps
	start  func(*run, context.Context) (application, error)
}

var workloads = []workload{
	{"keys", 1, 200 * time.Millisecond, (*run).startKeys},
	{"pairs", 1, 500 * time.Millisecond, (*run).startPairs},
	{"watches", 1, 700 * time.Millisecond, (*run).startWatches},
	{"histories", 2, time.Second, (*run).startHistories},
	{"bank", 2, 700 * time.Millisecond, (*run).startBank},
	{"leases", 2, time.Second, (*run).startLeases},
	{"locks", 4, 2 * time.Second, (*run).startLocks},
	{"growth", 3, 500 * time.Millisecond, (*run).startGrowth},
	{"catalog", 4, 3 * time.Second, (*run).startCatalog},
	{"compaction", 3, 2 * time.Second, (*run).startCompaction},
	{"receipts", 3, 2 * time.Second, (*run).startReceipts},
	{"users", 4, 3 * time.Second, (*run).startUsers},
	{"fleet", 5, 4 * time.Second, (*run).startFleet},
}

// change is something that an operator does. Its dice are its own, so that the seed fixes its choices.
type change struct {
	name     string
	oneIn    int
	possible func(plan) bool // nil: always
	do       func(o *operator, ctx context.Context, dice *rand.Rand) error
}

var changes = []change{
	{"upgrade", 3, func(p plan) bool { return p.liar < 0 }, (*operator).upgrade},
	{"replace", 3, nil, (*operator).replaceNode},
	{"add-and-drain", 4, nil, (*operator).addAndDrain},
	{"move", 3, func(p plan) bool { return p.groups > 1 }, (*operator).moveKeyspace},
	{"resize", 5, func(p plan) bool { return p.nodes > p.size }, (*operator).resize},
	{"revoke", 4, nil, (*operator).addAndRevokeClient},
	{"restore", 4, nil, (*operator).backUpAndRestore},
}

const (
	groupSize      = 4   // unless the plan has zones
	firstZonedSeed = 100 // mutants rely on those below it
)

// plan is all that a seed decides.
type plan struct {
	seed          uint64
	length        time.Duration // of the phase with faults
	nodes, groups int
	size          int    // of the groups
	zoned         bool   // the nodes lie in three zones, in turn, and each is in every group
	liar          int    // a node's ID; -1 if there is none
	lie           string // one of sim.Behaviours
	coordinated   bool   // the applications' client sends everything through one node
	workloads     []workload
	changes       []change
}

func draw(seed uint64, length time.Duration) plan {
	p := plan{seed: seed, length: length, size: groupSize, liar: -1}
	dice := p.dice("cluster")
	p.nodes, p.groups = groupSize+dice.IntN(3), pick(dice, 1, 2, 2, 2, 3)
	if dice.IntN(3) > 0 {
		p.liar, p.lie = dice.IntN(groupSize), pick(dice, "lie", pick(dice, sim.Behaviours()...))
	}
	p.coordinated = dice.IntN(6) == 0
	if zones := p.dice("zones"); seed >= firstZonedSeed && zones.IntN(4) == 0 {
		p.size = pick(zones, 6, 6, 6, 9)
		p.zoned, p.nodes, p.groups = true, p.size, min(p.groups, 2)
	}
	for _, w := range workloads {
		if p.dice(w.name).IntN(w.oneIn) == 0 {
			p.workloads = append(p.workloads, w)
		}
	}
	for _, c := range changes {
		if p.dice(c.name).IntN(c.oneIn) == 0 && (c.possible == nil || c.possible(p)) {
			p.changes = append(p.changes, c)
		}
	}
	return p
}

// has reports whether a workload or a change is part of the plan.
func (p plan) has(name string) bool {
	return slices.ContainsFunc(p.workloads, func(w workload) bool { return w.name == name }) ||
		slices.ContainsFunc(p.changes, func(c change) bool { return c.name == name })
}

// dice returns the random stream of one subject, so that a new subject changes no other.
func (p plan) dice(subject string) *rand.Rand {
	var seed [32]byte
	copy(seed[:], fmt.Sprint(p.seed, " ", subject))
	return rand.New(rand.NewChaCha8(seed))
}

func pick[T any](dice *rand.Rand, choices ...T) T { return choices[dice.IntN(len(choices))] }

func between(dice *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(dice.Int64N(int64(most-least)))).Round(time.Millisecond)
}

func (p plan) String() string {
	parts := []string{fmt.Sprintf("%d groups on %d nodes", p.groups, p.nodes)}
	if p.zoned {
		parts = append(parts, "three zones")
	}
	if p.liar >= 0 {
		parts = append(parts, fmt.Sprintf("node %d is told to %s", p.liar, p.lie))
	}
	if p.coordinated {
		parts = append(parts, "coordinators")
	}
	for _, w := range p.workloads {
		parts = append(parts, w.name)
	}
	for _, c := range p.changes {
		parts = append(parts, c.name)
	}
	return strings.Join(parts, ", ")
}
