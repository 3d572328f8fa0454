package node

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/transport"
)

func TestOnlyRecentLimitsAreReported(t *testing.T) {
	log, replicas := slog.New(slog.DiscardHandler), newClientLimits(prometheus.NewRegistry())
	var server limitWarnings
	expect := func(at time.Time, want ...string) {
		t.Helper()
		if got := append(server.recent(at), replicas.recent(at)...); !slices.Equal(got, want) {
			t.Errorf("the limits are %q, want %q", got, want)
		}
	}
	began := time.Now()
	expect(began)
	server.note(log, transport.Event{Kind: transport.TooManyConnections}, began)
	replicas.reached(log, control.LimitSessions, auth.PublicKey{})
	expect(began, control.HandshakeLimit, "sessions")
	later := time.Now().Add(recentLimit)
	server.note(log, transport.Event{Kind: transport.AtCapacity}, later)
	server.note(log, transport.Event{Kind: transport.Overloaded}, later)
	server.note(log, transport.Event{Kind: transport.BadALPN}, later) // of a stranger
	expect(later, control.ConnectionLimit, control.CPULimit)
	server.note(log, transport.Event{Kind: transport.BadALPN, Key: transport.Key{1}}, later)
	expect(later, control.ConnectionLimit, control.CPULimit, control.ReleaseLimit)
}
