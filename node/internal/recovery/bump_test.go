package recovery

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

func TestJumpIsNeverLeftOutSilently(t *testing.T) {
	for name, c := range map[string]struct {
		named                 machine.Machine
		owner                 machineid.Kind
		bumps                 machineid.Answer
		empty, keep           bool // empty: no session or call was sampled
		jumps, warns, refuses bool
	}{
		"the store":                  {owner: machineid.KeyValue, jumps: true},
		"unused and unrecorded":      {empty: true, jumps: true},
		"used and unrecorded":        {warns: true},
		"a Bumper":                   {owner: machineid.Custom, bumps: machineid.Yes, refuses: true},
		"an idle Bumper":             {owner: machineid.Custom, bumps: machineid.Yes, empty: true, refuses: true},
		"a Bumper that is kept":      {owner: machineid.Custom, bumps: machineid.Yes, keep: true},
		"no Bumper":                  {owner: machineid.Custom, bumps: machineid.No},
		"no Bumper, idle":            {owner: machineid.Custom, bumps: machineid.No, empty: true},
		"of an earlier release":      {owner: machineid.Custom, warns: true},
		"a wrapper":                  {owner: machineid.Extended, bumps: machineid.Yes, refuses: true},
		"an idle wrapper":            {owner: machineid.Extended, bumps: machineid.Yes, empty: true, jumps: true, warns: true},
		"a wrapper with its machine": {named: kv.Machine{}, owner: machineid.Extended, bumps: machineid.Yes, jumps: true},
	} {
		r, store := Revisions{Keep: c.keep}, &workcopy.Store{Check: &datadir.MachineCheck{Owner: machineid.ID{Kind: c.owner}, Bumps: c.bumps, Empty: c.empty}}
		want := machine.Bump{To: 7}
		if c.keep {
			want = machine.Bump{}
		}
		p, err := r.plan(c.named, want, store)
		if (p.bumper != nil) != c.jumps || (p.To == 7) != c.jumps || (p.warning != "") != c.warns || errors.Is(err, datadir.ErrWrongMachine) != c.refuses {
			t.Errorf("%s: %+v, %v", name, p, err)
		}
	}
}
