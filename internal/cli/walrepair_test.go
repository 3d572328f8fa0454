//go:build unix

package cli

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// findInWAL returns the segment of a node's WAL that has a text, and the text's offset, or -1.
func findInWAL(dir, text string) (path string, content []byte, at int) {
	segments, _ := filepath.Glob(filepath.Join(dir, "log", "*.segment")) // the pattern is valid
	for _, path := range segments {
		content, _ := os.ReadFile(path) // a running node may have removed it
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			return path, content, at
		}
	}
	return "", nil, -1
}

// All four nodes are killed, and each finds an acknowledged write and its manifest damaged.
// They serve again without a command, in a cluster that allows no new keys.
func TestFourCorruptWALsAreRepaired(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	binary, dir := testcluster.Tagma(t), filepath.Join(t.TempDir(), "c")
	cli := testcluster.NewCLI(t, binary)
	c := cli.Init(dir, 4, "--renewal=false")
	c.StartAll(binary)
	testcluster.AwaitLinks(t, testcluster.Connect(t, client.Options{Dir: dir}), 4)
	var want strings.Builder
	count := 0
	// A late replica may fetch the state instead of logging a write, so write until it has logged one.
	logAt := func(id int, value string) {
		testcluster.Until(t, "a write in the WAL", func() bool {
			count++
			key := fmt.Sprintf("k%06d", count)
			cli.Output("put", key, value, "--dir", dir, "--timeout", "1m")
			fmt.Fprintf(&want, "%s\n%s\n", key, value)
			_, _, at := findInWAL(c.NodeDir(id), value)
			return at >= 0
		})
	}
	for id := range 4 {
		logAt(id, fmt.Sprint("damaged at node ", id))
		logAt(id, fmt.Sprint("a later sync at node ", id))
	}
	c.Kill(0, 1, 2, 3)
	port := testport.Range(t, 4)
	for id, sector := range []int{16 << 10, 512, 16 << 10, 0} {
		path, content, at := findInWAL(c.NodeDir(id), fmt.Sprint("damaged at node ", id))
		content[at] ^= 1
		if sector > 0 {
			clear(content[at-at%min(sector, 4096):][:sector])
		}
		check(os.WriteFile(path, content, 0o600))
		check(os.WriteFile(filepath.Join(c.NodeDir(id), "log", "manifest"), make([]byte, 62), 0o600))
		address := fmt.Sprint("127.0.0.1:", port+id)
		c.Start(id, binary, "--monitor", address)
		c.Node(id).Stderr.Find("repaired corruption in the WAL") // the first two have no quorum yet
		testcluster.Until(t, "two repairs in the metrics", func() bool {
			response, err := http.Get("http://" + address + "/metrics")
			if err != nil {
				return false
			}
			metrics, _ := io.ReadAll(response.Body) // the next attempt reads them again
			check(response.Body.Close())
			return bytes.Contains(metrics, []byte("\ntagma_wal_repairs_total 2\n"))
		})
	}
	if got := cli.Output("get", "k", "--prefix", "--dir", dir, "--timeout", "1m"); got != want.String() {
		t.Errorf("after the repair, the cluster has:\n%swant:\n%s", got, &want)
	}
	cli.Output("put", "after", "repair", "--dir", dir, "--timeout", "1m")
	testcluster.Await(t, func() error { return cli.Run("status", "--dir", dir).Err() })
}
