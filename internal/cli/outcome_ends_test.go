package cli

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// withoutOutput runs a command whose standard output is a full disk.
func withoutOutput(t *testing.T, words ...string) (code int, stderr string) {
	var text strings.Builder
	code = (&app{in: strings.NewReader(""), out: fullOutput{}, err: &text}).run(t.Context(), words)
	return code, text.String()
}

func preparedTrial(t *testing.T, s faultSuite, c faultCase) *faultTrial {
	x := &faultTrial{faultCase: c, t: t, cluster: s.open(t)}
	x.prepare()
	return x
}

// Several of these commands send ordered requests, which count as changes unless they are marked.
func TestQueriesThatFailReportNoChange(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	x := preparedTrial(t, faultSuite{start: oneNode}, faultCase{setup: "lease grant 3600 $K;" + withKey + withUser + withTable + "put a 0 --table t $K", id: hexID})
	before := x.state()
	for _, line := range []string{
		"auth status $K", "client ls $D", "config ls $D", "del missing $K", "doctor $D", "dump --table t --consistent $K", "events $D",
		"evidence ls $D", "group ls $D", "keyspace describe $N $D", "keyspace ls $D", "lease list $K", "lease revoke 1 $K",
		"lease timetolive $ID $K", "node ls $D", "operator ls $D", "recover $D", "role list $K", "status $D", "table create t $K",
		"table describe t $K", "upgrade $D", "user get ann $K",
	} {
		if code, stderr := withoutOutput(t, x.words(line)...); code != exitFailed {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
	}
	if after := x.state(); after != before {
		t.Errorf("the state has changed from\n%s\nto\n%s", before, after)
	}
}

func TestCommandsThatStopEarlySaySo(t *testing.T) {
	t.Parallel()
	x := preparedTrial(t, faultSuite{start: oneNode}, faultCase{setup: "lease grant 3600 $K", id: hexID})
	if code, stderr := withoutOutput(t, x.words("lease keep-alive $ID $K")...); code != exitUnknown || !strings.Contains(stderr, "start the command again") {
		t.Errorf("keep-alive without an output: exit code %d: %s", code, stderr)
	}
	lock := append(x.words("lock --ttl 3600 $K name"), os.Args[0], "-test.list=^$")
	for _, c := range []struct {
		words         []string
		request, want int // Ctrl-C comes before that request
	}{{x.words("lease keep-alive --once $ID $K"), 1, exitFailed}, {lock, 2, exitFailed}, {lock, 0, exitDone}} {
		ctx, cancel := context.WithCancel(t.Context())
		f := &stepFault{kind: interruption, n: c.request, interrupt: cancel, steps: map[stepKind]int{}}
		a := &app{in: strings.NewReader(""), out: f, err: t.Output()}
		if code := a.run(context.WithValue(ctx, faultKey{}, f), c.words); code != c.want {
			t.Errorf("%s with Ctrl-C at request %d: exit code %d, want %d", c.words[0], c.request, code, c.want)
		}
		cancel()
	}
}
