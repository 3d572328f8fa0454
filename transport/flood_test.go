package transport

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// All other connections have sent a hello, so a newcomer is the only silent one for a moment.
func TestFloodIsAcceptedInBatchesThatSpareNewcomers(t *testing.T) {
	bubble(t, func(t *testing.T, a, b *party, network *pipes) {
		server := serve(b.serverOptions(a), network)
		defer func() { _ = server.Close() }()
		for range maxUnproven {
			mustDial(t, network)
		}
		synctest.Wait()
		for _, c := range server.unproven {
			c.wire.heard.Store(true)
		}
		began, newcomer := time.Now(), mustDial(t, network)
		for range floodBatch - 1 {
			mustDial(t, network)
		}
		synctest.Wait()
		if _, err := a.foreignClient(newcomer, b.id.Key(), nil); err != nil || time.Since(began) != 0 {
			t.Fatalf("the newcomer got %v after %v", err, time.Since(began))
		}
		mustDial(t, network)
		if took := time.Since(began); took != floodBatch*crowdPause {
			t.Errorf("the next batch began after %v", took)
		}
	})
}

func TestClientOutwaitsTheDebtOfItsNetwork(t *testing.T) {
	for debt, served := range map[time.Duration]bool{maxWasteDebt: true, time.Hour: false} {
		bubble(t, func(t *testing.T, a, b *party, network *pipes) {
			server, began := serve(b.serverOptions(a), network), time.Now()
			defer func() { _ = server.Close() }()
			server.gates.each[netip.Prefix{}] = &gate{next: began.Add(debt)}
			if _, err := a.foreignClient(mustDial(t, network), b.id.Key(), nil); (err == nil) != served || time.Since(began) != maxWasteDebt {
				t.Errorf("with a debt of %v: %v after %v", debt, err, time.Since(began))
			}
		})
	}
}
