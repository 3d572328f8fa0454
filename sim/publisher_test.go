package sim_test

import (
	"testing"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// clicker counts operations. The count is its version.
type clicker struct{}

func (c clicker) Execute(rows machine.Rows, _ machine.Call) []byte {
	rows.Set([]byte("clicks"), append(c.clicks(rows), 1))
	return nil
}

func (clicker) clicks(rows machine.Rows) []byte {
	row, _ := rows.Get([]byte("clicks"))
	return row[:len(row):len(row)]
}

func (clicker) Read(machine.Rows, machine.Call) ([]byte, uint64, bool) { return nil, 0, false }
func (c clicker) Version(rows machine.Rows) uint64                     { return uint64(len(c.clicks(rows))) }

// announcer is a later release of clicker. It publishes "old" under version 2, and "new" under version 3.
type announcer struct {
	clicker
	newest  int
	mistake string
}

func (a announcer) MachineVersions() (oldest, newest int) { return a.newest - 1, a.newest }

func (a announcer) EventLog() machine.EventLog {
	if a.mistake == "no Since" {
		return machine.EventLog{Prefix: 'e'}
	}
	return machine.EventLog{Prefix: 'e', Since: 2}
}

func (a announcer) Execute(rows machine.Rows, call machine.Call) []byte {
	if call.MachineVersion == 1 {
		return a.clicker.Execute(rows, call)
	}
	call.Floor = max(call.Floor, a.clicker.Version(rows))
	if _, err := a.EventLog().Append(rows, call, map[int]string{2: "old", 3: "new"}[call.MachineVersion], nil); err != nil {
		panic(err)
	}
	return nil
}

func (a announcer) MayFollow(_ machine.Rows, call machine.Call, topic string) bool {
	return topic == "old" || topic == "new" && (call.MachineVersion >= 3 || a.mistake == "ungated topic" && call.Delegate)
}

func (a announcer) Version(rows machine.Rows) uint64 {
	return max(a.clicker.Version(rows), a.EventLog().Version(rows))
}

func (a announcer) Bump(rows machine.Rows, b machine.Bump) {
	if own := a.clicker.Version(rows); a.EventLog().Version(rows) == 0 && own > 0 {
		a.EventLog().Advance(rows, machine.Call{Floor: own - 1})
	}
	a.EventLog().Bump(rows, b)
}

func (a announcer) Tombstone(rows machine.Rows) (key, value []byte) {
	return a.EventLog().Tombstone(rows)
}

func TestCheckComparesWhatFollowersGetFromTwoReleases(t *testing.T) {
	upgrade := func(from, to machine.Machine) sim.CheckOptions {
		return sim.CheckOptions{Runs: 1, Previous: func() machine.Machine { return from }, Machine: func() machine.Machine { return to },
			Operation: func(*sim.Chooser, sim.Exchange) []byte { return []byte("click") }}
	}
	const ungated = "a change that no version gates"
	mustName(t, upgrade(clicker{}, announcer{newest: 2, mistake: "no Since"}), ungated, "EventLog.Since")
	mustName(t, upgrade(announcer{newest: 2}, announcer{newest: 3, mistake: "ungated topic"}), ungated, `MayFollow("new")`)
	sim.CheckWith(t, upgrade(clicker{}, announcer{newest: 2}))
	sim.CheckWith(t, upgrade(announcer{newest: 2}, announcer{newest: 3}))
}
