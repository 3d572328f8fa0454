package mix

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

type list int

const (
	application list = iota
	action
	fault
)

// entry is one kind of operation. A new feature adds its entry to the table below.
type entry struct {
	name string
	list list

	caller  func(*run) step // of an application
	callers int
	period  time.Duration // mean pause of each caller

	do   func(*turn, context.Context) error // of an action or a fault
	most int                                // turns in one run; 0 means no limit
}

// The entries that also affect how the cluster is set up, or how commands run.
const (
	entryEtcd      = "etcd"
	entryReader    = "reader"
	entryUsers     = "users"
	entryRecover   = "recover"
	entryUpgrade   = "upgrade"
	entryCut       = "cut"
	entryFirewall  = "firewall"
	entryInterrupt = "interrupt"

	// FullDisk is the entry that needs a mount namespace; see [Isolate].
	FullDisk = "full-disk"
)

var entries = []entry{
	{name: "puts", caller: (*run).puts, callers: 2, period: time.Second},
	{name: "bank", caller: (*run).transfers, callers: 4, period: time.Second},
	{name: "update", caller: (*run).updates, callers: 2, period: 2 * time.Second},
	{name: "histories", caller: (*run).histories, callers: 1, period: 4 * time.Second},
	{name: "snapshots", caller: (*run).snapshots, callers: 1, period: 3 * time.Second},
	{name: "leases", caller: (*run).leases, callers: 1, period: time.Second},
	{name: "locks", caller: (*run).locks, callers: 2, period: 2 * time.Second},
	{name: "watches", caller: (*run).watches, callers: 1, period: time.Second},
	{name: "verified", caller: (*run).verifiedReads, callers: 1, period: time.Second},
	{name: entryEtcd, caller: (*run).etcdCalls, callers: 1, period: time.Second},
	{name: entryReader, caller: (*run).scans, callers: 1, period: 400 * time.Millisecond},

	{name: "split", list: action, do: (*turn).split, most: 3},
	{name: "move", list: action, do: (*turn).move},
	{name: "cancel", list: action, do: (*turn).cancelMove},
	{name: "add", list: action, do: (*turn).addNode, most: 1},
	{name: "drain", list: action, do: (*turn).drain, most: 1},
	{name: "replace", list: action, do: (*turn).replaceSuspect, most: 1},
	{name: "rotate", list: action, do: (*turn).rotate, most: 1},
	{name: "resize", list: action, do: (*turn).resize, most: 1},
	{name: "clients", list: action, do: (*turn).changeClients},
	{name: entryUsers, list: action, do: (*turn).changeUsers},
	{name: "compact", list: action, do: (*turn).compact},
	{name: "defrag", list: action, do: (*turn).defrag},
	{name: "quota", list: action, do: (*turn).quota},
	{name: "tables", list: action, do: (*turn).changeTables},
	{name: "dump", list: action, do: (*turn).dump},
	{name: "backup", list: action, do: (*turn).fullBackup},
	{name: "incremental", list: action, do: (*turn).incrementalBackup},
	{name: "prune", list: action, do: (*turn).prune},
	{name: "restore-keyspace", list: action, do: (*turn).restoreKeyspace},
	{name: "restore-table", list: action, do: (*turn).restoreTable},
	{name: "restore-cluster", list: action, do: (*turn).restoreCluster, most: 3},
	{name: entryRecover, list: action, do: (*turn).recoverGroups},
	{name: entryUpgrade, list: action, do: (*turn).upgrade},

	{name: "kill", list: fault, do: (*turn).kill},
	{name: "pause", list: fault, do: (*turn).pause},
	{name: entryCut, list: fault, do: (*turn).cut},
	{name: entryFirewall, list: fault, do: (*turn).firewall},
	{name: "liar", list: fault, do: (*turn).lie},
	{name: FullDisk, list: fault, do: (*turn).fillDisk},
	{name: "wipe", list: fault, do: (*turn).wipe, most: 2},
	{name: "stale-disk", list: fault, do: (*turn).revertDisk, most: 2},
	{name: "flip", list: fault, do: (*turn).flipBit, most: 2},
	{name: "quorum-loss", list: fault, do: (*turn).loseQuorum, most: 1},
	{name: entryInterrupt, list: fault}, // it acts within the operator's commands
}

// Names returns the names of all entries: applications, then operator actions, then faults.
func Names() (names []string) {
	for _, e := range entries {
		names = append(names, e.name)
	}
	return names
}

// source returns the random numbers of one purpose, which do not depend on what else a run draws.
func source(seed uint64, purpose ...string) *rand.Rand {
	return rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, purpose))))
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

// Draw returns the entries of a seed: half of each list, rounded up.
func Draw(seed uint64) (names []string) {
	for _, l := range []list{application, action, fault} {
		all := selected(l, Names())
		slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(source(seed, a.name).Int(), source(seed, b.name).Int()) })
		for _, e := range all[:(len(all)+1)/2] {
			names = append(names, e.name)
		}
	}
	return names
}

func selected(l list, names []string) []entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.list != l || !slices.Contains(names, e.name) })
}

// deck deals the entries of a list in shuffled rounds, so that even a short run gets each. An entry is
// out of the deck while it runs, and so never overlaps itself.
type deck struct {
	mu           sync.Mutex
	random       *rand.Rand
	round, after []entry
	turns        map[string]int
}

func newDeck(seed uint64, from []entry) *deck {
	return &deck{random: source(seed), turns: map[string]int{}, round: slices.DeleteFunc(from, func(e entry) bool { return e.do == nil })}
}

// take returns an entry and the number of its turn, which is 0 if there is none.
func (d *deck) take() (e entry, turn int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.round) == 0 {
		d.round, d.after = d.after, nil
	}
	if len(d.round) == 0 {
		return e, 0
	}
	i := d.random.IntN(len(d.round))
	e = d.round[i]
	d.round = slices.Delete(d.round, i, i+1)
	d.turns[e.name]++
	return e, d.turns[e.name]
}

// dealt reports whether every entry has had a turn.
func (d *deck) dealt() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.round) == 0 || d.turns[d.round[0].name] > 0
}

func (d *deck) putBack(e entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.turns[e.name] != e.most {
		d.after = append(d.after, e)
	}
}

// Shrink drops ever smaller parts of a list of entries for as long as a run of the rest still fails.
func Shrink(names []string, fails func([]string) bool) []string {
	for size := (len(names) + 1) / 2; size > 0; size /= 2 {
		for at := 0; at < len(names); {
			rest := slices.Concat(names[:at], names[min(at+size, len(names)):])
			if len(rest) > 0 && fails(rest) {
				names = rest
			} else {
				at += size
			}
		}
	}
	return names
}
