package sim

import (
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/tagma-db/tagma/internal/base/embedding"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// Test is what Check needs of a *testing.T.
type Test interface {
	Helper()
	Errorf(format string, args ...any)
}

// Runs of Check, and the messages of each before its faults are healed: all
// together a second or two.
const (
	checkRuns     = 40
	checkMessages = 2500
)

// Check tries a service of one's own: it replicates it in simulated groups with
// crashes, power losses, partitions and Byzantine replicas, always the same
// ones, and fails the test if replicas come to different results or states.
// It tries every protocol version, and the newest most often.
//
// newMachine makes the service for one replica; it is asked again whenever a
// replica starts, so what a service remembers outside its rows shows as a
// difference. operation draws the next operation of a client: hostile ones too,
// for whoever holds a client's key can send any bytes. A panic of the service
// ends the test where it happens.
//
// Check also fails if the machine is a machine.Stateless only because it embeds one. Its own
// effects outside the rows would then happen twice, which no comparison of replicas can show.
func Check(t Test, newMachine func() machine.Machine, operation func(*Chooser) []byte) {
	t.Helper()
	m := newMachine()
	if from, inherits := embedding.InheritsStateless(m); inherits {
		t.Errorf("%T inherits the marker of machine.Stateless from %s, so replicas may execute an operation twice.\n"+
			"If it has no effect outside its rows, declare KeepsAllStateInRows on it. Otherwise embed an interface without that method, such as machine.Machine.", m, from)
		return
	}
	for seed := uint64(1); seed <= checkRuns; seed++ {
		for _, version := range protocolsOf(seed) {
			r := Run(seed, Options{Protocol: version, Tier: "model", Messages: checkMessages, service: &service{newMachine, operation}})
			if r.Violation != "" {
				t.Errorf("run %d, under protocol %d, broke %s\nIs the service deterministic? Results and writes may follow from the rows and the call alone.", seed, r.Protocol, r.Violation)
				return
			}
		}
	}
}

// protocolsOf gives odd seeds the newest version, and each older version every third even seed.
// A new version thus takes no run from an older one.
func protocolsOf(seed uint64) (versions []int) {
	if seed%2 == 1 {
		return []int{protocol.Newest}
	}
	const turns = 3
	for version := protocol.Oldest + int(seed/2%turns); version < protocol.Newest; version += turns {
		versions = append(versions, version)
	}
	return versions
}

// service is what Check replicates.
type service struct {
	make func() machine.Machine
	draw func(*Chooser) []byte
}

// operation draws one. A number before it tells it from others like it.
func (s *service) operation(token int, c *Chooser) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(token)), s.draw(c)...)
}

// numbered is a service whose operations have their numbers before them.
type numbered struct{ machine.Machine }

// Execute implements machine.Machine.
func (m numbered) Execute(rows machine.Rows, call machine.Call) []byte {
	call.Op = call.Op[8:]
	return m.Machine.Execute(rows, call)
}

// machine makes what a replica runs.
func (w *World) machine() machine.Machine {
	if w.o.service == nil {
		return kv.Machine{}
	}
	return numbered{w.o.service.make()}
}

// name is how a violation calls an operation.
func (k *checker) name(token int) string {
	text := "operation " + strconv.Itoa(token)
	if o := &k.history[token]; o.kind == opOwn {
		text += fmt.Sprintf(" (%q)", o.op[8:])
	}
	return text
}
