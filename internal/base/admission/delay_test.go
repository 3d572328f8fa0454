package admission

import (
	"testing"
	"testing/synctest"
	"time"
)

// delayTrial drives a Delay in virtual time.
type delayTrial struct {
	Delay[*int]
	latest   Measurement
	starting bool
	links    int
	keys     byte // used so far
	count    map[Key]int
}

// ask has so many new connections send a request, each with a key of its own.
func (d *delayTrial) ask(count int) (links []*int) {
	for range count {
		d.keys++
		links = append(links, d.askAs(Key{d.keys}, 1)...)
	}
	return links
}

// askAs is ask for connections of one key.
func (d *delayTrial) askAs(key Key, count int) (links []*int) {
	if d.count == nil {
		d.count = map[Key]int{}
	}
	d.count[key] += count
	for range count {
		links = append(links, new(int))
		d.Asked(links[len(links)-1], key, time.Now())
	}
	return links
}

func (d *delayTrial) answer(links []*int) {
	for _, l := range links {
		d.Answered(l, time.Now())
	}
}

// after lets time pass, and returns the delay then.
func (d *delayTrial) after(pause time.Duration, busy bool) time.Duration {
	<-time.After(pause)
	if m, due := d.Measure(time.Now(), Load{busy, d.starting, d.links, func(key Key) int { return d.count[key] }}); due {
		d.latest = m
	}
	return d.current()
}

func (d *delayTrial) current() time.Duration {
	return d.latest.Current(time.Now(), d.links, false, func() RunQueue { return RunQueue{} })
}

// delayCase is a run, and the delay that it must return.
type delayCase struct {
	run  func(*delayTrial) time.Duration
	want time.Duration
}

func checkDelays(t *testing.T, cases map[string]delayCase) {
	for name, x := range cases {
		synctest.Test(t, func(t *testing.T) {
			if got := x.run(new(delayTrial)); got != x.want {
				t.Errorf("when %s, the delay is %v, want %v", name, got, x.want)
			}
		})
	}
}

func TestClientDelay(t *testing.T) {
	const wait = 300 * time.Millisecond
	checkDelays(t, map[string]delayCase{
		"many wait":               {func(d *delayTrial) time.Duration { d.ask(leastWaiters); return d.after(wait, true) }, wait},
		"a few wait":              {func(d *delayTrial) time.Duration { d.ask(leastWaiters - 1); return d.after(wait, true) }, 0},
		"the CPU is not at fault": {func(d *delayTrial) time.Duration { d.ask(leastWaiters); return d.after(wait, false) }, 0},
		"one key with many connections waits, and others do not": {func(d *delayTrial) time.Duration {
			d.askAs(Key{}, 200)
			d.answer(d.ask(leastWaiters))
			return d.after(wait, true)
		}, 0},
		"it waits alone, and has most of the links": {func(d *delayTrial) time.Duration {
			d.links = 2*leastWaiters - 1
			d.askAs(Key{}, leastWaiters)
			return d.after(wait, true)
		}, wait},
		"it waits alone, and has half of them": {func(d *delayTrial) time.Duration {
			d.links = 2 * leastWaiters
			d.askAs(Key{}, leastWaiters)
			return d.after(wait, true)
		}, 0},
		"most are served": {func(d *delayTrial) time.Duration {
			d.ask(leastWaiters)
			d.answer(d.ask(leastWaiters + 1))
			return d.after(wait, true)
		}, 0},
	})
}

func TestClientDelayOfAFleetWithOneKey(t *testing.T) {
	const wait, fleet = 300 * time.Millisecond, 40
	run := func(served int, others func(*delayTrial)) func(*delayTrial) time.Duration {
		return func(d *delayTrial) time.Duration {
			d.links = fleet + 2
			d.answer(d.askAs(Key{}, fleet)[:served])
			others(d)
			return d.after(wait, true)
		}
	}
	checkDelays(t, map[string]delayCase{
		"it is served, and two small keys wait": {run(fleet, func(d *delayTrial) { d.ask(2) }), 0},
		"it waits, and a small key is served":   {run(0, func(d *delayTrial) { d.answer(d.ask(1)) }), wait},
		"most of it is served":                  {run(fleet/2+1, func(*delayTrial) {}), 0},
		"half of it and two small keys wait": {func(d *delayTrial) time.Duration {
			d.links = fleet + 2
			d.askAs(Key{}, fleet/2)
			d.ask(2)
			return d.after(wait, true)
		}, wait},
		"most of it waits": {run(fleet/2-1, func(*delayTrial) {}), wait},
	})
}

