package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/tagma-db/tagma/bench/fleet"
	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	renewalInterval = fleet.TTL / 3
	changeInterval  = 2 * time.Second // during a fault
	primaryOutage   = 3 * time.Second
)

// fleetPhase is the result of one phase.
type fleetPhase struct {
	name    string
	seconds float64
	joined  int             // at its end
	joins   []time.Duration // from its start, ascending
	slowest time.Duration   // from the start of a change until the last host had seen it
	lost    fleet.Losses
	fleetCost
}

// fleetStep is how a phase runs.
type fleetStep struct {
	name  string
	run   func(*fleetRun, context.Context, *fleetPhase) error
	kills bool // servers, which therefore have no CPU profile
}

var fleetSteps = []fleetStep{
	{name: "join", run: (*fleetRun).join},
	{name: "idle", run: (*fleetRun).idle},
	{name: "change", run: (*fleetRun).change},
	{name: "overload", run: (*fleetRun).overload},
	{name: "primary", run: (*fleetRun).killPrimary, kills: true},
	{name: "replace", run: (*fleetRun).replaceMember, kills: true},
	{name: "liar", run: (*fleetRun).addLiar, kills: true},
	{name: "restart", run: (*fleetRun).restartAll, kills: true},
}

// runPhases runs the selected phases one after the other, on the same fleet.
func (f *fleetRun) runPhases(ctx context.Context) error {
	steps := slices.DeleteFunc(slices.Clone(fleetSteps), func(s fleetStep) bool {
		return s.name != "join" && !f.o.fleet.has(s.name) || s.name == "liar" && f.tagma == nil
	})
	for i, step := range steps {
		// A lease that is no longer renewed ends only after its TTL. A later phase notices that,
		// unless there is none.
		var hold time.Duration
		switch {
		case i+1 == len(steps) && (step.kills || f.o.fleet.check):
			hold = fleet.TTL + time.Second
		case step.kills:
			hold = renewalInterval
		}
		if err := f.runPhase(ctx, step, hold); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// runPhase measures a step, and then so long a time with more changes.
func (f *fleetRun) runPhase(ctx context.Context, step fleetStep, hold time.Duration) error {
	p, row := fleetPhase{name: step.name}, f.name()+"/"+step.name
	before, err := f.fleet.states()
	if err != nil {
		return err
	}
	stopProfile := func() error { return nil }
	if !step.kills {
		stopProfile = f.servers.startProfile(ctx, f.o, row)
	}
	began, meter := time.Now(), f.servers.meter(f.fleet)
	failure := step.run(f, ctx, &p)
	if failure == nil && hold > 0 {
		failure = f.amidChanges(ctx, &p, func() error { return pause(ctx, hold) })
	}
	p.fleetCost, err = meter()
	p.seconds = time.Since(began).Seconds()
	if err := errors.Join(err, stopProfile()); err != nil {
		return errors.Join(failure, err)
	}
	after, err := f.audit(f.fleet)
	if err != nil {
		return errors.Join(failure, err)
	}
	if err := p.judge(before, after); err != nil {
		f.failures = append(f.failures, fmt.Errorf("%s: %w", step.name, err))
	}
	f.phases = append(f.phases, p)
	log.Printf("%s: %d of %d hosts after %.1f s, lost %+v, slowest change %.2f s", row, p.joined, len(after), p.seconds, p.lost, p.slowest.Seconds())
	if f.o.profile {
		err = f.servers.saveDiagnostics(ctx, f.o, row)
	}
	return errors.Join(failure, err)
}

func pause(ctx context.Context, d time.Duration) error {
	async.Sleep(ctx, d)
	return ctx.Err()
}

// audit returns the hosts' states. A host whose key the cluster no longer has under its lease has
// lost that, also if it has not noticed yet.
func (f *fleetRun) audit(hosts hostProcesses) ([]fleet.State, error) {
	states, err := hosts.states()
	if err != nil {
		return nil, err
	}
	leases, err := call[map[string]int64](f.writer, "Leases", f.o.fleet.wait)
	for i, s := range states {
		if s.Lease != 0 && leases[s.Name] != s.Lease {
			states[i].Lease, states[i].Leases, states[i].Loss = 0, s.Leases+1, "lease: the host's key is gone"
		}
	}
	return states, err
}

// judge counts the hosts and their losses, and returns what is wrong with them.
func (p *fleetPhase) judge(before, after []fleet.State) (err error) {
	var causes, reasons []string
	for i, s := range after {
		var old fleet.State
		if i < len(before) {
			old = before[i]
		}
		p.lost = fleet.Losses{Leases: p.lost.Leases + s.Leases - old.Leases, Watches: p.lost.Watches + s.Watches - old.Watches, Events: p.lost.Events + s.Events - old.Events}
		if s.Losses != old.Losses {
			causes = append(causes, s.Loss)
		}
		if !s.Joined() {
			reasons = append(reasons, s.Failure)
		}
	}
	if p.joined = len(after) - len(reasons); len(reasons) > 0 {
		err = fmt.Errorf("%d of %d hosts have no lease or no watch%s", len(reasons), len(after), summarise(reasons))
	}
	if p.lost != (fleet.Losses{}) {
		err = errors.Join(err, fmt.Errorf("the hosts lost %d leases, %d watches and %d events%s", p.lost.Leases, p.lost.Watches, p.lost.Events, summarise(causes)))
	}
	return err
}

// join starts all hosts at once. A change then shows that their watches work.
func (f *fleetRun) join(ctx context.Context, p *fleetPhase) error {
	began := time.Now()
	if err := f.fleet.start(f.accesses(0, f.hosts)); err != nil {
		return err
	}
	states, err := f.fleet.await(ctx, f.o.fleet.wait-time.Since(began), fleet.State.Joined)
	if err != nil {
		return err
	}
	p.noteJoins(began, states)
	return f.change(ctx, p)
}

func (p *fleetPhase) noteJoins(began time.Time, states []fleet.State) {
	for _, s := range states {
		if s.JoinedAt.After(began) {
			p.joins = append(p.joins, s.JoinedAt.Sub(began))
		}
	}
	slices.Sort(p.joins)
}

func (f *fleetRun) idle(ctx context.Context, _ *fleetPhase) error { return pause(ctx, f.o.fleet.idle) }

// change changes the shared prefix, and waits until every host with a watch has seen that.
func (f *fleetRun) change(ctx context.Context, p *fleetPhase) error {
	began := time.Now()
	version, err := call[int64](f.writer, "Change", f.o.fleet.wait)
	if err != nil {
		return err
	}
	seen := func(s fleet.State) bool { return !s.Watching || s.Version >= version }
	states, err := f.fleet.await(ctx, f.o.fleet.wait, seen)
	if late := len(states) - countHosts(states, seen); late > 0 {
		return fmt.Errorf("%d hosts have not seen a change after %v", late, f.o.fleet.wait)
	}
	for _, s := range states {
		if s.Watching && s.JoinedAt.Before(began) {
			p.slowest = max(p.slowest, s.SeenAt.Sub(began))
		}
	}
	return err
}

// amidChanges calls do while the shared prefix keeps changing.
func (f *fleetRun) amidChanges(ctx context.Context, p *fleetPhase, do func() error) error {
	stop := repeat(ctx, changeInterval, func() error { return f.change(ctx, p) })
	return errors.Join(do(), stop())
}

// outage kills a server, and starts the command that next makes of its own. The first change begins at the kill.
func (f *fleetRun) outage(ctx context.Context, p *fleetPhase, victim func(primary int) int, next func(id int, args []string) ([]string, error)) error {
	primary, err := f.servers.primary(ctx)
	if err != nil {
		return err
	}
	id := victim(primary)
	args, err := f.servers.kill(id)
	if err != nil {
		return err
	}
	return f.amidChanges(ctx, p, func() error {
		if args, err = next(id, args); err != nil {
			return err
		}
		if err := f.servers.revive(id, args); err != nil {
			return err
		}
		return f.servers.awaitReady(ctx, f.o)
	})
}

func (f *fleetRun) killPrimary(ctx context.Context, p *fleetPhase) error {
	itself := func(primary int) int { return primary }
	return f.outage(ctx, p, itself, func(_ int, args []string) ([]string, error) { return args, pause(ctx, primaryOutage) })
}

func (f *fleetRun) replaceMember(ctx context.Context, p *fleetPhase) error {
	successor := func(primary int) int { return (primary + 1) % len(f.servers.servers) }
	return f.outage(ctx, p, successor, func(id int, _ []string) ([]string, error) {
		f.replaced = append(f.replaced, id)
		return f.servers.replace(ctx, id)
	})
}

// addLiar makes a backup lie for the rest of the trial.
func (f *fleetRun) addLiar(ctx context.Context, p *fleetPhase) error {
	return f.outage(ctx, p, f.foundingBackup, func(_ int, args []string) ([]string, error) {
		return slices.Concat(args, []string{"--byzantine", "lie"}), nil
	})
}

// foundingBackup returns the last backup that has not been replaced. While it is down or lies, the hosts need their
// links to the new member. A fault of the new member itself would not show whether they have those.
func (f *fleetRun) foundingBackup(primary int) int {
	id := len(f.servers.servers) - 1
	for id == primary || slices.Contains(f.replaced, id) {
		id--
	}
	return id
}

// restartAll kills all servers and starts them again. It waits until every host has a lease and a watch.
func (f *fleetRun) restartAll(ctx context.Context, p *fleetPhase) error {
	commands := make([][]string, len(f.servers.servers))
	if err := parallel(len(commands), func(id int) (err error) {
		commands[id], err = f.servers.kill(id)
		return err
	}); err != nil {
		return err
	}
	for id, args := range commands {
		if err := f.servers.revive(id, args); err != nil {
			return err
		}
	}
	if err := f.change(ctx, p); err != nil {
		return err
	}
	_, err := f.fleet.await(ctx, f.o.fleet.wait, fleet.State.Joined)
	return errors.Join(err, f.servers.awaitReady(ctx, f.o))
}
