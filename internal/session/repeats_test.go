package session

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// waitInBusyGroup is wait while the group answers the requests of other sessions.
func (c *driven) waitInBusyGroup(ticks message.Ticks) (to []int) {
	for range ticks {
		c.timing.noteExecuted(&flight{}, c.now)
		to = append(to, c.wait(1)...)
	}
	return to
}

// newWaiting returns a session that has sent one small request at tick 1.
func newWaiting(timing *Timing) *driven {
	c := newDriven()
	c.RepeatOnLoss()
	c.ShareTiming(timing)
	c.wait(1)
	c.Submit(1, []byte("put"), 10_000)
	c.wait(0)
	return c
}

func TestSmallRequestIsRepeatedPromptlyAfterASignOfLoss(t *testing.T) {
	reply := func(status message.ReplyStatus, from ...int) func(*driven) {
		return func(c *driven) {
			for _, id := range from {
				c.Receive(id, &message.Reply{Session: c.session, Number: 1, Status: status, Digest: wire.Digest{1}}, &c.out)
			}
		}
	}
	all := []int{message.ToAll}
	for name, test := range map[string]struct {
		sign func(*driven)
		want []int
	}{
		"no sign":            {func(*driven) {}, nil},
		"busy":               {reply(message.Busy, 2), []int{2}},
		"refused":            {reply(message.Refused, 1, 3), []int{1, 3}},
		"no space":           {reply(message.NoSpace, 0), []int{0}},
		"a lost connection":  {func(c *driven) { c.Reconnected(1) }, []int{1}},
		"a new route":        {(*driven).Resend, all},
		"a new epoch":        {func(c *driven) { c.Follow(c.cfg) }, []int{message.ToAll, message.ToAll}},
		"a coordinator":      {func(c *driven) { c.Relay(true) }, all},
		"only one reply":     {reply(message.Done, 0), all},
		"a missing result":   {reply(message.Done, 0, 1), all},
		"an ordinary driver": {func(c *driven) { c.reportsLoss = false }, all},
	} {
		c := newWaiting(&Timing{})
		c.waitInBusyGroup(30)
		test.sign(c)
		if got := c.waitInBusyGroup(20); !slices.Equal(got, test.want) {
			t.Errorf("%s: within 200 ms the request went to %v, want %v", name, got, test.want)
		}
	}
}

func TestSilentLossIsRepairedWithASlowBackoff(t *testing.T) {
	c := newWaiting(&Timing{})
	var seconds []message.Ticks
	for c.now < 1800 {
		if slices.Equal(c.waitInBusyGroup(1), []int{message.ToAll}) {
			seconds = append(seconds, c.now/100)
		}
	}
	if want := []message.Ticks{1, 2, 4, 8, 12, 16}; !slices.Equal(seconds, want) {
		t.Errorf("the request was repeated after %v s, want %v", seconds, want)
	}
}

func TestReconnectEndsTheBackoff(t *testing.T) {
	c := newWaiting(&Timing{})
	c.waitInBusyGroup(830) // its fourth repeat has just gone
	c.Reconnected(1)
	if got := c.waitInBusyGroup(c.p.Retry); !slices.Equal(got, []int{1}) {
		t.Errorf("within 100 ms the request went to %v", got)
	}
}

func TestRequestWithAShortTimeoutIsRepeatedInTime(t *testing.T) {
	c := newDriven()
	c.RepeatOnLoss()
	c.wait(1)
	c.Submit(1, []byte("renew"), 130)
	c.wait(0)
	if got := c.waitInBusyGroup(100); len(got) < 2 {
		t.Errorf("the request went to %v", got)
	}
}

// Only a repeat makes a replica say that the epoch has ended.
func TestSessionsCheckASilentGroupTogether(t *testing.T) {
	var timing Timing
	sessions := make([]*driven, 50)
	for i := range sessions {
		sessions[i] = newWaiting(&timing)
	}
	var at []message.Ticks
	for range 95 {
		for _, c := range sessions {
			for _, to := range c.wait(1) {
				at = append(at, c.now)
				if to == message.ToAll {
					t.Fatalf("a request went to all replicas at tick %d", c.now)
				}
			}
		}
	}
	if len(at) != 3 || at[0] > 15 {
		t.Errorf("requests were repeated at ticks %v", at)
	}
}

// A member that is stalled, or lies, gives signs of loss all the time.
func TestLossAtAnotherReplicaDoesNotHurryALongResult(t *testing.T) {
	c := newWaiting(&Timing{})
	c.Relay(true) // which gives the result 2 s
	f := c.flight[0]
	for from := range 2 {
		c.Receive(from, &message.Reply{Session: c.session, Number: 1, Digest: wire.Digest{1}}, &c.out)
	}
	c.Reconnected((f.source + 1) % 4)
	if got := c.wait(relayTicks / 2); len(got) > 0 {
		t.Errorf("the request went to %v", got)
	}
}

func TestPageThatANewEpochIgnoresIsSoonAskedForAgain(t *testing.T) {
	c := newDriven()
	c.RepeatOnLoss()
	c.wait(1)
	c.Ask(Read{Token: 1, Op: []byte("page"), Deadline: 10_000, Page: true})
	c.wait(1)
	c.Follow(c.cfg)
	c.wait(2)
	if got := c.wait(50); len(got) == 0 {
		t.Error("nothing is sent for 500 ms")
	}
}
