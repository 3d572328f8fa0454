package isolate

import (
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// leap changes every field of a date, from the year to the nanosecond.
const leap = (3689*24+5)*time.Hour + 7*time.Minute + 11*time.Second + 123_456_789

// Clock can stop what package time shows to a function. It belongs to the goroutine that made it.
type Clock struct {
	t     *testing.T
	known map[string]bool // the goroutines that its owner had started before
}

// NewClock returns one for a test, which is a *testing.T or a stand-in for one.
func NewClock(test interface{ Helper() }) *Clock {
	t, ok := test.(*testing.T)
	if !ok {
		t = new(testing.T) // package synctest wants one, but nothing is reported to it
	}
	c := &Clock{t: t, known: map[string]bool{}}
	for _, id := range children() {
		c.known[id] = true
	}
	return c
}

// Freeze runs f in a synctest bubble, where it is the year 2000 and time stands still. Each call of
// leap advances it by about ten years; f may leap 20 times. A panic of f passes through.
//
// f sees the caller's clock, and leap does nothing, if the caller is in a bubble already or has a
// goroutine running that it started since NewClock. The runtime would end the process if such a goroutine,
// a worker of a pool for example, answered on a channel that was made in the bubble.
func (c *Clock) Freeze(f func(leap func())) {
	if inBubble() || c.hasWorkers() {
		f(func() {})
		return
	}
	var panicked any
	synctest.Test(c.t, func(*testing.T) {
		defer func() { panicked = recover() }()
		f(func() { time.Sleep(leap) })
	})
	if panicked != nil {
		panic(panicked)
	}
}

// inBubble relies on the fact that the time of a bubble has no monotonic reading.
func inBubble() bool { return !strings.Contains(time.Now().String(), " m=") }

func (c *Clock) hasWorkers() bool {
	for _, id := range children() {
		if !c.known[id] {
			return true
		}
	}
	return false
}

// children returns the IDs of the running goroutines that the caller has started, outside bubbles.
func children() (ids []string) {
	goroutines := strings.Split(stacks(true), "\n\n") // the caller's comes first
	creator := " in goroutine " + strings.Fields(goroutines[0])[1] + "\n"
	for _, g := range goroutines[1:] {
		if strings.Contains(g, creator) && !strings.Contains(g, "synctest") {
			ids = append(ids, strings.Fields(g)[1])
		}
	}
	return ids
}

func stacks(all bool) string {
	for size := 16 << 10; ; size *= 4 {
		buffer := make([]byte, size)
		if n := runtime.Stack(buffer, all); n < size {
			return string(buffer[:n])
		}
	}
}
