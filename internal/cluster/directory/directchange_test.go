package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

func TestDirectChangeOverridesAPendingStep(t *testing.T) {
	f := newFixture(t)
	f.must(f.Run(&directory.ChangeOperators{Threshold: 1}))
	members := f.Group(0).Seats.Members
	f.must(f.Change(&placement.Change{Next: members.Replace(1, identity(7).Node), By: key(operatorA)}))
	pending := f.Group(0).Orders.Step
	f.must(f.Change(&placement.Change{Next: members.Replace(2, identity(8).Node), By: key(operatorA)}))
	if step := f.Group(0).Orders.Step; step.Number <= pending.Number || step.Next.Of(key(8)) != 2 || !step.Urgent {
		t.Errorf("step %+v is followed by %+v", pending, step)
	}
}
