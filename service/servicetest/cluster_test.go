package servicetest_test

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/service/servicetest"
)

// counter counts its operations, and says whether the caller has the delegate right.
type counter struct{}

func (counter) MachineName() string { return "counter" }

func (counter) Execute(rows machine.Rows, call machine.Call) []byte {
	stored, _ := rows.Get([]byte("count"))
	rows.Set([]byte("count"), append(bytes.Clone(stored), '+'))
	return []byte(strconv.Itoa(len(stored)+1) + " " + strconv.FormatBool(call.Delegate))
}

func do(t *testing.T, c *client.Client, want string) {
	t.Helper()
	if got, err := c.Do(t.Context(), []byte("count")); err != nil || string(got) != want {
		t.Fatalf("got %q and %v, want %q", got, err, want)
	}
}

func TestStopRestartAndRestore(t *testing.T) {
	t.Parallel()
	cluster := servicetest.Start(t, counter{})
	c := cluster.Client()
	do(t, c, "1 false")
	do(t, cluster.AddClient("write", "delegate"), "2 true")
	if got, err := cluster.AddClient().Do(t.Context(), []byte("count")); err == nil {
		t.Fatalf("a read-only key has written, and got %q", got)
	}
	backup := cluster.Backup()
	cluster.Stop(0)
	do(t, c, "3 false")
	cluster.Restart(0, counter{})
	cluster.Stop(1) // so the next call needs the restarted node
	do(t, c, "4 false")
	do(t, cluster.Restore(backup, counter{}).Client(), "3 false")
}

// secondRelease answers with the version in force from version 2 on.
type secondRelease struct{ counter }

func (secondRelease) MachineVersions() (oldest, newest int) { return 1, 2 }

func (m secondRelease) Execute(rows machine.Rows, call machine.Call) []byte {
	if call.MachineVersion == 2 {
		return append(m.counter.Execute(rows, call), " version 2"...)
	}
	return m.counter.Execute(rows, call)
}

func TestUpgrade(t *testing.T) {
	t.Parallel()
	cluster := servicetest.Start(t, counter{})
	c := cluster.Client()
	do(t, c, "1 false")
	for id := range servicetest.Nodes {
		cluster.Restart(id, secondRelease{})
	}
	do(t, c, "2 false")
	cluster.Upgrade(2)
	do(t, c, "3 false version 2")
}

func TestNewClusterHasTheNewestVersion(t *testing.T) {
	t.Parallel()
	do(t, servicetest.Start(t, secondRelease{}).Client(), "1 false version 2")
}

// bumping is a machine.Bumper, whose restore therefore needs its program.
type bumping struct{ counter }

func (bumping) Bump(machine.Rows, machine.Bump) {}

func TestEveryKindOfBackupRecordsABumper(t *testing.T) {
	t.Parallel()
	cluster := servicetest.Start(t, bumping{})
	do(t, cluster.Client(), "1 false")
	operator, series := filepath.Join(cluster.Dir(), "operator"), filepath.Join(t.TempDir(), "series")
	if _, err := (node.BackupOptions{CacheDir: t.TempDir()}).Incremental(t.Context(), client.Options{Dir: operator, Timeout: time.Minute}, series); err != nil {
		t.Fatal(err)
	}
	for _, backup := range []string{cluster.Backup(), series} {
		if _, err := node.Restore(nil, backup, node.NewCluster{Dir: filepath.Join(t.TempDir(), "restored"), Operator: operator}); !errors.Is(err, node.ErrWrongMachine) {
			t.Errorf("restoring %s without the machine: %v", backup, err)
		}
	}
}

// forgetful is due from its first operation on, and never clears that deadline.
type forgetful struct{ counter }

func (forgetful) Expire(machine.Rows, int64) {}

func (forgetful) Due(rows machine.Rows) int64 {
	stored, _ := rows.Get([]byte("count"))
	return int64(len(stored))
}

// recorded is a test that keeps its output.
type recorded struct {
	testing.TB
	mu   sync.Mutex
	text strings.Builder
}

func (r *recorded) Output() io.Writer { return r }

func (r *recorded) Write(line []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.Write(line)
}

func (r *recorded) count(text string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Count(r.text.String(), text)
}

func TestEveryNodeNamesTheKeyspaceOfAStuckDeadline(t *testing.T) {
	t.Parallel()
	output := &recorded{TB: t}
	c := servicetest.Start(output, forgetful{}).Client().Keyspace("reminders")
	do(t, c, "1 false")
	testcluster.Until(t, "a warning of each node", func() bool { return output.count("keyspace=reminders") == servicetest.Nodes })
	do(t, c, "2 false")
}
