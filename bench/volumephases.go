package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/tagma-db/tagma/kv"
)

const (
	progressInterval  = 10 * time.Second
	footprintInterval = 500 * time.Millisecond
)

// phaseKind is an action, a measured load, the one after the other, or a copy.
type phaseKind struct {
	action    func(*volumeRun, context.Context) error
	load      func(*volumeLoad, context.Context) error
	bystander bool // runs beside the load
	copying   copyKind
}

var phaseKinds = map[string]phaseKind{
	"fill":      {load: (*volumeLoad).fill, bystander: true},
	"insert":    {load: (*volumeLoad).insert, bystander: true},
	"overwrite": {load: (*volumeLoad).overwrite, bystander: true},
	"put":       {load: (*volumeLoad).put, bystander: true},
	"get":       {load: (*volumeLoad).get},
	"cold":      {action: (*volumeRun).emptyCaches, load: (*volumeLoad).coldGet},
	"idle":      {load: (*volumeLoad).idle},
	"delete":    {load: (*volumeLoad).deleteAll},
	"restart":   {action: (*volumeRun).crash},
	"count":     {action: (*volumeRun).count},
	"verify":    {action: (*volumeRun).verify},
	"paced":     {load: (*volumeLoad).paced},
	"change":    {load: (*volumeLoad).change},

	"delete-ranges": {load: (*volumeLoad).deleteRanges},

	"rebuild":        {copying: copyKind{tagma: (*volumeRun).rebuild, etcd: (*volumeRun).addEtcdMember}},
	"killed-rebuild": {copying: copyKind{tagma: (*volumeRun).killedRebuild}},
	"spread":         {copying: copyKind{tagma: (*volumeRun).spread}},
	"move":           {copying: copyKind{tagma: (*volumeRun).move}},
	"split":          {copying: copyKind{tagma: (*volumeRun).split}},
	"backup":         {copying: copyKind{tagma: (*volumeRun).backUp, etcd: (*volumeRun).saveEtcdSnapshot}},
	"restore":        {copying: copyKind{tagma: (*volumeRun).restore, etcd: (*volumeRun).restoreEtcdSnapshot}},
}

func (v *volumeRun) runPhase(ctx context.Context, number int, phase volumePhase) error {
	kind := phaseKinds[phase.name]
	if kind.copying.tagma != nil {
		return v.runCopy(ctx, number, phase, kind.copying)
	}
	if kind.action != nil {
		if err := kind.action(v, ctx); err != nil || kind.load == nil {
			return err
		}
	}
	return v.measure(ctx, number, phase, kind)
}

// measure runs the load of a phase, and adds its row.
func (v *volumeRun) measure(ctx context.Context, number int, phase volumePhase, kind phaseKind) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	load := &volumeLoad{volumeRun: v, phase: phase, meter: &volumeMeter{of: v.system}, began: time.Now()}
	load.stored.Store(int64(v.data.Keys))
	first, err := load.meter.read(ctx)
	if err != nil {
		return err
	}
	load.lastStep = first
	stopProfile := v.startProfile(ctx, v.o, fmt.Sprintf("volume/%s/%d/%s", v.name, number, phase.name))
	stopWatching, stopBystander := load.watch(ctx, first, abort), func() error { return nil }
	if kind.bystander {
		stopBystander = v.bystander.start(ctx, load.meter)
	}
	err = errors.Join(kind.load(load, ctx), stopBystander(), stopWatching())
	last, readErr := load.meter.read(ctx)
	if err = errors.Join(err, readErr, stopProfile()); ctx.Err() != nil {
		return context.Cause(ctx)
	} else if err != nil {
		return err
	}
	whole := last.since(first)
	log.Printf("%s: all of %s: %s", v.name, phase.name, progressLine(whole))
	v.results.spans = append(v.results.spans, namedSpan{v.name, phase.name, v.data.Keys, whole})
	for _, text := range whole.violations(v.budget) {
		v.violate(phase.name, text)
	}
	return nil
}

// watch samples the footprint and prints the progress until stop is called. The two are
// independent, because a stalled node may be slow to answer for its metrics.
func (l *volumeLoad) watch(ctx context.Context, last reading, abort context.CancelCauseFunc) (stop func() error) {
	stopSamples := repeat(ctx, footprintInterval, func() error {
		err := l.meter.sample()
		if err != nil {
			abort(err)
		}
		return err
	})
	stopLines := repeat(ctx, progressInterval, func() error {
		if time.Since(l.began) < progressInterval {
			return nil
		}
		now, err := l.meter.read(ctx)
		if err != nil {
			log.Printf("%s: %v", l.name, err) // the next line covers this span too
			return nil
		}
		log.Printf("%s: %s at %.0f s, %d keys: %s", l.name, l.phase.name, time.Since(l.began).Seconds(), l.stored.Load(), progressLine(now.since(last)))
		last = now
		return nil
	})
	return func() error { return errors.Join(stopSamples(), stopLines()) }
}

func (v *volumeRun) crash(ctx context.Context) error {
	if len(v.servers) == 0 { // the store is in this process
		return nil
	}
	for _, server := range v.servers {
		server.Kill()
	}
	return v.timed("restart after kill -9, until a put succeeds", func() error { return v.start(ctx) })
}

// emptyCaches restarts the servers, and drops their files from the page cache.
func (v *volumeRun) emptyCaches(ctx context.Context) error {
	if err := v.stop(); err != nil {
		return err
	}
	if err := v.timed("restart after a clean stop", func() error { return v.start(ctx) }); err != nil {
		return err
	}
	return eachFile(v.dir, dataFile.evict)
}

func (v *volumeRun) count(ctx context.Context) error {
	return v.timed(fmt.Sprintf("count %d keys", v.data.Keys), func() error {
		found, err := v.bulk.count(ctx)
		if err != nil {
			return err
		}
		return v.data.checkCount(found)
	})
}

// verify requires that Tagma has the right number of distinct keys, each with a value that follows from it.
func (v *volumeRun) verify(ctx context.Context) error {
	tagma, ok := v.bulk.(tagmaStore)
	if !ok {
		return nil
	}
	return v.timed(fmt.Sprintf("read and check all %d keys", v.data.Keys), func() error {
		var previous []byte
		found := 0
		if err := tagma.Pages(ctx, kv.Range{Interval: kv.Prefix([]byte(keyPrefix))}, func(page kv.RangeReply, _ int64) error {
			for _, p := range page.KVs {
				if bytes.Compare(p.Key, previous) <= 0 {
					return fmt.Errorf("key %q is out of order", p.Key)
				}
				if err := v.data.checkValue(p.Key, p.Value); err != nil {
					return err
				}
				previous = p.Key
				found++
			}
			return nil
		}); err != nil {
			return err
		}
		return v.data.checkCount(found)
	})
}
