package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// A member of four sends each page three times, shares its rate with three other copies,
// and has first waited for a faulty primary.
func TestThrottledMoveHasTimeForTheCopyRate(t *testing.T) {
	p := directory.FirstPolicy(protocol.V3)
	s := &State{Policy: &p}
	s.move.throttledAt = 1
	if got := s.deadline(); got != 1+throttleLimit {
		t.Errorf("without a limit the deadline is %d", got)
	}
	if err := p.Set("copy-rate", "256KiB"); err != nil {
		t.Fatal(err)
	}
	if got, needed := s.deadline(), (4+1)*p.CopyTime(3*p.Settings.PageBytes); needed <= throttleLimit || got <= needed {
		t.Errorf("the deadline is %d, and a page may take %d ms", got, needed)
	}
}
