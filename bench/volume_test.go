package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestVolumeOptions(t *testing.T) {
	o, err := parseOptions(strings.Fields("-workloads volume -systems pebble,tagma -nodes 1 -phases fill,insert=15m -check -memory 256MiB"))
	if v := o.volume; err != nil || v.value != valueSize || !v.check || v.memory != 256*mib || o.needsEtcd("volume") ||
		!slices.Equal(v.phases, []volumePhase{{"fill", 0}, {"insert", 15 * time.Minute}}) {
		t.Errorf("%+v, %v", v, err)
	}
	for _, args := range []string{"-nodes 8", "-value 7", "-phases join", "-phases restart=1s", "-phases get=0s", "-systems etcd-tls",
		"-check -systems pebble", "-max-disk 0", "-memory much", "-writes 0", "-phases spread", "-phases move", "-phases split"} {
		flag, _, _ := strings.Cut(args, " ")
		if _, err := parseOptions(strings.Fields("-workloads volume " + args)); err == nil || !strings.Contains(err.Error(), flag) {
			t.Errorf("%s: %v", args, err)
		}
	}
}

func TestVolumeKeysAscendAndValuesCanBeChecked(t *testing.T) {
	d := dataset{Sorted: 1000, ValueBytes: 101}
	for i := 1; i < d.Sorted; i++ {
		p := d.pair(i, uint64(i))
		if len(p.key) != 35 || bytes.Compare(d.key(i-1), p.key) >= 0 || d.checkValue(p.key, p.value) != nil ||
			d.checkValue(d.key(i-1), p.value) == nil || d.checkValue(p.key, nil) == nil {
			t.Fatalf("key %d is %s, after %s, with the value %x", i, p.key, d.key(i-1), p.value)
		}
	}
}

func TestVolumeMeterCountsDeletedFilesAndFailedCalls(t *testing.T) {
	m := volumeMeter{of: &system{dir: t.TempDir()}}
	write := func(name string, size int) error {
		return os.WriteFile(filepath.Join(m.of.dir, name), make([]byte, size), 0o644)
	}
	writeErr := write("1.tree", 100)
	first, firstErr := m.read(t.Context())
	if err := errors.Join(writeErr, firstErr, write("1.tree", 150), write("2.sst", 30), m.sample(), os.Remove(filepath.Join(m.of.dir, "2.sst")),
		m.call(t.Context(), &m.calls, func(context.Context) error { return []error{os.ErrDeadlineExceeded, nil}[m.failed.Load()] })); err != nil {
		t.Fatal(err)
	}
	last, err := m.read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if r := last.since(first); r.appended(treeFile) != 50 || r.appended(tableFile) != 30 || r.failed != 1 || len(r.calls) != 1 {
		t.Errorf("%+v", r)
	}
}

func TestVolumeViolations(t *testing.T) {
	const budget = 1 << 30
	if found := (reading{footprints: []footprint{{wal: maxWALBytes - 1, memory: budget}}}).violations(budget); found != nil {
		t.Errorf("within the bounds: %q", found)
	}
	for want, r := range map[string]reading{"view": {views: 1}, "failed": {failed: 1}, "lease": {lostLeases: 1},
		"WAL": {footprints: []footprint{{wal: maxWALBytes}, {}}}, "memory": {footprints: []footprint{{memory: budget + 1}, {}}}} {
		if found := r.violations(budget); len(found) != 1 || !strings.Contains(found[0], want) {
			t.Errorf("%s: %q", want, found)
		}
	}
}

// checkVolume runs every phase, and continues with the stores that it has kept.
func checkVolume(t *testing.T, tagma string) {
	dir := t.TempDir()
	with := func(args string) options {
		o, err := parseOptions(append(strings.Fields("-workloads volume "+args), "-tagma", tagma, "-out", dir, "-dir", dir))
		if err != nil {
			t.Fatal(err)
		}
		o.turn, o.sustain = 50*time.Millisecond, 50*time.Millisecond
		return o
	}
	checkReports(t, with("-keys 1000 -phases fill,overwrite,put,get,cold,idle"), map[string]string{"volume.md": "| etcd | cold | 1000 |"})
	checkReports(t, with("-keys 1550 -phases insert,restart,count,verify"), map[string]string{"volume.md": "read and check all 1550 keys"})
	checkReports(t, with("-systems tagma -max-disk 0.001 -phases insert=1s"), map[string]string{"volume.md": "gave way to overwrites"})
	checkReports(t, with("-systems etcd,tagma -phases paced,rebuild,backup,change,backup,restore,count"), map[string]string{"volume.md": "Tagma: phase 6, restore: most CPU"})
	// Most of so small a store is the node's reserve, which never returns.
	for _, c := range [][2]string{{"-value 4096", "-value 128"}, {"-check -phases delete=1ms,count", "of the space returned"}} {
		if err := run(t.Context(), with("-systems tagma "+c[0])); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: %v", c[0], err)
		}
	}
}
