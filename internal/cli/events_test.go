package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestEventFlags(t *testing.T) {
	now := time.Date(2026, 5, 2, 0, 0, 0, 0, time.UTC)
	for _, since := range []string{"24h", "2026-05-01", "2026-05-01 00:00:00", "2026-05-01T02:00:00+02:00"} {
		if e := (eventFlags{since: since}); e.resolve(now) != nil || !e.filter.Since.Equal(now.AddDate(0, 0, -1)) {
			t.Errorf("--since %s is %v", since, e.filter.Since)
		}
	}
	for line, want := range map[string]string{
		"events --since -1h": "not a time", "events --kind moves": "choose from command,", "events --grep (": "--grep", "events --limit -1": "negative",
		"console --login": "needs TLS", "console --listen :0": "on loopback unless", "console --cert a.pem": "and its key",
		"gateway --metrics 127.0.0.1:0 --metrics-cert none --metrics-cert-key none": "cannot set up TLS",
	} {
		var text bytes.Buffer
		if code := (&app{out: &text, err: &text}).run(t.Context(), strings.Fields(line)); code != exitUsage || !strings.Contains(text.String(), want) {
			t.Errorf("%s: exit code %d: %s", line, code, &text)
		}
	}
}

func TestPrintEvents(t *testing.T) {
	var text bytes.Buffer
	err := (&app{out: &text}).printEvents(health.History{Events: []health.Event{
		{ID: 9, Time: time.Unix(0, 0).UTC(), Kind: "command", Text: "One.\nTwo.", Refusal: "no", Signed: 3, Signers: []health.Signer{{Name: "ash"}}}}})
	const want = `ID  TIME                 KIND     SIGNED BY    EVENT
9   1970-01-01 00:00:00  command  ash, 2 more  REFUSED: One.
                                               Two.
                                               Reason: no
`
	if err != nil || text.String() != want {
		t.Errorf("%v:\n%s", err, &text)
	}
}
