package health

import (
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestCopyShowsOnlyWhatIsKnown(t *testing.T) {
	for want, claim := range map[string]control.Copy{
		"1.0 GiB of 3.0 GiB, at 32.0 MiB/s, about 1m5s left": {Bytes: 1 << 30, TotalBytes: 3 << 30, BytesPerSecond: 32 << 20, SecondsLeft: 65},
		"1.0 GiB of 3.0 GiB":                                   {Bytes: 1 << 30, TotalBytes: 3 << 30},
		"4.0 GiB so far, at 1.0 KiB/s":                         {Bytes: 4 << 30, TotalBytes: 3 << 30, BytesPerSecond: 1 << 10},
		"1 B of 8388608.0 TiB, at 1 B/s, about 8760h0m0s left": {Bytes: 1, TotalBytes: math.MaxUint64, BytesPerSecond: 1, SecondsLeft: math.MaxUint64},
	} {
		c := Copy{Group: 2, Node: 5}
		c.take(claim)
		if c.String() != "node 5 is copying group 2: "+want {
			t.Errorf("%+v: %s", claim, c)
		}
	}
}
