//go:build unix

package repairtest

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

var (
	manualBlock = regexp.MustCompile("(?s)```sh norun\n(.*?)```")
	lostKeyLine = regexp.MustCompile(`(?m)^  keyspace "([^"]+)" loses key "([^"]+)"$`)
	quotedStep  = regexp.MustCompile("`(tagma recover quorum --accept-damage[^`]*)`")
)

// manualSteps returns the commands with which the manual lists a loss and accepts it, for so many nodes.
func manualSteps(t *testing.T, nodes int) (list, accept string) {
	page, err := os.ReadFile("../../../docs/operating/disaster-recovery.md")
	check(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Accept the loss of damaged data\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for id := nodes; id < replicas; id++ {
		section = strings.ReplaceAll(section, fmt.Sprintf(" --from shop/node-%d", id), "")
	}
	blocks := manualBlock.FindAllStringSubmatch(section, -1)
	if len(blocks) != 2 {
		t.Fatalf("the manual has %d commands", len(blocks))
	}
	return blocks[0][1], blocks[1][1]
}

// shell runs a command line in a directory, as an operator would paste it.
func (c *cluster) shell(dir, line string) string {
	c.t.Helper()
	bin := c.t.TempDir()
	check(c.t, os.Symlink(c.binary, filepath.Join(bin, "tagma")))
	cmd := exec.Command("bash", "-e", "-o", "pipefail", "-c", line)
	cmd.Dir, cmd.Env = dir, []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + bin}
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	return string(out)
}

// records returns the values of a keyspace by key.
func (c *cluster) records(dir, keyspace string, flags ...string) map[string]string {
	c.t.Helper()
	out, err := c.cli.Command(append([]string{"dump", "--dir", dir, "--keyspace", keyspace, "--timeout", "2m"}, flags...)...).Output()
	if failure, ok := errors.AsType[*exec.ExitError](err); ok {
		c.t.Fatalf("dump of %s %q: %s", keyspace, flags, failure.Stderr)
	}
	check(c.t, err)
	all := map[string]string{}
	for line := range strings.Lines(string(out)) {
		var r struct{ Key, Value string }
		check(c.t, json.Unmarshal([]byte(line), &r))
		all[r.Key] = r.Value
	}
	return all
}

// fingerprint returns the digest of each file below a directory.
func fingerprint(t *testing.T, dir string) map[string][sha256.Size]byte {
	sums := map[string][sha256.Size]byte{}
	check(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		raw, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(raw)
		return err
	}))
	return sums
}

// serve starts a recovered cluster.
func (c *cluster) serve(dir string) *testcluster.Processes {
	created := testcluster.Attach(c.t, dir)
	created.StartAll(c.binary)
	testcluster.Await(c.t, func() error { return c.cli.Run("status", "--dir", dir).Err() })
	return created
}

// requireAllBut checks that a keyspace lacks exactly the listed keys, and returns them.
func requireAllBut(t *testing.T, report, keyspace string, got, want map[string]string) (lost []string) {
	t.Helper()
	want = maps.Clone(want)
	for _, match := range lostKeyLine.FindAllStringSubmatch(report, -1) {
		if _, had := want[match[2]]; match[1] == keyspace && !had {
			t.Errorf("%q is listed, and did not exist", match[2])
		} else if match[1] == keyspace {
			lost = append(lost, match[2])
			delete(want, match[2])
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("keyspace %q has %d records, which differ from the %d that are not listed in:\n%s", keyspace, len(got), len(want), report)
	}
	return lost
}

// loseOneBlock damages the same record's block on all nodes, lets them find that, and follows the manual.
func loseOneBlock(t *testing.T, nodes, count int) {
	c, victim, ids := loadedOn(t, nodes, generate(t, count, 200)), keyOf(count/2), []int{0, 1, 2, 3}[:nodes]
	c.cli.Output("put", "--keyspace", "other", "greeting", "hello")
	c.cli.Output("put", keyOf(1), "written after the last flush")
	want := c.records(c.Dir, "default")
	c.Stop(ids...)
	for _, id := range ids {
		c.damageValue(id, valueOf(count/2, 200))
	}
	c.StartAll(c.binary)
	var step []string
	testcluster.Until(t, "the next step in `status`", func() bool {
		text := c.cli.Run("get", victim, "--timeout", "1s").Text()
		if strings.Contains(text, want[victim]) {
			t.Fatal("the damaged value was served")
		}
		step = quotedStep.FindStringSubmatch(c.cli.Run("status", "--timeout", "1s").Text())
		return step != nil && (nodes > 1 || c.Node(0).Exited())
	})
	if nodes > 1 {
		c.Stop(ids...)
	} else if log := c.Node(0).Log(); !strings.Contains(log, "--accept-damage --from") {
		t.Errorf("the only node names no next step:\n%s", log)
	}

	home, before := filepath.Dir(c.Dir), fingerprint(t, c.Dir)
	c.cli.Expect(1, "--accept-damage", c.recoverFrom(ids...)...)
	list, accept := manualSteps(t, nodes)
	announced := lostKeyLine.FindAllString(c.shell(home, list), -1)
	if hinted := lostKeyLine.FindAllString(c.shell(c.Dir, step[1]), -1); !slices.Equal(hinted, announced) {
		t.Errorf("`%s` lists %q, and the manual's command %q", step[1], hinted, announced)
	}
	report := c.shell(home, accept)
	if !slices.Equal(lostKeyLine.FindAllString(report, -1), announced) || strings.Contains(report, "every acknowledged write") {
		t.Errorf("the dry run has listed %q, but the recovery says:\n%s", announced, report)
	}
	if !maps.Equal(fingerprint(t, c.Dir), before) {
		t.Error("the damaged directories have changed")
	}

	defer c.serve(filepath.Join(home, "shop-recovered")).Kill(ids...)
	dir := c.Dir // whose client follows to the new cluster
	lost := requireAllBut(t, report, "default", c.records(dir, "default"), want)
	if t.Logf("%d of %d records are lost", len(lost), len(want)); !slices.Contains(lost, victim) || len(lost) > 100 || len(want) != count {
		t.Errorf("one block with %q has cost %d of %d keys", victim, len(lost), len(want))
	}
	c.cli.Expect(0, "hello", "get", "--dir", dir, "--keyspace", "other", "greeting")
	c.cli.Output("put", "--dir", dir, victim, "again")
	c.cli.Expect(0, "again", "get", "--dir", dir, victim)
}

func TestOneLostBlockCostsOnlyItsKeys(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, nodes := range []int{1, replicas} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			loseOneBlock(t, nodes, 1000)
		})
	}
}

func TestOneLostBlockOf200000Records(t *testing.T) {
	testenv.LongTier(t)
	for _, nodes := range []int{1, replicas} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) { loseOneBlock(t, nodes, 200_000) })
	}
}
