package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

const maxFleet = 4000 // a cluster has up to 4,096 client keys

// fleetOptions select and size the trials of the fleet workload.
type fleetOptions struct {
	agents, variants, phases, systems words
	sizes                             []int // agents, parsed
	requesters, newcomers             int
	idle, wait                        time.Duration
	nice, processes                   int
	memory                            string
	client                            string // a commit
	check                             bool
}

// words is a flag with a comma-separated list.
type words []string

func (w *words) String() string { return strings.Join(*w, ",") }

func (w *words) Set(text string) error {
	*w = strings.Split(text, ",")
	return nil
}

// within fails unless the list of a flag has only known words.
func (w words) within(flag string, known words) error {
	for _, word := range w {
		if !slices.Contains(known, word) {
			return fmt.Errorf("%s has %q; choose from %s", flag, word, &known)
		}
	}
	return nil
}

// A fleetVariant says what all hosts share. Otherwise each has its own key and address.
type fleetVariant string

func (v fleetVariant) sharesKey() bool     { return v == "shared-key" || v == "shared-both" }
func (v fleetVariant) sharesAddress() bool { return v == "shared-address" || v == "shared-both" }

var (
	fleetVariants = words{"own", "shared-key", "shared-address", "shared-both"}
	fleetSystems  = words{"etcd", "etcd-tls", "tagma"}
	defaultPhases = words{"join", "idle", "change", "primary", "replace", "liar", "restart", "requests"}
)

func (o *fleetOptions) register(f *flag.FlagSet) {
	o.agents, o.variants, o.phases, o.systems = words{"250", "1000"}, fleetVariants, defaultPhases, fleetSystems
	f.Var(&o.agents, "agents", "fleet: `list` of numbers of hosts")
	f.Var(&o.variants, "variants", "fleet: `list` of what the hosts share; etcd runs only the first; own and shared-key need root")
	f.Var(&o.phases, "phases", "fleet: `list` of phases; there is also overload; all but requests follow a join\n"+
		"volume: any sequence of fill, insert, overwrite, put, get, cold, idle and delete, each with an optional duration as in insert=15m,\n"+
		"and of restart, count and verify; without the flag, insert,overwrite,restart,get,cold,delete")
	f.Var(&o.systems, "systems", "fleet: `list` of systems; volume has pebble, etcd and tagma")
	f.IntVar(&o.requesters, "requesters", 256, "fleet: hosts of the requests phase")
	f.IntVar(&o.newcomers, "newcomers", 2000, "fleet: hosts that arrive in the overload phase")
	f.DurationVar(&o.idle, "idle", 15*time.Second, "fleet: duration of the idle phase")
	f.DurationVar(&o.wait, "wait", 100*time.Second, "fleet: longest wait for the hosts to join or to see a change")
	f.IntVar(&o.nice, "nice", 10, "fleet: niceness of the hosts' processes")
	f.IntVar(&o.processes, "processes", 1, "fleet: processes over which the hosts are spread, except in the requests phase")
	f.StringVar(&o.memory, "memory", "", "fleet, volume: memory budget of each Tagma node, a `size` such as 256MiB (default: the node's)")
	f.StringVar(&o.client, "client", "", "fleet: build the hosts with the Go client of this `commit`")
	f.BoolVar(&o.check, "check", false, "fleet: fail if a host of Tagma does not join, loses a lease, a watch or an event, or waits without a reason\n"+
		"volume: fail on a view change, a failed call, a lost lease, a WAL of 512 MiB, memory over the budget, or if delete returns under 90% of the space")
}

func (o *fleetOptions) validate() error {
	for _, word := range o.agents {
		size, err := strconv.Atoi(word)
		if err != nil || size < 1 || size > maxFleet {
			return fmt.Errorf("-agents must list numbers from 1 to %d, not %q", maxFleet, word)
		}
		o.sizes = append(o.sizes, size)
	}
	switch {
	case o.requesters < 1 || o.requesters > maxFleet:
		return fmt.Errorf("-requesters must be from 1 to %d", maxFleet)
	case o.newcomers < 1 || o.has("overload") && o.newcomers > maxFleet-slices.Max(o.sizes):
		return fmt.Errorf("-newcomers must be positive, and with -agents at most %d", maxFleet)
	case o.processes < 1 || o.processes > maxFleet:
		return fmt.Errorf("-processes must be from 1 to %d", maxFleet)
	case o.idle <= 0 || o.wait <= 0:
		return errors.New("-idle and -wait must be positive")
	case o.check && !slices.Contains(o.systems, "tagma"):
		return errors.New("-check needs tagma in -systems")
	}
	return errors.Join(o.variants.within("-variants", fleetVariants), o.systems.within("-systems", fleetSystems),
		o.phases.within("-phases", append(words{"overload"}, defaultPhases...)))
}

func (o *fleetOptions) has(phase string) bool { return slices.Contains(o.phases, phase) }
