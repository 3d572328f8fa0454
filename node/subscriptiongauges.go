package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/state/subscription"
)

// subscriptionTotals are the figures of all replicas of a node: the largest lag, and otherwise sums.
type subscriptionTotals subscription.Stats

func (t *subscriptionTotals) add(s subscription.Stats) {
	t.Subscriptions += s.Subscriptions
	t.SubscriptionBytes += s.SubscriptionBytes
	t.TailBytes += s.TailBytes
	t.Lag = max(t.Lag, s.Lag)
	t.Opened += s.Opened
	t.Refused += s.Refused
	t.EventsBuilt += s.EventsBuilt
	t.PreviousValuesRead += s.PreviousValuesRead
	t.RowsRead += s.RowsRead
	t.Updates += s.Updates
	t.EventsSent += s.EventsSent
	t.EventBytesSent += s.EventBytesSent
	for cause, count := range s.Ended {
		t.Ended[cause] += count
	}
}

func (t *subscriptionTotals) collect(s series) {
	counter := func(s series, name, help string, count uint64) {
		s.emit(name, help, prometheus.CounterValue, float64(count))
	}
	s.gauge("tagma_subscriptions", "Open subscriptions of watchers.", float64(t.Subscriptions))
	s.gauge("tagma_subscription_bytes", "Memory for the ranges and state of subscriptions.", float64(t.SubscriptionBytes))
	s.gauge("tagma_subscription_tail_bytes", "Memory for events that subscribers have not acknowledged.", float64(t.TailBytes))
	s.gauge("tagma_subscription_lag_revisions", "Most revisions that are held back from one subscriber, because it is slow or has used up its share.", float64(t.Lag))
	counter(s, "tagma_subscriptions_opened_total", "Subscriptions opened.", t.Opened)
	counter(s, "tagma_subscriptions_refused_total", "Subscriptions refused, for example because they start too far in the past.", t.Refused)
	counter(s, "tagma_subscription_events_built_total", "Events encoded and hashed, once for all subscribers. A write that nobody watches builds none.", t.EventsBuilt)
	counter(s, "tagma_subscription_previous_values_read_total", "Previous values read for the events of subscriptions.", t.PreviousValuesRead)
	counter(s, "tagma_subscription_read_cost_total", "Cost, in rows, of opening subscriptions and of checking their rights again.", t.RowsRead)
	counter(s, "tagma_subscription_updates_sent_total", "Frames sent to subscribers, with events or only with a mark.", t.Updates)
	counter(s, "tagma_subscription_events_sent_total", "Events sent to subscribers. Only one replica sends those of a subscription.", t.EventsSent)
	counter(s, "tagma_subscription_event_bytes_sent_total", "Bytes of the events sent to subscribers.", t.EventBytesSent)
	for cause := range subscription.NumberOfCauses {
		counter(s.with("cause", cause.String()), "tagma_subscriptions_ended_total", "Subscriptions ended, by cause.", t.Ended[cause])
	}
}