func TestClientDelayOverTime(t *testing.T) {
	const wait = 300 * time.Millisecond
	checkDelays(t, map[string]delayCase{
		"late copies are answered at once": {func(d *delayTrial) time.Duration {
			links := d.ask(leastWaiters)
			<-time.After(wait)
			d.answer(links)
			for _, l := range links {
				d.Asked(l, d.waiters[l].key, time.Now())
			}
			d.answer(links)
			return d.after(0, true)
		}, wait},
		"the requests are abandoned": {func(d *delayTrial) time.Duration { d.ask(leastWaiters); return d.after(abandonedAfter+1, true) }, 0},
		"the group is forming": {func(d *delayTrial) time.Duration {
			d.starting = true
			d.ask(leastWaiters)
			return d.after(wait, true)
		}, 0},
		"it has just formed": {func(d *delayTrial) time.Duration {
			d.starting = true
			d.ask(leastWaiters)
			d.after(time.Second, true)
			d.starting = false
			return d.after(wait, true)
		}, wait},
		"the node falls idle": {func(d *delayTrial) time.Duration {
			d.ask(leastWaiters)
			d.after(wait, true)
			<-time.After(WaitMemory + 1)
			return d.current()
		}, 0},
		"an outage has come before": {func(d *delayTrial) time.Duration {
			links := d.ask(leastWaiters)
			for range 300 {
				for _, l := range links {
					d.Asked(l, d.waiters[l].key, time.Now())
				}
				d.after(samplePeriod, false)
			}
			d.answer(links)
			d.after(2*WaitMemory, false)
			d.ask(leastWaiters)
			return d.after(viewTimeout+wait, true).Round(time.Millisecond)
		}, wait},
		"the links are long": {func(d *delayTrial) time.Duration {
			for range 200 {
				links := d.ask(leastWaiters)
				<-time.After(wait)
				d.answer(links)
				d.after(0, false)
			}
			return d.after(samplePeriod, true).Round(time.Millisecond)
		}, 0},
	})
}

func TestConnectionsAreForgottenOnceTheyAreQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d delayTrial
		d.answer(d.ask(manyWaiters))
		if d.after(samplePeriod, false); !d.ManyCallers() {
			t.Errorf("%d callers are not many", manyWaiters)
		}
		if d.after(WaitMemory, false); d.ManyCallers() || len(d.waiters) > 0 {
			t.Errorf("%d connections are remembered", len(d.waiters))
		}
	})
}

// A node that waits for the votes of overloaded peers has idle moments too.
func TestDelayEndsOnlyWhenNoRequestWaitsOrTheNodeIsQuiet(t *testing.T) {
	now := time.Unix(1, 0)
	for _, c := range []struct {
		requestsWait, quiet bool
		cpuWait, want       time.Duration
	}{
		{true, false, 0, OverloadDelay},
		{false, false, 0, 0},
		{true, true, 0, 0},
		{true, true, Tick, OverloadDelay}, // frames may wait unread
	} {
		var q RunQueue
		q.Note(c.cpuWait, c.requestsWait)
		if got := (Measurement{OverloadDelay, now}).Current(now, MinKeyShare, c.quiet, func() RunQueue { return q }); got != c.want {
			t.Errorf("%+v: the delay is %v", c, got)
		}
	}
}

func TestWaitForTheCPUDelaysOnlyANodeWithManyLinks(t *testing.T) {
	wait := func() RunQueue { return RunQueue{mean: time.Second} }
	few, many := Measurement{}.Current(time.Unix(1, 0), MinKeyShare-1, false, wait), Measurement{}.Current(time.Unix(1, 0), MinKeyShare, false, wait)
	if few != 0 || many != requestSteps*time.Second {
		t.Errorf("the delay is %v with few links, and %v with many", few, many)
	}
}
