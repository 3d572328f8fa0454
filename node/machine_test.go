package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// appender appends each operation and its suffix to one row, and returns the row.
type appender struct{ suffix string }

func (a appender) Execute(rows machine.Rows, call machine.Call) []byte {
	old, _ := rows.Get([]byte("row"))
	row := fmt.Appendf(nil, "%s%s%s", old, call.Op, a.suffix)
	rows.Set([]byte("row"), row)
	return row
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) startMachine(m machine.Machine, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		n, err := Start(Options{Dir: c.dirs[id], Machine: m})
		c.check(err)
		c.nodes[id] = n
		c.t.Cleanup(func() { n.Stop(); <-n.done })
	}
}

// crashCopy returns a copy of a node's directory as a crash before the first flush leaves it.
func (c *cluster) crashCopy(id int) string {
	c.t.Helper()
	c.stop(id)
	dir := filepath.Join(c.t.TempDir(), "copy")
	c.check(datadir.CopyDir(filepath.Join(dir, dirLog), filepath.Join(c.dirs[id], dirLog)))
	for _, name := range []string{files.FormatFile, fileKey, files.GenesisFile, machineid.File} {
		content, err := os.ReadFile(filepath.Join(c.dirs[id], name))
		c.check(errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o600)))
	}
	return dir
}

func (c *cluster) wantResult(op, want string) {
	c.t.Helper()
	if got, err := c.app("default").Do(c.t.Context(), []byte(op)); err != nil || string(got) != want {
		c.t.Fatalf("%q gave %q, want %q: %v", op, got, want, err)
	}
}

func (c *cluster) checkpointed(id int) {
	c.t.Helper()
	c.until(id, "checkpointed", func(r message.Report, _ host.TransferStats) bool { return r.Stable > 0 && r.Stable == r.Executed })
}

// wantRefusal runs a node that must end with an error.
func (c *cluster) wantRefusal(o Options, want error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), hangTimeout)
	defer cancel()
	if err := Run(ctx, o); !errors.Is(err, want) {
		c.t.Fatalf("running %T: got %v, want %v", o.Machine, err, want)
	}
}

// refusesMachine checks every call that could execute a directory's log.
func (c *cluster) refusesMachine(m machine.Machine, dir string) {
	c.t.Helper()
	_, start := Start(Options{Dir: dir, Machine: m})
	_, backup := WriteBackup(m, dir, c.t.TempDir())
	_, recovery := Recover(m, []string{dir}, NewCluster{DryRun: true})
	for call, err := range map[string]error{"Start": start, "WriteBackup": backup, "Recover": recovery} {
		if !errors.Is(err, ErrWrongMachine) {
			c.t.Fatalf("%s of %s with %#v: %v", call, dir, m, err)
		}
	}
}

func TestWrongMachineIsRefused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, x := range []struct {
		right, wrong machine.Machine
		op           []byte
	}{{appender{}, kv.Machine{}, []byte("text")}, {nil, appender{}, kv.Put{Key: []byte("k")}.Encode()}} {
		for _, signed := range []bool{true, false} {
			t.Run(fmt.Sprintf("%T,checkpoint=%v", x.right, signed), func(t *testing.T) {
				c := newCluster(t, 1, func(g *client.Genesis) {
					if !signed {
						g.Params.QuietTicks = 6000
					}
				})
				c.startMachine(x.wrong, 0) // by mistake, which binds no unused directory
				c.stop(0)
				c.startMachine(x.right, 0)
				_, err := c.app("default").Do(t.Context(), x.op)
				if c.check(err); signed {
					c.checkpointed(0)
				}
				for _, dir := range []string{c.crashCopy(0), c.dirs[0]} {
					c.refusesMachine(x.wrong, dir)
					c.check(os.Remove(filepath.Join(dir, machineid.File))) // as the first release wrote it
					c.refusesMachine(x.wrong, dir)
					c.dirs[0] = dir
					c.startMachine(x.right, 0)
					c.stop(0)
				}
			})
		}
	}
}

func TestChangedMachineIsRefusedAndRenamedOneIsNot(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.startMachine(appender{}, 0)
	c.wantResult("a", "a")
	c.checkpointed(0)
	crashed := c.crashCopy(0)
	c.refusesMachine(appender{"!"}, crashed)

	// The calls that take no machine work as long as there is nothing to replay.
	backup := filepath.Join(t.TempDir(), "backup")
	_, err := WriteBackup(nil, c.dirs[0], backup)
	c.check(err)
	if _, err := Salvage(t.TempDir(), []string{crashed}); !errors.Is(err, ErrWrongMachine) {
		t.Errorf("Salvage: %v", err)
	}
	if _, err := Restore(kv.Machine{}, backup, NewCluster{DryRun: true}); !errors.Is(err, ErrWrongMachine) {
		t.Errorf("Restore: %v", err)
	}

	type renamed struct{ appender }
	c.dirs[0] = crashed
	c.startMachine(renamed{}, 0)
	c.wantResult("b", "ab")
}

// wrapper is the key-value machine, as a program might wrap it to add metrics.
type wrapper struct{ kv.Machine }

