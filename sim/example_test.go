package sim_test

import (
	"fmt"
	"strings"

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

// stock sells tickets. Its second release adds a rule, but applies it under version 1 too.
type stock struct{ release int }

func (s stock) MachineVersions() (oldest, newest int) { return 1, s.release }

func (s stock) Execute(rows machine.Rows, call machine.Call) []byte {
	sold, _ := rows.Get([]byte("sold"))
	limit := 3
	if s.release >= 2 { // should be: call.MachineVersion >= 2
		limit = 5
	}
	if string(call.Op) != "buy" || len(sold) >= limit {
		return []byte("refused")
	}
	rows.Set([]byte("sold"), fmt.Appendf(nil, "%sx", sold))
	return []byte("sold")
}

// printingT stands in for a *testing.T, and prints the first lines of a failure.
type printingT struct{}

func (printingT) Helper() {}
func (printingT) Errorf(format string, args ...any) {
	fmt.Println(strings.Join(strings.Split(fmt.Sprintf(format, args...), "\n")[:5], "\n"))
}

// CheckWith finds a change that would stop a rolling upgrade.
func ExampleCheckWith() {
	sim.CheckWith(printingT{}, sim.CheckOptions{
		Machine:  func() machine.Machine { return stock{release: 2} },
		Previous: func() machine.Machine { return stock{release: 1} },
		Operation: func(c *sim.Chooser, last sim.Exchange) []byte {
			if string(last.Result) == "sold" && c.Chance(1, 2) {
				return []byte("not an operation")
			}
			return []byte("buy")
		},
		Invariant: func(rows machine.Rows) error {
			if sold, _ := rows.Get([]byte("sold")); len(sold) > 5 {
				return fmt.Errorf("%d tickets are sold", len(sold))
			}
			return nil
		},
	})
	// Output:
	// sim.Check found a change that no version gates
	// Execute("buy") differs between the releases under machine version 1, which both of them run.
	// The first row that differs is "sold":
	//     previous release: not written
	//     new release: "xxxx"
}
