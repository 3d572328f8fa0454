package sockets

import (
	"net/netip"
	"testing"
)

type simulated struct{ Network }

func TestMountTakesOnlyItsRange(t *testing.T) {
	unmount := Mount(netip.MustParsePrefix("127.200.0.0/16"), simulated{})
	for address, want := range map[string]Network{"127.200.3.4:7400": simulated{}, "127.0.0.1:7400": system{}, "localhost:7400": system{}, ":7400": system{}} {
		if got := For(address); got != want {
			t.Errorf("%s belongs to %T, want %T", address, got, want)
		}
	}
	unmount()
	if got := For("127.200.3.4:7400"); got != (system{}) {
		t.Errorf("an unmounted address belongs to %T", got)
	}
}

func TestMountRefusesAnOverlap(t *testing.T) {
	defer Mount(netip.MustParsePrefix("127.200.0.0/16"), simulated{})()
	defer func() {
		if recover() == nil {
			t.Error("two networks have the same address")
		}
	}()
	Mount(netip.MustParsePrefix("127.200.1.0/24"), simulated{})
}
