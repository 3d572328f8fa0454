//go:build unix

package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/testport"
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

func TestStatusDoesNotCallACustomMachine(t *testing.T) {
	c := &cluster{t: t, dir: filepath.Join(t.TempDir(), "cluster")}
	c.ok("", "init", "--node", testport.Address(t))
	n, err := node.Start(node.Options{Dir: filepath.Join(c.dir, nodeFolder(0)), Machine: tallyMarks{}})
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(t.Context(), n.Stop)
	t.Cleanup(func() {
		if err := n.Wait(); err != nil {
			t.Error(err)
		}
	})
	c.becomes("ok", exitDone)
	app, err := client.Open(client.Options{Dir: c.dir})
	if err != nil {
		t.Fatal(err)
	}
	defer app.Close()
	if marks, err := app.Do(t.Context(), []byte("first")); err != nil || string(marks) != "|" {
		t.Errorf("the machine has counted %q: %v", marks, err)
	}
	if a := c.run("", "get", "key"); !strings.Contains(a.errors, "custom state machine") {
		t.Errorf("get does not name the cause: %+v", a)
	}
}
