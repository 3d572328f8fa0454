package multihost

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestStatementIsNotRepeatedWhileItsRequestIsPending(t *testing.T) {
	r := runningRig(t, 4)
	before := len(sentTo[*control.Relay](r, 5))
	r.must(r.edit.Apply(directory.Plan{&directory.StartMove{Source: 1, Target: 2, Ranges: directory.Ranges{{Hi: 8}}}}))
	r.announce()
	for end := r.now + 4*repeatAfter; r.now < end; { // the other members are silent
		r.settle()
	}
	got := len(sentTo[*control.Relay](r, 5)) - before
	r.expect(got == 1, "the orders were stated %d times", got)
}
