package sim_test

import (
	"fmt"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// Simulate four replicas whose primary sends conflicting messages.
func ExampleRun() {
	result := sim.Run(1, sim.Options{N: 4, Tier: "model", Byzantine: "equivocate", Primary: true, Messages: 1000})
	fmt.Printf("Byzantine replicas: %d, violation: %q\n", result.Byzantine, result.Violation)
	// Output: Byzantine replicas: 1, violation: ""
}

// Record a run and replay it. Encoded as JSON, a Script is a file for tagma sim --replay.
func ExampleScript() {
	options := sim.Options{N: 4, Tier: "model", Messages: 1000, Record: true}
	recorded := sim.Run(7, options)

	options.Choices = recorded.Choices
	script := sim.Script{Format: sim.ScriptFormat, Seed: recorded.Seed, Options: options}
	fmt.Println("same events:", script.Run().Trace == recorded.Trace)
	// Output: same events: true
}

// volatileCounter has a bug: it keeps its count outside the rows.
type volatileCounter struct{ count int }

func (c *volatileCounter) Execute(machine.Rows, machine.Call) []byte {
	c.count++
	return fmt.Append(nil, c.count)
}

// exampleT stands in for the *testing.T that a test passes to Check.
type exampleT struct{ failed bool }

func (*exampleT) Helper()                 {}
func (t *exampleT) Errorf(string, ...any) { t.failed = true }

// Check detects state that does not survive a restart.
func ExampleCheck() {
	t := &exampleT{}
	sim.Check(t,
		func() machine.Machine { return &volatileCounter{} },
		func(*sim.Chooser) []byte { return []byte("increment") })
	fmt.Println("replicas diverged:", t.failed)
	// Output: replicas diverged: true
}
