package salvage

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
)

func TestHalfReadRecordIsNotUsed(t *testing.T) {
	for name, x := range map[string]struct {
		record []byte
		usable bool
	}{"whole": {stableRecord(0), true}, "with a byte too many": {append(stableRecord(0), 0), false}} {
		l := Read(groupAfter().Epoch, nil, []Log{{Records: [][]byte{x.record}}}, auth.Ed25519{})
		if used := l.epochs[0].logs[0].Stable() != nil; used != x.usable || l.Malformed(0) == x.usable {
			t.Errorf("%s: the certificate is used: %t; the log is malformed: %t", name, used, l.Malformed(0))
		}
	}
}
