package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
)

const (
	mib          = 1 << 20
	minFreeBytes = 1 << 30 // a run ends before it fills the disk
)

// series is a list that only grows, so that an earlier copy of it is a prefix of a later one.
type series[T time.Duration | footprint] struct {
	mu    sync.Mutex
	items []T
}

func (s *series[T]) add(item T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.items = append(s.items, item)
}

func (s *series[T]) all() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.items
}

// footprint is one sample of a system's files and memory, in bytes.
type footprint struct {
	disk        bytesByKind // of all servers
	appended    bytesByKind // the growth of each file, summed over all samples
	wal, memory float64     // of the server with the most
}

// volumeMeter measures one phase from outside the servers, so that it works with every release.
// All that it keeps accumulates, and every figure is the difference of two readings. That lets
// progress lines, steps and the whole phase cover different spans without pausing the load.
type volumeMeter struct {
	of                          *system
	keys, failed, lostLeases    atomic.Int64
	calls, lightPuts, lightGets series[time.Duration]
	footprints                  series[footprint]

	sampling  sync.Mutex       // guards the rest
	sizes     map[string]int64 // of the files in the last sample, by path
	highWater map[int]uint64   // the kernel's peak of resident memory in the last sample, by process
	appended  bytesByKind
}

// call repeats an operation until it succeeds, and counts its failures. Each attempt has the Go client's default timeout.
func (m *volumeMeter) call(ctx context.Context, latencies *series[time.Duration], operation func(context.Context) error) error {
	began := time.Now()
	for pause := 50 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, time.Second) {
		attempt, cancel := context.WithTimeout(ctx, client.DefaultTimeout)
		err := operation(attempt)
		cancel()
		switch {
		case err == nil:
			latencies.add(time.Since(began))
			return nil
		case time.Since(began) > patience:
			return err
		case ctx.Err() == nil:
			m.noteFailure(err)
			async.Sleep(ctx, pause)
		}
	}
	return context.Cause(ctx)
}

func (m *volumeMeter) noteFailure(err error) {
	if m.failed.Add(1) <= 3 {
		log.Printf("%s: a call failed: %v", m.of.name, err)
	}
}

// eachProcess visits the servers, or this process if the store is in it.
func (m *volumeMeter) eachProcess(visit func(procfs.Proc) error) error {
	var pids []int
	for id, server := range m.of.servers {
		if server.Exited() {
			return fmt.Errorf("server %d has ended with %v", id, server.Cmd.ProcessState)
		}
		pids = append(pids, server.Pid())
	}
	if pids == nil {
		pids = []int{os.Getpid()}
	}
	for _, pid := range pids {
		process, err := procfs.NewProc(pid)
		if err == nil {
			err = visit(process)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sample adds a footprint.
func (m *volumeMeter) sample() error {
	m.sampling.Lock()
	defer m.sampling.Unlock()
	var now footprint
	sizes, wals, highWater := make(map[string]int64, len(m.sizes)), map[string]float64{}, map[int]uint64{}
	filesErr := eachFile(m.of.dir, func(f dataFile) error {
		now.disk[f.kind()] += float64(f.diskBytes)
		m.appended[f.kind()] += float64(max(f.size-m.sizes[f.path], 0))
		sizes[f.path] = f.size
		if dir := filepath.Dir(f.path); f.kind() == walFile {
			wals[dir] += float64(f.diskBytes)
			now.wal = max(now.wal, wals[dir])
		}
		return nil
	})
	memoryErr := m.eachProcess(func(p procfs.Proc) error {
		status, err := p.NewStatus()
		now.memory, highWater[p.PID] = max(now.memory, float64(status.VmRSS)), status.VmHWM
		if last, ok := m.highWater[p.PID]; ok && status.VmHWM > last { // a peak between two samples
			now.memory = max(now.memory, float64(status.VmHWM))
		}
		return err
	})
	m.sizes, m.highWater, now.appended = sizes, highWater, m.appended
	m.footprints.add(now)
	free, err := freeBytes(m.of.dir)
	if err == nil && free < minFreeBytes {
		err = fmt.Errorf("only %.0f MiB are free in %s; lower -max-disk, or choose another -dir", free/mib, m.of.dir)
	}
	return errors.Join(filesErr, memoryErr, err)
}

// fileSizes returns those of the last sample, by path.
func (m *volumeMeter) fileSizes() map[string]int64 {
	m.sampling.Lock()
	defer m.sampling.Unlock()
	return m.sizes
}

// diskBytes is the disk use in the last sample.
func (m *volumeMeter) diskBytes() float64 {
	all := m.footprints.all()
	return all[len(all)-1].disk.sum()
}

// reading is what a volumeMeter has accumulated at one time, or in the span between two.
type reading struct {
	seconds, keys, failed, lostLeases, views float64
	cpuSeconds, writtenBytes, readBytes      float64
	calls, lightPuts, lightGets              []time.Duration
	footprints                               []footprint // at least one
}

func (m *volumeMeter) read(ctx context.Context) (reading, error) {
	if err := m.sample(); err != nil {
		return reading{}, err
	}
	r := reading{seconds: float64(time.Now().UnixMicro()) / 1e6, keys: float64(m.keys.Load()),
		failed: float64(m.failed.Load()), lostLeases: float64(m.lostLeases.Load()),
		calls: m.calls.all(), lightPuts: m.lightPuts.all(), lightGets: m.lightGets.all(), footprints: m.footprints.all()}
	err := m.eachProcess(func(p procfs.Proc) error {
		c, err := costOf(p.PID)
		r.cpuSeconds, r.writtenBytes, r.readBytes = r.cpuSeconds+c.cpuSeconds, r.writtenBytes+c.writtenMiB*mib, r.readBytes+c.readMiB*mib
		return err
	})
	for _, node := range m.of.monitors {
		views, failure := node.views(ctx)
		r.views, err = max(r.views, views), errors.Join(err, failure)
	}
	if len(m.of.monitors) == 0 {
		r.views, r.lostLeases = math.NaN(), math.NaN()
	}
	return r, err
}

// since returns the span from an earlier reading to r.
func (r reading) since(e reading) reading {
	return reading{r.seconds - e.seconds, r.keys - e.keys, r.failed - e.failed, r.lostLeases - e.lostLeases, r.views - e.views,
		r.cpuSeconds - e.cpuSeconds, r.writtenBytes - e.writtenBytes, r.readBytes - e.readBytes,
		r.calls[len(e.calls):], r.lightPuts[len(e.lightPuts):], r.lightGets[len(e.lightGets):], r.footprints[len(e.footprints)-1:]}
}

func (r reading) perKey(amount float64) float64 {
	if r.keys == 0 {
		return math.NaN()
	}
	return amount / r.keys
}

func (r reading) last() footprint { return r.footprints[len(r.footprints)-1] }

func (r reading) appended(kind fileKind) float64 {
	return r.last().appended[kind] - r.footprints[0].appended[kind]
}

func (r reading) peaks() (wal, memory float64) {
	for _, f := range r.footprints {
		wal, memory = max(wal, f.wal), max(memory, f.memory)
	}
	return wal, memory
}

// millis returns a percentile of latencies, or NaN if there are none.
func millis(latencies []time.Duration, percentile float64) float64 {
	return (&sample{latencies: slices.Clone(latencies)}).percentileMillis(percentile)
}
