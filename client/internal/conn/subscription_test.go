package conn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/state/subscription"
)

// stalledSubscription returns a subscription without links whose alarm is a second away, in a stall that has just begun.
// A check ends it, because its members are not those of its keyspace.
func stalledSubscription(t *testing.T) *Subscription {
	l := testLoop(t)
	x := &Subscription{s: l.s, m: testLoop(t).m, connects: make([]uint64, 4), news: make(chan struct{}, 1), alarm: 100}
	x.Settled, x.settle = context.WithCancel(t.Context())
	x.core = subscription.NewSubscriber(subscription.Options{Config: x.m.Config, Window: subscription.MinWindow, From: 1, Order: []int{0, 1, 2, 3}}, 0)
	l.r.stalls.begin()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.timer = time.AfterFunc(time.Second, x.ring)
	return x
}

func TestSubscriptionTimerDuringAStall(t *testing.T) {
	for name, c := range map[string]struct {
		act     func(*Subscription) // after two seconds
		checked time.Duration
	}{
		"an early alarm waits for the probe": {func(*Subscription) {}, time.Minute},
		"a change of links does not wait":    {(*Subscription).recheck, 2 * time.Second},
		"nor does its end":                   {(*Subscription).end, 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			x := stalledSubscription(t)
			began, ended := time.Now(), make(chan struct{})
			time.AfterFunc(2*time.Second, func() { c.act(x) })
			time.AfterFunc(time.Minute, func() {
				x.s.Router.stalls.end()
				close(ended)
			})
			select {
			case <-x.Settled.Done():
			case <-time.After(time.Hour):
			}
			if took := time.Since(began); took != c.checked {
				t.Errorf("%s: the subscription is over after %v, want %v", name, took, c.checked)
			}
			<-ended
		})
	}
}
