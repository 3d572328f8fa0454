package governance

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func TestRemainingOfCancellationsAndQueuedDeletions(t *testing.T) {
	name := []byte("moving")
	for _, sealed := range []bool{false, true} {
		c, err := scalesim.New(scalesim.Options{Nodes: 8, GroupSize: 4}, nil)
		if err != nil {
			t.Fatal(err)
		}
		run := func(command directory.Command) {
			if err := c.Run(command); err != nil {
				t.Fatal(err)
			}
		}
		c.Answer(c.Groups...)
		source := c.Owner(name).ID
		run(&directory.MoveKeyspace{Keyspace: name, Target: (source + 1) % 8})
		m := c.Groups[source].Orders.Move
		abort, deletion := &directory.AbortMove{Number: m.Number, Source: source, Target: m.Target, Ranges: m.Ranges}, &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: name}
		for _, command := range []directory.Command{abort, deletion} {
			run(command)
			if remaining, err := Remaining(c.Snapshot, command); remaining == "" || err != nil {
				t.Errorf("%s is over at once: %v", command, err)
			}
		}
		if sealed { // the source had sealed, and the directory did not know yet
			c.Edit(func(d *directory.Directory) {
				d.Report(source, directory.Status{Number: 9, Move: m.Number, Phase: directory.Sealed})
			})
		}
		for c.Answer(c.Groups...) {
		}
		if remaining, err := Remaining(c.Snapshot, abort); remaining != "" || (err != nil) != sealed || sealed && !strings.Contains(err.Error(), "is complete") {
			t.Errorf("sealed %t: the cancellation waits for %q, with the error %v", sealed, remaining, err)
		}
		if remaining, err := Remaining(c.Snapshot, deletion); remaining != "" || err != nil {
			t.Errorf("sealed %t: the deletion waits for %q, with the error %v", sealed, remaining, err)
		}
	}
}
