package compat

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// output runs a command that must succeed in a working directory, and returns its standard output.
func output(t testing.TB, dir, program string, args ...string) string {
	t.Helper()
	return testcluster.NewCLI(t, program).In(dir).Output(args...)
}

// groupStatus is a group in the JSON of `tagma status`, with the fields R of each replica.
type groupStatus[R any] struct {
	Protocol int
	Replicas []R
}

// awaitStatus polls `tagma status` until it lists groups, and they and its exit code are as wanted.
func awaitStatus[R any](t *testing.T, tagma, dir, want string, holds func(groups []groupStatus[R], code int) bool) {
	t.Helper()
	testcluster.Await(t, func() error {
		var status struct{ Groups []groupStatus[R] }
		r := testcluster.NewCLI(t, tagma).Run("status", "--dir", dir, "-w", "json")
		if json.Unmarshal([]byte(r.Stdout), &status) != nil || len(status.Groups) == 0 || !holds(status.Groups, r.Code) {
			return fmt.Errorf("want %s, got %s", want, r)
		}
		return nil
	})
}

type verdict struct{ Verdict string }

func awaitVerdicts(t *testing.T, tagma, dir, want string) {
	t.Helper()
	awaitStatus(t, tagma, dir, "verdicts "+want, func(groups []groupStatus[verdict], _ int) bool { return fmt.Sprint(groups[0].Replicas) == want })
}
