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