// `tagma backup` and `tagma recover quorum` pass no machine. They work wherever the
// key-value machine provably reaches the right state, as they did in the first release.
func TestOfflineToolsWithoutTheMachine(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, x := range []struct {
		m          machine.Machine
		afterCrash error
	}{{wrapper{}, nil}, {appender{}, ErrWrongMachine}} {
		t.Run(fmt.Sprintf("%T", x.m), func(t *testing.T) {
			c := newCluster(t, 1)
			c.startMachine(x.m, 0)
			_, err := c.app("default").Do(t.Context(), kv.Put{Key: []byte("k")}.Encode())
			c.check(err)
			c.checkpointed(0)
			for dir, want := range map[string]error{c.crashCopy(0): x.afterCrash, c.dirs[0]: nil} {
				if _, err := Salvage(t.TempDir(), []string{dir}); !errors.Is(err, want) {
					t.Errorf("Salvage: got %v, want %v", err, want)
				}
				backup := t.TempDir()
				if _, err := WriteBackup(nil, dir, backup); !errors.Is(err, want) {
					t.Errorf("WriteBackup: got %v, want %v", err, want)
				} else if err == nil {
					_, own := Restore(x.m, backup, NewCluster{DryRun: true})
					_, other := Restore(kv.Machine{}, backup, NewCluster{DryRun: true})
					if own != nil || !errors.Is(other, ErrWrongMachine) {
						t.Errorf("Restore with its machine: %v; with another: %v", own, other)
					}
				}
			}
		})
	}
}

// Only a replay can tell whose log it is after a crash before the first flush.
func TestRefusalAfterAReplayKeepsTheFormat(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	c.startMachine(appender{}, 0)
	c.wantResult("a", "a")
	c.checkpointed(0)
	dir := c.crashCopy(0)
	released, err := files.ReadFormat(dir)
	released.Layout = files.FirstLayout
	c.check(errors.Join(err, os.Remove(filepath.Join(dir, machineid.File)), os.WriteFile(filepath.Join(dir, files.FormatFile), released.Encode(), 0o600)))
	c.refusesMachine(kv.Machine{}, dir)
	if got, err := files.ReadFormat(dir); err != nil || got.Layout != released.Layout {
		t.Errorf("the previous release cannot open the directory any more: %+v, %v", got, err)
	}
}

func TestOverrideAdmitsAnEquivalentMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.startMachine(wrapper{}, 0, 1, 2)
	o, file := Options{Dir: c.dirs[3]}, filepath.Join(c.dirs[3], machineid.File)
	for _, record := range []string{"", "key-value", "override custom"} {
		c.check(os.WriteFile(file, []byte(record), 0o600))
		n, err := Start(o)
		if err == nil {
			err = n.Wait()
		}
		if !errors.Is(err, ErrWrongMachine) || !strings.Contains(err.Error(), `write "override key-value" to `+file) {
			t.Fatalf("with the record %q: %v", record, err)
		}
	}
	c.check(os.WriteFile(file, []byte("override key-value\n"), 0o600))
	c.startMachine(nil, 3)
	c.stop(3) // while it is still empty
	c.startMachine(nil, 3)
	c.stop(2)
	_, err := c.app("default").Do(t.Context(), kv.Put{Key: []byte("k")}.Encode())
	c.check(err)
	c.checkpointed(3)
}

func TestEmptyDirectoryOfACustomCluster(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newCluster(t, 4, func(g *client.Genesis) { g.Renewal = true })
	c.startMachine(nil, 3) // first, so there is nobody to ask yet
	c.startMachine(appender{}, 0, 1, 2)
	if err := c.nodes[3].Wait(); !errors.Is(err, ErrWrongMachine) {
		t.Fatalf("started before the others: %v", err)
	}
	c.wantResult("a", "a")
	if _, err := Start(Options{Dir: c.dirs[3]}); !errors.Is(err, ErrWrongMachine) {
		t.Fatalf("started after the others: %v", err)
	}
	c.startMachine(appender{}, 3)
	c.stop(3)
	for _, name := range []string{dirLog, dirRows, machineid.File} {
		c.check(os.RemoveAll(filepath.Join(c.dirs[3], name)))
		c.wantRefusal(Options{Dir: c.dirs[3]}, ErrWrongMachine)
	}

	// The peers may not name their machine. The fetched state does.
	for _, n := range c.nodes[:3] {
		n.turn.Lock()
		n.machine.answers[machineid.Query] = nil
		n.turn.Unlock()
	}
	c.wantRefusal(Options{Dir: c.dirs[3]}, ErrWrongMachine)
	c.wantRefusal(Options{Dir: c.dirs[3]}, ErrWrongMachine)

	c.startMachine(appender{}, 3)
	c.settled(3, 0)
	c.stop(2)
	c.wantResult("b", "ab")
	if r, _ := c.standing(0); len(r.Held) > 0 {
		t.Errorf("a node was accused: %+v", r.Held)
	}
}

type statelessWrapper struct{ wrapper }

func (statelessWrapper) KeepsAllStateInRows() {}

// A machine that embeds the key-value store may have effects of its own.
func TestTentativeNeedsADeclaration(t *testing.T) {
	for m, want := range map[machine.Machine]bool{kv.Machine{}: true, wrapper{}: false, statelessWrapper{}: true} {
		if isStateless(m) != want {
			t.Errorf("%T counts as stateless: %t", m, !want)
		}
	}
}

type versionedAppender struct {
	appender
	oldest, newest int
}

func (a versionedAppender) MachineVersions() (oldest, newest int) { return a.oldest, a.newest }

func TestStartChecksTheVersionsOfTheMachine(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, func(g *client.Genesis) { g.MachineVersion = 2 })
	for want, m := range map[string]versionedAppender{"claims versions 3 to 2": {oldest: 3, newest: 2}, "needs version 2": {oldest: 1, newest: 1}} {
		if _, err := Start(Options{Dir: c.dirs[0], Machine: m}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	c.startMachine(versionedAppender{oldest: 1, newest: 2}, 0)
	c.wantResult("a", "a")
}
