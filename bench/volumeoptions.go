package main

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/memory"
)

var volumeSystems = words{"pebble", "etcd", "tagma"}

// volumeOptions select the systems and phases of the volume workload.
type volumeOptions struct {
	systems      words
	phases       []volumePhase // in the order in which they run
	nodes, value int
	shards       int   // of the table; 0: the keys are in a keyspace
	writes       int   // a second, beside a copy
	memory       int64 // budget of each node in bytes; 0: the default
	maxDiskGB    float64
	dir          string
	check        bool
}

// volumePhase is one item of -phases. With a duration of 0, the phase decides when it ends.
type volumePhase struct {
	name     string
	duration time.Duration
}

func (o *volumeOptions) register(f *flag.FlagSet) {
	o.systems, o.nodes, o.value = volumeSystems, 1, valueSize
	o.phases = untimedPhases("insert", "overwrite", "restart", "get", "cold", "delete")
	f.StringVar(&o.dir, "dir", "", "volume: `directory` that keeps the stores between runs (default: a temporary one)")
	f.IntVar(&o.writes, "writes", 100, "volume: overwrites a second in the paced phase and beside copies")
	f.Float64Var(&o.maxDiskGB, "max-disk", 30, "volume: `GB` of all nodes together at which inserts end; timed ones continue as overwrites")
}

func untimedPhases(names ...string) (phases []volumePhase) {
	for _, name := range names {
		phases = append(phases, volumePhase{name: name})
	}
	return phases
}

// adopt reads the flags that other workloads define with defaults and choices of their own.
// It resets those whose workload does not run, so that they are not checked against its choices.
func (o *volumeOptions) adopt(f *flag.FlagSet, workloads []string) (err error) {
	owners := map[string]string{"systems": "fleet", "phases": "fleet", "nodes": "scale"}
	f.Visit(func(set *flag.Flag) {
		err = errors.Join(err, o.set(set.Name, set.Value.String()))
		if owner, ok := owners[set.Name]; ok && !slices.Contains(workloads, owner) {
			err = errors.Join(err, set.Value.Set(set.DefValue))
		}
	})
	switch {
	case err != nil:
		return err
	case o.value < versionBytes:
		return fmt.Errorf("-value must be at least %d", versionBytes)
	case o.shards < 0 || o.writes < 1:
		return errors.New("-writes must be positive, and -shards not negative")
	case o.has("spread") && (o.nodes != groupSize || o.dir != ""):
		return errors.New("spread in -phases needs -nodes 4, and its cluster cannot be kept with -dir")
	case o.has("move") && (!o.has("spread") || o.shards > 0):
		return errors.New("move in -phases needs an earlier spread, and no -shards")
	case o.has("split") && o.shards == 0:
		return errors.New("split in -phases needs -shards")
	case !(o.maxDiskGB > 0):
		return errors.New("-max-disk must be positive")
	case o.check && !slices.Contains(o.systems, "tagma"):
		return errors.New("-check needs tagma in -systems")
	}
	return o.systems.within("-systems", volumeSystems)
}

func (o *volumeOptions) has(phase string) bool {
	return slices.ContainsFunc(o.phases, func(p volumePhase) bool { return p.name == phase })
}

func (o *volumeOptions) set(name, text string) (err error) {
	switch name {
	case "systems":
		err = o.systems.Set(text)
	case "phases":
		o.phases, err = parseVolumePhases(text)
	case "nodes":
		if o.nodes, err = strconv.Atoi(text); o.nodes != 1 && o.nodes != groupSize {
			err = fmt.Errorf("the volume workload runs 1 or %d, not %q", groupSize, text)
		}
	case "shards":
		o.shards, err = strconv.Atoi(text)
	case "value":
		o.value, err = strconv.Atoi(text)
	case "memory":
		o.memory, err = memory.Parse(text)
	case "check":
		o.check, err = strconv.ParseBool(text)
	}
	if err != nil {
		return fmt.Errorf("-%s: %w", name, err)
	}
	return nil
}

func parseVolumePhases(list string) (phases []volumePhase, err error) {
	for item := range strings.SplitSeq(list, ",") {
		name, duration, timed := strings.Cut(item, "=")
		kind, known := phaseKinds[name]
		phase := volumePhase{name: name}
		switch {
		case !known:
			return nil, fmt.Errorf("%q is unknown; choose from %s", name, strings.Join(slices.Sorted(maps.Keys(phaseKinds)), ","))
		case timed && kind.load == nil:
			return nil, fmt.Errorf("%s takes no duration", name)
		case timed:
			if phase.duration, err = time.ParseDuration(duration); err != nil || phase.duration <= 0 {
				return nil, fmt.Errorf("%q needs a positive duration, such as %s=90s", item, name)
			}
		}
		phases = append(phases, phase)
	}
	return phases, nil
}
