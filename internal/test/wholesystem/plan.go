package wholesystem

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/apps"
	"github.com/tagma-db/tagma/sim"
)

// frequency says how much of an application the seeds have.
type frequency struct {
	oneIn  int           // so many seeds have it
	period time.Duration // replaces the application's, unless it is 0
}

// frequencies has the applications that more seeds should have than one in usualOneIn.
var frequencies = map[string]frequency{
	"keys":        {1, 250 * time.Millisecond},
	"pairs":       {1, 500 * time.Millisecond},
	"feeds":       {1, 700 * time.Millisecond},
	"histories":   {2, time.Second},
	"bank":        {2, 2 * time.Second},
	"hot-key":     {2, 4 * time.Second},
	"read-only":   {2, 4 * time.Second},
	"snapshots":   {oneIn: 2},
	"leases":      {oneIn: 2},
	"growth":      {3, 500 * time.Millisecond},
	"locks":       {oneIn: 3},
	"compaction":  {oneIn: 3},
	"verified":    {oneIn: 3},
	"catalog":     {oneIn: 4},
	apps.Etcd:     {oneIn: 4},
	apps.Fleet:    {5, 4 * time.Second},
	apps.DynamoDB: {oneIn: 3},
	apps.Streams:  {3, 500 * time.Millisecond},
}

const usualOneIn = 6

// change is something that an operator does. Its dice are its own, so that the seed fixes its choices.
type change struct {
	name     string
	oneIn    int
	possible func(plan) bool // nil: always
	do       func(o *operator, ctx context.Context, dice *rand.Rand) error
}

var changes = []change{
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
	workloads     []apps.Application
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
	for _, a := range apps.All {
		if f := frequencies[a.Name]; p.dice(a.Name).IntN(cmp.Or(f.oneIn, usualOneIn)) == 0 {
			a.Period = cmp.Or(f.period, a.Period)
			p.workloads = append(p.workloads, a)
		}
	}
	for _, c := range changes {
		if p.dice(c.name).IntN(c.oneIn) == 0 && (c.possible == nil || c.possible(p)) {
			p.changes = append(p.changes, c)
		}
	}
	return p
}

// has reports whether a change is part of the plan.
func (p plan) has(name string) bool {
	return slices.ContainsFunc(p.changes, func(c change) bool { return c.name == name })
}

func (p plan) workloadNames() (names []string) {
	for _, a := range p.workloads {
		names = append(names, a.Name)
	}
	return names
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
	parts = append(parts, p.workloadNames()...)
	for _, c := range p.changes {
		parts = append(parts, c.name)
	}
	return strings.Join(parts, ", ")
}
