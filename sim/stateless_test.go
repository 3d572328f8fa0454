package sim

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/machine"
)

type statelessEcho struct{}

func (statelessEcho) Execute(_ machine.Rows, call machine.Call) []byte {
	return []byte(string(call.Op))
}
func (statelessEcho) KeepsAllStateInRows() {}

// notifier has an effect that shows in no result and no row.
type notifier struct {
	statelessEcho
	notify func()
}

func (n notifier) Execute(rows machine.Rows, call machine.Call) []byte {
	n.notify()
	return n.statelessEcho.Execute(rows, call)
}

func TestCheckFindsAnInheritedStatelessMarker(t *testing.T) {
	var f failures
	Check(&f, func() machine.Machine { return notifier{notify: func() {}} }, func(*Chooser) []byte { return nil })
	if want := "sim.notifier inherits the marker of machine.Stateless from sim.statelessEcho"; len(f) != 1 || !strings.Contains(f[0], want) {
		t.Errorf("got %q, want one failure with %q", f, want)
	}
}
