package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"regexp"
	"strings"
	"time"

	"github.com/tagma-db/tagma/bench/fleet"
)

// overloadFactor is how many hosts must ask for each one that the servers admit.
const overloadFactor = 3

// namesOverload matches an error that tells a host why it waits. A bare timeout does not.
var namesOverload = regexp.MustCompile(`at-capacity|overloaded|too-many-connections|\d are busy`)

// overload starts more hosts than the servers can serve, for two TTLs, and stops them again.
// The servers' capacity is set with -memory or -cpus. The newcomers have a process of their own, because
// Go's scheduler would make the earlier hosts wait behind their start, which is none of the servers' doing.
func (f *fleetRun) overload(ctx context.Context, p *fleetPhase) error {
	began := time.Now()
	if err := f.newcomers.arrive(f.accesses(f.hosts, f.o.fleet.newcomers)); err != nil {
		return err
	}
	if err := f.amidChanges(ctx, p, func() error { return pause(ctx, 2*fleet.TTL) }); err != nil {
		return err
	}
	states, err := f.audit(f.newcomers)
	if err != nil {
		return err
	}
	p.noteJoins(began, states)
	if err := errors.Join(judgeNewcomers(f.hosts, states), f.judgeStatus(ctx)); err != nil {
		f.failures = append(f.failures, fmt.Errorf("overload: %w", err))
	}
	if err := f.newcomers.stop(); err != nil {
		return err
	}
	return f.change(ctx, p)
}

// judgeStatus requires that an operator learns of the overload from Tagma's status.
func (f *fleetRun) judgeStatus(ctx context.Context) error {
	cluster, isTagma := f.servers.fleetCluster.(tagmaFleet)
	if !isTagma {
		return nil
	}
	text, err := cluster.operate(ctx, "status")
	if strings.Contains(text, "LIMITING CLIENTS") {
		return nil
	}
	return errors.Join(fmt.Errorf("tagma status does not report the overload:\n%s", text), err)
}

// judgeNewcomers requires that those who got in have lost nothing, and that the others know why they wait.
func judgeNewcomers(earlier int, newcomers []fleet.State) (err error) {
	var losses, told, untold []string
	for _, s := range newcomers {
		switch {
		case s.Losses != fleet.Losses{}:
			losses = append(losses, s.Loss)
		case s.Joined():
		case namesOverload.MatchString(s.Failure):
			told = append(told, s.Failure)
		default:
			untold = append(untold, s.Failure)
		}
	}
	all, served := earlier+len(newcomers), earlier+countHosts(newcomers, fleet.State.Joined)
	log.Printf("%d of %d hosts are served, and %d know why they wait%s", served, all, len(told), summarise(told))
	if len(losses) > 0 {
		err = fmt.Errorf("%d newcomers joined and then lost a lease, a watch or an event%s", len(losses), summarise(losses))
	}
	if len(untold) > 0 {
		err = errors.Join(err, fmt.Errorf("%d newcomers do not know why they wait%s", len(untold), summarise(untold)))
	}
	if all < overloadFactor*served {
		err = errors.Join(err, fmt.Errorf("the servers serve %d of %d hosts, which is too little overload; raise -newcomers, or lower -memory or -cpus", served, all))
	}
	return err
}
