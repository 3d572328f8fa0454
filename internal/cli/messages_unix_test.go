//go:build unix

package cli

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// checkOperatorKey diagnoses the cluster as a consortium must before it has a client.
func (c *cluster) checkOperatorKey() {
	operator := &cluster{t: c.t, dir: filepath.Join(c.dir, "operator")}
	testcluster.Await(c.t, func() error { // the first checkpoint may not be stable yet
		got := operator.runWith(longTimeout, "", "doctor", "--max-sync-time=1m", "--max-link-wait=1m", "--min-free-percent=0")
		if got.code != exitDone || !strings.Contains(got.out, "it needs a client key") || !strings.Contains(got.out, "0 of 1 checked groups are ahead") {
			return fmt.Errorf("doctor: %+v", got)
		}
		return nil
	})
	operator.ok("", "debug", "zip", filepath.Join(c.t.TempDir(), "report.zip"))
	console := testcluster.OpenConsole(c.t, operator.console(""))
	for path, want := range map[string]string{"/api/health": `"verdict"`, "/api/keys": "start the console with a client directory"} {
		testcluster.Await(c.t, func() error { // the console gives the nodes only its default timeout
			response, err := console.Get(path)
			c.must(err)
			body, err := io.ReadAll(response.Body)
			if c.must(errors.Join(err, response.Body.Close())); !strings.Contains(string(body), want) {
				return fmt.Errorf("%s: %s", path, body)
			}
			return nil
		})
	}
}

// checkStoredNames stores control characters wherever a client chooses a name.
func (c *cluster) checkStoredNames() {
	run := func(line string) string {
		words := strings.Fields(line + " --keyspace names")
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "NAME", hostileName)
		}
		return c.ok("", words...)
	}
	lease := strings.Fields(run("lease grant 600"))[1]
	run("put NAME NAME --lease " + lease)
	for _, line := range []string{"user add NAME --no-password", "role add NAME", "user grant-role NAME NAME", "role grant-permission NAME read NAME",
		"user list", "role list", "user get NAME --detail", "user list -w json", "user list -w fields", "lease timetolive --keys " + lease} {
		if out := run(line); strings.ContainsFunc(out, isControl) || !strings.Contains(out, `[2J\u009b`) {
			c.t.Errorf("%s prints %q", line, out)
		}
	}
	if out := run("get NAME --print-value-only"); out != hostileName+"\n" {
		c.t.Errorf("a pipe gets %q instead of the stored bytes", out)
	}
}
