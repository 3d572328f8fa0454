package host

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A released replica cannot decode these requests, and would accuse a primary that orders one.
func TestOversizedRequestsNeedVersion2(t *testing.T) {
	l, enable := upgradable(t)
	longest := strings.Repeat("x", message.MaxOperation)
	if l.round(l.request(1, 1, 0, longest+"x"), l.request(2, 1, 0, longest, longest)); len(l.replies) > 0 {
		t.Fatalf("version 1 answers %+v", l.replies)
	}
	l.done(l.request(3, 1, 0, longest), "1")
	l.ask(clusterRequest(l, enable))
	l.done(l.request(2, 1, 0, longest+longest), "2")
}
