//go:build unix

package cli

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node"
)

// tallyMarks counts operations, whatever they are.
type tallyMarks struct{}

func (tallyMarks) Execute(rows machine.Rows, _ machine.Call) []byte {
	marks, _ := rows.Get([]byte("marks"))
	marks = []byte(string(marks) + "|")
	rows.Set([]byte("marks"), marks)
	return marks
}

// statusBeforeStart starts `tagma status` and returns once it has failed several times to
// connect to the address.
func statusBeforeStart(c *cluster, address string) <-chan answer {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		c.t.Fatal(err)
	}
	done := make(chan answer, 1)
	go func() {
		defer func() { _ = listener.Close() }() // ends Accept if status fails early
		done <- c.run("", "status", "--timeout", "1m")
	}()
	for i := 0; i < 6 && err == nil; i++ {
		var conn net.Conn
		if conn, err = listener.Accept(); err == nil {
			err = conn.Close()
		}
	}
	if err := errors.Join(err, listener.Close()); err != nil {
		c.t.Fatal(err)
	}
	return done
}

func TestStatusDoesNotCallACustomMachine(t *testing.T) {
	testenv.FullTier(t)
	nodes := testcluster.Create(t, testcluster.Genesis(1))
	c := &cluster{t: t, dir: nodes.Dir}
	early := statusBeforeStart(c, nodes.Genesis.Nodes[0].Address)
	nodes.Start(0, node.Options{Machine: tallyMarks{}})
	if a := <-early; strings.Contains(a.out, "unknown") || !strings.Contains(a.out, "protocol") {
		t.Errorf("status that began before the node: %+v", a)
	}
	c.becomes("ok", exitDone)
	app := testcluster.Connect(t, client.Options{Dir: c.dir})
	if marks, err := app.Do(t.Context(), []byte("first")); err != nil || string(marks) != "|" {
		t.Errorf("the machine has counted %q: %v", marks, err)
	}
	if a := c.runWith(longTimeout, "", "get", "key"); !strings.Contains(a.errors, "custom state machine") {
		t.Errorf("get does not name the cause: %+v", a)
	}
}
