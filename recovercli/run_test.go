package recovercli

import (
	"io"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

type echo struct{}

func (echo) MachineName() string { return "echo" }

func (echo) Execute(rows machine.Rows, call machine.Call) []byte {
	rows.Set([]byte("last"), call.Op)
	return call.Op
}

func TestCommandsUseTheProgramsMachine(t *testing.T) {
	c := testcluster.Start(t, testcluster.Genesis(4), node.Options{Machine: echo{}})
	expect := func(m machine.Machine, code int, want, line string) {
		t.Helper()
		var text strings.Builder
		args := strings.Fields(strings.ReplaceAll(line, "DIR", c.Dir))
		if got := (&program{name: "./echo", out: &text, err: &text}).run(t.Context(), m, args); got != code || !strings.Contains(text.String(), want) {
			t.Errorf("recover %s: exit code %d, want %d and %q:\n%s", line, got, code, want, &text)
		}
	}
	if _, err := testcluster.Connect(t, c.Options).Do(t.Context(), []byte("hello")); err != nil {
		t.Fatal(err)
	}
	expect(echo{}, 0, "echo recover --destroyed", "--help")
	expect(echo{}, 2, "echo recover --help", "--unknown")
	expect(echo{}, 2, `"outcome":"usage"`, "quorum -w json")
	c.Stop(0, 1)
	expect(echo{}, 0, "./echo recover quorum --from", "--dir DIR")
	c.StopAll()
	expect(nil, 1, "wrong state machine", "quorum --from DIR/node-2 --from DIR/node-3")
	expect(echo{}, 0, "start each node with this program", "quorum --from DIR/node-2 --from DIR/node-3 --dir DIR-new --yes")

	r, closed := io.Pipe()
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	for flags, want := range map[string]int{"": 1, "--dir DIR-text --yes": 3, "--dir DIR-json --yes -w json": 3} {
		args := strings.Fields(strings.ReplaceAll("quorum --from DIR/node-2 --from DIR/node-3 "+flags, "DIR", c.Dir))
		if got := (&program{name: "./echo", out: closed, err: t.Output()}).run(t.Context(), echo{}, args); got != want {
			t.Errorf("%q without an output: exit code %d, want %d", flags, got, want)
		}
	}
}
