package admin

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestOneMemberCannotHaveASurvivorBlamed(t *testing.T) {
	r := &directory.Recovery{Replacement: directory.Replacement{Survivors: []int{4, 5}, Members: []int{4, 5, 0, 1}}}
	s := &directory.Snapshot{Policy: &directory.Policy{}, Groups: []*directory.Group{{}}}
	awaits := func(ids ...int) *control.Rebuild { return &control.Rebuild{Awaited: ids} }
	built := func(root byte) *control.Rebuild {
		return &control.Rebuild{Stage: control.RebuildAttested, Root: wire.Digest{root}}
	}
	for i, c := range []struct {
		reports []*control.Rebuild
		want    string
	}{
		{[]*control.Rebuild{awaits(5), awaits(4, 4), awaits(5), nil}, "--without 5"},
		{[]*control.Rebuild{awaits(), awaits(4, 4), awaits(), {Stage: control.RebuildLossy}}, ""},
		{[]*control.Rebuild{built(1), nil, built(2), built(3)}, "results differ"},
		{[]*control.Rebuild{built(1), built(2), awaits(), {Stage: control.RebuildEmpty}}, ""},
		{[]*control.Rebuild{built(1), built(2), built(1), nil}, ""},
	} {
		text, err := describeRebuilds(s, r, c.reports)
		if err != nil || !strings.Contains(text, c.want) || strings.Contains(text, "--without") != (c.want != "") {
			t.Errorf("case %d: %v: %s", i, err, text)
		}
	}
}

func TestUnprovenStateEndsTheWaitOnTheWordOfTwoMembers(t *testing.T) {
	r := &directory.Recovery{Replacement: directory.Replacement{Survivors: []int{4, 5}, Members: []int{4, 5, 0, 1}}}
	s := &directory.Snapshot{Policy: &directory.Policy{}, Groups: []*directory.Group{{}}}
	refused := &control.Rebuild{Problem: control.Problem(fmt.Errorf("%w: details", control.ErrUnproven))}
	if _, err := describeRebuilds(s, r, []*control.Rebuild{refused, {}, nil, nil}); err != nil {
		t.Errorf("one member has ended the wait: %v", err)
	}
	attested := &control.Rebuild{Stage: control.RebuildAttested} // as members of an older release do
	if _, err := describeRebuilds(s, r, []*control.Rebuild{refused, attested, refused, attested}); err != nil {
		t.Errorf("the wait has ended although enough members have attested: %v", err)
	}
	_, err := describeRebuilds(s, r, []*control.Rebuild{refused, {}, refused, nil})
	if !errors.Is(err, control.ErrUnproven) || errors.Is(err, directory.ErrLossy) || !strings.Contains(err.Error(), "tagma recover group 0") {
		t.Errorf("with two members that refuse: %v", err)
	}
}
