package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/failpoint"
)

// stepKind is a kind of step of a command, with the way in which it fails.
type stepKind string

const (
	unsentRequest stepKind = "unsent request"
	lostReply     stepKind = "lost reply" // to a write; for a read, that equals an unsent request
	interruption  stepKind = "Ctrl-C at request"
	fileWrite     stepKind = "file write"
	outputWrite   stepKind = "output write"
)

// stepFault counts the steps of one run, and fails the nth of one kind.
type stepFault struct {
	kind      stepKind
	n         int
	interrupt context.CancelFunc
	holds     bool // the command runs until Ctrl-C, which follows its output

	mu    sync.Mutex
	steps map[stepKind]int
}

func (f *stepFault) step(kind stepKind) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.steps[kind]++; kind == f.kind && f.steps[kind] == f.n {
		return fmt.Errorf("injected fault: %w", syscall.EIO)
	}
	return nil
}

func (f *stepFault) count(kind stepKind) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.steps[kind]
}

// Write is the command's standard output.
func (f *stepFault) Write(p []byte) (int, error) {
	if err := f.step(outputWrite); err != nil {
		return 0, err
	}
	if f.holds {
		f.interrupt()
	}
	return len(p), nil
}

type faultKey struct{}

// faultsByDir has the *stepFault of each running command, by the directory in which it writes.
var faultsByDir sync.Map

func init() {
	failpoint.OnRequest, failpoint.OnWrite, vfs.Default = failRequest, failWrite, faultyDisk{vfs.Default}
}

func failRequest(ctx context.Context, answered bool) error {
	f, ok := ctx.Value(faultKey{}).(*stepFault)
	switch {
	case !ok:
		return nil
	case answered:
		return f.step(lostReply)
	case f.step(interruption) != nil:
		f.interrupt()
	}
	// A request that was abandoned on its way could take effect during the next run.
	return cmp.Or(f.step(unsentRequest), ctx.Err())
}

// failWrite leaves out the writes within Pebble, whose failures package storage tests.
func failWrite(path string) error {
	for dir, f := range faultsByDir.Range {
		if strings.HasPrefix(path+"/", dir.(string)+"/") && !bytes.Contains(debug.Stack(), []byte("cockroachdb/pebble")) {
			return f.(*stepFault).step(fileWrite)
		}
	}
	return nil
}

// faultyDisk is the real disk, with a step at each change of a name and each sync of a directory.
type faultyDisk struct{ vfs.FS }

func (d faultyDisk) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := failWrite(path); err != nil {
		return nil, err
	}
	return d.FS.Create(path, category)
}

func (d faultyDisk) OpenDir(path string) (vfs.File, error) {
	if err := failWrite(path); err != nil {
		return nil, err
	}
	return d.FS.OpenDir(path)
}

func (d faultyDisk) Rename(from, to string) error {
	return unlessFailed(to, func(string) error { return d.FS.Rename(from, to) })
}

func (d faultyDisk) Remove(path string) error    { return unlessFailed(path, d.FS.Remove) }
func (d faultyDisk) RemoveAll(path string) error { return unlessFailed(path, d.FS.RemoveAll) }

func unlessFailed(path string, change func(string) error) error {
	if err := failWrite(path); err != nil {
		return err
	}
	return change(path)
}
