package node

import (
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %q", what, err, text)
	}
}

func tryStart(o Options) error {
	n, err := Start(o)
	if err != nil {
		return err
	}
	n.Stop()
	return n.Wait()
}

type misnamed struct{ kv.Machine }

func (misnamed) MachineName() string { return "two words" }

func TestInvalidOptionsLeaveTheDirectoryAlone(t *testing.T) {
	t.Parallel()
	dir := newCluster(t, 1, func(g *client.Genesis) { g.Demo = false }).dirs[0]
	noError(t, tryStart(Options{Dir: dir}))
	before := fileSums(t, dir)
	lying := func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
		return next, nil
	}
	for name, x := range map[string]struct {
		o    Options
		want string
	}{
		"audited reads without a log": {Options{AuditReads: true}, "without an audit log"},
		"a liar":                      {Options{Behave: lying}, "demo cluster"},
		"a wrong clock":               {Options{ClockError: func() time.Duration { return time.Hour }}, "demo cluster"},
		"key rotation":                {Options{Renew: time.Hour}, "key rotation is not available"},
		"a negative trust age":        {Options{TrustAge: -time.Hour}, "the trust age is"},
		"an invalid machine name":     {Options{Machine: misnamed{}}, "invalid state machine name"},
	} {
		x.o.Dir = dir
		wantError(t, name, tryStart(x.o), x.want)
	}
	wantError(t, "a join with an invalid machine name", joinAfter(t.Context(), Options{Dir: dir, Machine: misnamed{}}, ErrAmnesia), "invalid state machine name")
	wantError(t, "a join without a node", Join(t.Context(), Options{Dir: t.TempDir()}), "is not a node directory")
	if err := Join(t.Context(), Options{Dir: dir}); !errors.Is(err, ErrAmnesia) {
		t.Errorf("a join where nodes may not rotate their keys: %v", err)
	}
	for path, sum := range fileSums(t, dir) {
		if was, existed := before[path]; (!existed || sum != was) && filepath.Base(filepath.Dir(path)) != "rows" { // opening a store rewrites its options
			t.Errorf("%s has changed", path)
		}
	}
}

// It is not parallel, because it takes all of the process's descriptors.
func TestStartChecksTheFileLimitBeforeItOpensFiles(t *testing.T) {
	defer fdlimit.Process.Hold(fdlimit.Process.Limit() + 1)()
	wantError(t, "Start", tryStart(Options{Dir: t.TempDir()}), "open files is too low")
}

func TestStartRefusesARecordThatItCannotRead(t *testing.T) {
	t.Parallel()
	dir := newCluster(t, 1).dirs[0]
	noError(t, tryStart(Options{Dir: dir}))
	f, err := openFolder(dir)
	noError(t, err)
	wal, _, err := f.OpenWAL(storage.Disk())
	noError(t, err)
	const unknownKind = 0x7f
	wal.Append(append([]byte{unknownKind}, make([]byte, 16)...)) // of group 0 and epoch 0
	_, err = wal.Sync()
	noError(t, errors.Join(err, wal.Close(true)))
	if err := tryStart(Options{Dir: dir}); !errors.Is(err, pbft.ErrRecord) || !strings.Contains(err.Error(), dir) {
		t.Errorf("got %v", err)
	}
}

func TestMigrationNeedsDiskSpace(t *testing.T) {
	t.Parallel()
	disk := &smallDisk{FS: storage.Disk()}
	disk.free.Store(100)
	o := Options{Dir: newCluster(t, 1).dirs[0], FS: disk}
	_, err := o.migrate(200 << 20)
	wantError(t, "migrate", err, "100 MiB are free")
}

func TestIdleNodeStopsBeforeItsDiskIsFull(t *testing.T) {
	t.Parallel()
	disk := &smallDisk{FS: storage.Disk()}
	disk.free.Store(500)
	o := Options{Dir: newCluster(t, 1).dirs[0], FS: disk, Machine: kv.Machine{}, Log: slog.New(slog.DiscardHandler), Idle: func() {}}
	f, err := openFolder(o.Dir)
	noError(t, err)
	n, err := newNode(o, f)
	noError(t, err)
	noError(t, n.open()) // its loop does not run, as if it slept
	n.idle.Stop()
	disk.free.Store(0)
	for range 2 { // the first check gives up the reserve
		n.disk.checkedAt = time.Time{}
		n.checkSpaceWhileIdle()
	}
	if !errors.Is(n.broken, storage.ErrFull) {
		t.Errorf("got %v", n.broken)
	}
	noError(t, n.close())
}

func TestNodeSupportsOnlyTheUpgradesOfItsBuild(t *testing.T) {
	t.Parallel()
	dir := newCluster(t, 1).dirs[0]
	before := fileSums(t, dir)
	v := versions{dir: dir, log: slog.New(slog.DiscardHandler)}
	for u, want := range map[protocol.Upgrade]string{
		{Version: 0}:                   "supports only",
		{Version: protocol.Newest + 1}: "supports only",
		{Version: protocol.Newest}:     "different state roots",
	} {
		if v.support(u) || !strings.Contains(v.refused, want) || !maps.Equal(before, fileSums(t, dir)) {
			t.Errorf("version %d: it is supported, or the directory is marked, or the reason is %q", u.Version, v.refused)
		}
	}
}

func TestNodeSupportsOnlyTheMachineVersionsOfItsProgram(t *testing.T) {
	t.Parallel()
	dir := newCluster(t, 1).dirs[0]
	v := versions{dir: dir, log: slog.New(slog.DiscardHandler), machines: protocol.MachineRange{Oldest: 2, Newest: 3}}
	policy, u := directory.FirstPolicy(protocol.Newest), datadir.ThisBuild(protocol.Newest)
	for _, c := range []struct{ inForce, next, marked int }{{1, 2, 0}, {2, 4, 0}, {2, 3, 3}} {
		policy.RaiseMachineVersion(c.inForce)
		noError(t, v.follow(&policy))
		u.Machine = c.next
		supported := v.support(u)
		if f, err := files.ReadFormat(dir); err != nil || supported != (c.marked != 0) || f.Requires.Machine != c.marked {
			t.Errorf("%+v: support is %v, and FORMAT has %+v (%v)", c, supported, f, err)
		}
	}
	policy.RaiseMachineVersion(4) // a node without seats learns of it only from the directory
	wantError(t, "an old program", v.follow(&policy), "needs version 4")
}

func TestHaltOfAReplicaStopsTheNode(t *testing.T) {
	for why, want := range map[message.Reason]string{message.ReasonDiverged: "tagma node replace", message.ReasonFaults: message.ReasonFaults.String()} {
		wantError(t, why.String(), new(Node).halted(why), want)
	}
}

func TestRefusedKeyIsAudited(t *testing.T) {
	t.Parallel()
	c, stranger := newCluster(t, 1), newKey(t)
	o := Options{Dir: c.dirs[0], AuditLog: filepath.Join(t.TempDir(), "audit.log")}
	n, err := Start(o)
	noError(t, err)
	c.nodes[0] = n
	defer c.stop(0)
	app, err := client.Open(client.Options{Genesis: c.genesis, Key: stranger})
	noError(t, err)
	defer app.Close()
	pollUntil(t, "the audit log names the key", func() bool {
		text, err := os.ReadFile(o.AuditLog)
		return err == nil && strings.Contains(string(text), auth.NewSigner(stranger).Public().String())
	})
}
