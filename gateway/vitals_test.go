package gateway

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestOneReplicaNeitherRaisesNorHidesTheAlarm(t *testing.T) {
	probes := make([]client.Probe, 4)
	for i, want := range []bool{false, true, true} {
		probes[i].Report = &message.Report{State: control.DiskFull}
		if disksFull(probes, 4) != want {
			t.Errorf("%d of 4 disks are full: want %v", i+1, want)
		}
	}
}
