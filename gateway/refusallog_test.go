package gateway

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"
)

func TestRefusalLogIsLimitedAndHidesTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := newRefusalLog(slog.New(slog.NewTextHandler(&out, nil)))
		for range 130 {
			l.add(t.Context())
		}
		<-time.After(time.Second)
		l.add(metadata.NewIncomingContext(t.Context(), metadata.Pairs("token", "secret")))
		text := out.String()
		if strings.Count(text, "\n") != 101 || strings.Contains(text, "secret") || !strings.HasSuffix(text, "invalid_token=true omitted_since_last=30\n") {
			t.Errorf("got:\n%s", text)
		}
	})
}

func TestRefusalLogOfAnOutageHasNoHealthChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		g := &Gateway{running: t.Context(), quorum: newQuorumMonitor(), process: &process{refusals: newRefusalLog(slog.New(slog.NewTextHandler(&out, nil)))}}
		g.quorum.authEnabled = true
		g.quorum.endPeriod()
		if err := g.health(t.Context(), true, false); err != nil || out.Len() > 0 {
			t.Errorf("a health check gets %v, and logs %q", err, &out)
		}
		if _, err := (&clusterServer{g: g}).MemberList(t.Context(), nil); err == nil || strings.Count(out.String(), "\n") != 1 {
			t.Errorf("a call without a login gets %v, and logs %q", err, &out)
		}
	})
}
