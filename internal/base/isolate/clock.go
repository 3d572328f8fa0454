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

// exitWait is how long a goroutine gets to end after it has done the work of a call.
const exitWait = time.Second

// Clock can stop what package time shows to a function. It belongs to the goroutine that made it.
type Clock struct {
	t        *testing.T
	obstacle string // why it cannot; once set, it stays
}

// NewClock returns one for a test, which is a *testing.T or a stand-in for one.
func NewClock(test interface{ Helper() }) *Clock {
	t, ok := test.(*testing.T)
	if !ok {
		t = new(testing.T) // package synctest wants one, but nothing is reported to it
	}
	return &Clock{t: t}
}

// Limit says in a sentence why Freeze could not stop the clock. It is empty if Freeze always could.
func (c *Clock) Limit() string {
	if c.obstacle == "" {
		return ""
	}
	return "The check cannot set the clock, because " + c.obstacle + "."
}

// Freeze runs f in a synctest bubble, where it is the year 2000 and time stands still. Each call of
// leap advances it by about ten years; f may leap 20 times. A panic of f passes through.
//
// Bubbles do not nest, and the runtime ends the process if a goroutine outside one, such as the worker
// of a pool, answers on a channel that was made inside. Where either could happen, f sees the caller's
// clock and leap does nothing. The first such call waits a second, so that f still sees another time.
func (c *Clock) Freeze(f func(leap func())) {
	if c.obstacle == "" {
		if c.obstacle = findObstacle(); c.obstacle == "" {
			c.runInBubble(f)
			return
		}
		time.Sleep(time.Second)
	}
	f(func() {})
}

func (c *Clock) runInBubble(f func(leap func())) {
	var panicked any
	ended := false
	defer func() {
		if ended {
			_ = recover() // package synctest panics if f has left a goroutine that sleeps
		}
		// A channel or a timer of the bubble must not be used outside. Two collections empty every sync.Pool.
		runtime.GC()
		runtime.GC()
		if panicked != nil {
			panic(panicked)
		}
	}()
	synctest.Test(c.t, func(*testing.T) {
		defer func() { panicked, ended = recover(), true }()
		f(func() { time.Sleep(leap) })
	})
}

func findObstacle() string {
	if !strings.Contains(time.Now().String(), " m=") { // the time of a bubble has no monotonic reading
		return "it runs in a synctest bubble"
	}
	for pause := time.Millisecond; ; pause *= 2 {
		creator := otherGoroutine()
		if creator == "" {
			return ""
		} else if pause > exitWait/2 {
			return "the machine might use a goroutine that " + creator + " has started"
		}
		time.Sleep(pause)
	}
}

// otherGoroutine returns the function that has started a goroutine which could work for a machine, if
// there is one. Tests, the runtime's own goroutines and those of bubbles cannot.
func otherGoroutine() (creator string) {
	for _, g := range strings.Split(allStacks(), "\n\n")[1:] { // the caller's comes first
		header, _, _ := strings.Cut(g, "\n")
		_, rest, started := strings.Cut(g, "\ncreated by ")
		if !started || strings.Contains(header, "synctest bubble") {
			continue
		}
		creator = strings.Fields(rest)[0]
		if pkg, _, _ := strings.Cut(creator, "."); pkg != "testing" && pkg != "runtime" && pkg != "os/signal" {
			return creator
		}
	}
	return ""
}

func allStacks() string {
	for size := 16 << 10; ; size *= 4 {
		buffer := make([]byte, size)
		if n := runtime.Stack(buffer, true); n < size {
			return string(buffer[:n])
		}
	}
}
