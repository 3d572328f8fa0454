package mix

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/lab/apps"
)

type list int

const (
	application list = iota
	action
	fault
)

// layers are the parts of a cluster that a fault uses. Faults overlap only if they share none.
type layers int

const (
	processes layers = 1 << iota
	links
	diskSpace
)

// entry is one kind of operation. A new command or fault adds its entry to the table below, and a new application to apps.All.
type entry struct {
	name string
	list list

	caller  func(*run) step // of an application
	callers int
	period  time.Duration // mean pause of each caller; for an action or a fault, the least pause between its turns

	do     func(*turn, context.Context) error // of an action or a fault
	most   int                                // turns in one run, and one more as a companion; 0 means no limit
	once   bool                               // it cannot have that further turn
	late   bool                               // it cuts all other turns short, so it lets each entry go first
	layers layers                             // of a fault
}

// exclusive reports whether an entry is one of the many faults of which only one can run at a time.
func (e entry) exclusive() bool { return e.layers&processes != 0 }

// The entries that also affect how the cluster is set up, or how commands run.
const (
	entryUsers      = "users"
	entryLoginTTL   = "login-ttl"
	entryReplay     = "login-replay"
	entryAgent      = "ssh-agent"
	entryRecover    = "recover"
	entryClocks     = "clocks"
	entryCut        = "cut"
	entryCutLink    = "cut-link"
	entryStopAny    = "stop-any"
	entryFirewall   = "firewall"
	entryInterrupt  = "interrupt"
	entryQuorumLoss = "quorum-loss"
	entryCongest    = "congest"
	entryFlip       = "flip"
	entryZone       = "zone" // also gives the cluster three zones, and groups of six

	entryZoneTour     = "zone-tour"
	entryRestoreSteps = "restore-steps"

	// FullDisk is the entry that needs a mount namespace; see inject.Isolate.
	FullDisk = "full-disk"
)

var entries = append(applicationEntries(), []entry{
	{name: "split", list: action, do: (*turn).split, most: 3},
	{name: "move", list: action, do: (*turn).move},
	{name: "cancel", list: action, do: (*turn).cancelMove},
	{name: "add", list: action, do: (*turn).addNode, most: 1, once: true},
	{name: "drain", list: action, do: (*turn).drain, most: 1},
	{name: "replace", list: action, do: (*turn).replaceSuspect, most: 1},
	{name: "killed-copy", list: action, do: (*turn).killCopy, most: 1},
	{name: "rotate", list: action, do: (*turn).rotate, most: 1},
	{name: "resize", list: action, do: (*turn).resize, most: 1},
	{name: "clients", list: action, do: (*turn).changeClients},
	{name: "grants", list: action, do: (*turn).exceedGrants, most: 2},
	{name: entryUsers, list: action, do: (*turn).changeUsers},
	{name: entryLoginTTL, list: action, do: (*turn).expireLogin},
	{name: entryReplay, list: action, do: (*turn).recordLogins},
	{name: entryAgent, list: action, do: (*turn).signWithAgent},
	{name: "compact", list: action, do: (*turn).compact},
	{name: "defrag", list: action, do: (*turn).defrag},
	{name: "permanent", list: action, do: (*turn).keepPermanent, most: 2},
	{name: "quota", list: action, do: (*turn).quota},
	{name: "tables", list: action, do: (*turn).changeTables},
	{name: "find-load", list: action, do: (*turn).findLoad, most: 2},
	{name: "dump", list: action, do: (*turn).dump},
	{name: "backup", list: action, do: (*turn).fullBackup},
	{name: "incremental", list: action, do: (*turn).incrementalBackup},
	{name: "prune", list: action, do: (*turn).prune},
	{name: "offsite", list: action, do: (*turn).offsiteBackup},
	{name: "restore-keyspace", list: action, do: (*turn).restoreKeyspace},
	{name: "restore-table", list: action, do: (*turn).restoreTable},
	{name: "restore-cluster", list: action, do: (*turn).restoreCluster, most: 2, late: true},
	{name: entryRecover, list: action, do: (*turn).recoverGroups},
	{name: entryUpgrade, list: action, do: (*turn).upgrade, most: 4, once: true},

	{name: "kill", list: fault, layers: processes, do: (*turn).kill},
	{name: "pause", list: fault, layers: processes, do: (*turn).pause},
	{name: entryCut, list: fault, layers: links, do: (*turn).cut},
	{name: entryCutLink, list: fault, layers: links, do: (*turn).cutOneLink},
	{name: entryCongest, list: fault, layers: links, do: (*turn).congest},
	{name: entryStopAny, list: fault, layers: ^layers(0), do: (*turn).stopAny},
	{name: entryFirewall, list: fault, layers: processes | links, do: (*turn).firewall},
	{name: entryClocks, list: fault, layers: processes, do: (*turn).skewClocks},
	{name: "liar", list: fault, layers: processes, do: (*turn).lie},
	{name: FullDisk, list: fault, layers: diskSpace, do: (*turn).fillDisk},
	{name: "hoard", list: fault, layers: processes, do: (*turn).hoard, most: 2},
	{name: "wipe", list: fault, layers: processes, do: (*turn).wipe, most: 2},
	{name: "stale-disk", list: fault, layers: processes, do: (*turn).revertDisk, most: 2},
	{name: entryFlip, list: fault, layers: processes, do: (*turn).flipBit, most: 2},
	{name: "bad-sector", list: fault, layers: processes, do: (*turn).zeroSector},
	{name: "damaged-stores", list: fault, layers: processes | links | diskSpace, do: (*turn).damageStores, most: 2},
	{name: "bad-wal-pages", list: fault, layers: processes | links | diskSpace, do: (*turn).zeroPages, most: 3},
	{name: "ruined-wal", list: fault, layers: processes, do: (*turn).ruinWAL, most: 2},
	{name: entryZone, list: fault, layers: processes | links | diskSpace, do: (*turn).loseAnyZone},
	{name: entryQuorumLoss, list: fault, layers: processes | links | diskSpace, do: (*turn).loseQuorum, most: 1, once: true},
	{name: entryInterrupt, list: fault}, // it acts within the operator's commands
}...)

func applicationEntries() (list []entry) {
	for _, a := range apps.All {
		list = append(list, entry{name: a.Name, callers: a.Callers, period: a.Period, caller: func(r *run) step { return r.apps.NewCaller(a) }})
	}
	return list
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
		all, rank := selected(l, Names()), map[string]int{}
		for _, e := range all {
			rank[e.name] = source(seed, e.name).Int()
		}
		slices.SortFunc(all, func(a, b entry) int { return cmp.Compare(rank[a.name], rank[b.name]) })
		for _, e := range all[:(len(all)+1)/2] {
			names = append(names, e.name)
		}
	}
	return names
}

func selected(l list, names []string) []entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e entry) bool { return e.list != l || !slices.Contains(names, e.name) })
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
