package recoverytest

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

var (
	jobGroups    = flag.Uint64("job-groups", 8, "groups in TestJobsStayWithinTheirLimits")
	jobMegabytes = flag.Int("job-megabytes", 200, "of values in each of those groups")
	jobValue     = flag.Int("job-value-bytes", 1000, "of each of those values")
	jobCounts    = flag.String("job-counts", "1,4,8", "values of --jobs in that test")
)

// footprint is the most that a command has used at once.
type footprint struct {
	memory, temporary int64 // bytes
	stores            int   // that were open
}

// TestJobsStayWithinTheirLimits measures the commands from outside, and compares them with the limits in docs/reference/backups.md.
func TestJobsStayWithinTheirLimits(t *testing.T) {
	testenv.LongTier(t)
	cluster, groups := startFilledGroups(t), int64(*jobGroups)
	operator := filepath.Join(cluster, "operator")
	for text := range strings.SplitSeq(*jobCounts, ",") {
		count, err := strconv.Atoi(text)
		requireNoError(t, err)
		dir := t.TempDir()
		var groupBytes int64
		measure := func(copies int64, args ...string) {
			began := time.Now()
			used := measureCommand(t, dir, append(args, "--jobs", text))
			groupBytes = max(groupBytes, treeBytes(filepath.Join(dir, "full"))/groups)
			t.Logf("%d jobs, %-14s %5.1f s, %d stores at once, %4d MiB of memory, temporary files of %.1f groups",
				count, args[0]+" "+args[1]+":", time.Since(began).Seconds(), used.stores, used.memory>>20, float64(used.temporary)/float64(groupBytes))
			if used.stores > count || used.memory > jobs.BaseBytes+int64(count)*jobs.JobBytes || used.temporary > copies*groupBytes {
				t.Errorf("%v has exceeded its limits: %+v, with groups of %d bytes", args, used, groupBytes)
			}
		}
		measure(2*groups, "backup", "full", "--dir", operator)
		measure(min(8+2*int64(count), 2*groups), "verify", "full")
		measure(2*groups, "backup", "series", "--incremental", "--cache-dir", "cache", "--dir", operator)
		measure(min(8+2*int64(count), 2*groups), "verify", "series")
		measure(3*groups, "restore", "series", "--rehearsal", "--operator", operator, "--dir", "restored") // with the new node's own copy
		requireNoError(t, os.RemoveAll(dir))
	}
}

// A table's groups stay open together, and a dry run also has the present ones open.
func TestRestoreOfATableStaysWithinItsMemory(t *testing.T) {
	testenv.LongTier(t)
	const puts, valueBytes = 2500, 64 << 10
	c, _ := startGroups(t)
	layout := client.TableLayout{Shards: 8 * int(*jobGroups)}
	table, err := testcluster.Connect(t, c.Options).Keyspace("shop").CreateTable(t.Context(), "orders", client.TableOptions{TableLayout: layout})
	requireNoError(t, err)
	requireNoError(t, jobs.Limited(t.Context(), 16, puts, func(ctx context.Context, i int) error {
		value := make([]byte, valueBytes)
		_, _ = rand.Read(value) // it never fails
		_, _, err := table.Put(ctx, kv.Put{Key: fmt.Append(nil, i), Value: value})
		return err
	}))
	dir, operator := t.TempDir(), filepath.Join(c.Dir, "operator")
	measureCommand(t, dir, []string{"backup", "full", "--dir", operator})
	used := measureCommand(t, dir, []string{"restore", "full", "--keyspace", "shop", "--table", "orders", "--dry-run", "--jobs", "1", "--dir", operator})
	t.Logf("%d stores at once, %d MiB of memory", used.stores, used.memory>>20)
	if used.memory > jobs.BaseBytes+jobs.JobBytes {
		t.Error("the restore has exceeded the memory of one job")
	}
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startGroups starts a node with equally large groups.
func startGroups(t *testing.T) (*testcluster.Cluster, []files.GenesisGroup) {
	g := testcluster.Genesis(1)
	g.Settings = map[string]string{"rebalance": "off"}
	for id := range *jobGroups {
		ranges := directory.Ranges{{Lo: directory.Space * id / *jobGroups, Hi: directory.Space * (id + 1) / *jobGroups}}
		g.Groups = append(g.Groups, files.GenesisGroup{ID: id, Nodes: []int{0}, Ranges: ranges})
	}
	return testcluster.Start(t, g, node.Options{}), g.Groups
}

// startFilledGroups gives those groups equally much random data, and returns the cluster's directory.
func startFilledGroups(t *testing.T) string {
	c, groups := startGroups(t)
	app := testcluster.Connect(t, c.Options)
	for _, group := range groups {
		name := 0
		for !group.Ranges.Has(directory.Position([]byte(strconv.Itoa(name)))) {
			name++
		}
		fillKeyspace(t, app.Keyspace(strconv.Itoa(name)))
	}
	return c.Dir
}

func fillKeyspace(t *testing.T, c *client.Client) {
	const perRequest = 125
	for first := 0; first < *jobMegabytes*1e6 / *jobValue; first += perRequest {
		var txn kv.Txn
		for i := range perRequest {
			value := make([]byte, *jobValue)
			_, _ = rand.Read(value) // it never fails
			txn.Then = append(txn.Then, kv.Put{Key: fmt.Appendf(nil, "key-%09d", first+i), Value: value})
		}
		_, _, err := c.Txn(t.Context(), txn)
		requireNoError(t, err)
	}
}

// measureCommand runs tagma in a directory, and samples it until it ends.
func measureCommand(t *testing.T, dir string, args []string) (most footprint) {
	var output strings.Builder
	cmd := exec.CommandContext(t.Context(), testcluster.Tagma(t), args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{"TMPDIR=" + dir, "HOME=" + dir}, &output, &output
	requireNoError(t, cmd.Start())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			if err != nil {
				t.Fatalf("%v: %v\n%s", args, err, &output)
			}
			return most
		case <-time.After(50 * time.Millisecond):
		}
		now := sampleCommand(cmd.Process.Pid, dir)
		most = footprint{max(most.memory, now.memory), max(most.temporary, now.temporary), max(most.stores, now.stores)}
	}
}

// sampleCommand ignores errors, because the process may end, and its files may go, at any time.
func sampleCommand(pid int, dir string) (f footprint) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, _ = fmt.Sscan(peak, &f.memory)
	f.memory <<= 10
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, descriptor := range descriptors {
		path, _ := os.Readlink(descriptor)
		if filepath.Base(path) == "LOCK" && strings.Contains(path, files.ScratchPrefix) && !strings.Contains(filepath.Base(filepath.Dir(path)), "node-") {
			f.stores++
		}
	}
	for _, pattern := range []string{"", "series"} {
		found, _ := filepath.Glob(filepath.Join(dir, pattern, files.ScratchPrefix+"*"))
		for _, scratch := range found {
			f.temporary += treeBytes(scratch)
		}
	}
	return f
}

func treeBytes(dir string) (bytes int64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { // the function never fails
		if err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}
