package salvage

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// Falling back on the empty state would let a slow survivor wipe the group.
func TestBuilderFailsIfTheOnlyHolderKeepsTheState(t *testing.T) {
	b, _, err := build(t, offering(t, 1, stableRecord(0)), 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	b.downloads[1].offer.Holds = uint64(b.logs.Points()[0].Seq)
	b.job.Send = func(placement.Node, control.Packet) {}
	b.job.Store = func(message.Seq) (Store, error) { return storage.NewMemRows(), nil }
	defer b.Close()
	fetched, err := false, b.readOffers()
	for now := message.Ticks(0); now < 2*patience && !fetched && err == nil; now += second {
		fetched, err = b.Tick(now)
	}
	if fetched || err == nil || !strings.Contains(err.Error(), "nodes [1] do not hand over the state") {
		t.Errorf("the builder is done: %t, %v", fetched, err)
	}
}

// storeAt returns a store whose state has no rows, and has executed a slot without ending its epoch.
func storeAt(t *testing.T, slot message.Seq) Store {
	store := storage.NewMemRows()
	rows, err := engine.Open(engine.Options{Store: store, Run: func(work, done func()) { work(); done() }})
	if err != nil {
		t.Fatal(err)
	}
	const recordBytes = 105
	record := binary.BigEndian.AppendUint64(make([]byte, 0, recordBytes), uint64(slot))[:recordBytes]
	rows.Hash(rows.Freeze(uint64(slot), record), true, nil, func(wire.Digest) {})
	rows.SaveUpTo(uint64(slot))
	return store
}

func TestSlotsOfRetiredKeysCannotOutrunTheirClosing(t *testing.T) {
	logs := readChains(nil, []int{10, 11, 12})
	beyond := logs.Last().Config.Base.Seq + 1
	for _, from := range logs.Points()[1:] {
		r, err := logs.Continue(from, host.Options{Store: storeAt(t, beyond), Machine: kv.Machine{}})
		if forged := err != nil && strings.Contains(err.Error(), "forged with retired node keys"); forged == logs.Trusts(from.Epoch.Members) {
			t.Errorf("from epoch %d of 3: %v", from.Epoch.Config.Epoch, err)
		}
		r.Close()
	}
}

func TestDonorWithOnlyALogIgnoresARequestForState(t *testing.T) {
	fetch := wire.Encode(wire.Header{Kind: uint8(message.KindStateFetch)}, nil).Raw()
	if _, err := wire.Decode(fetch); err != nil {
		t.Fatal(err)
	}
	for _, raw := range [][]byte{fetch, fetch[:1]} {
		if m := longDonor(t, 1).Answer(control.Packet{Body: &control.GetState{Fetch: raw}}); m != nil {
			t.Errorf("it answers %+v", m)
		}
	}
}

// A builder would drop every chunk of such an offer as malformed, and never learn why.
func TestDonorRefusesALogAboveTheLimit(t *testing.T) {
	offer := Offer{Export: multihost.Export{Records: [][]byte{make([]byte, 1000)}}}
	size := len(codec.Encode(&offer))
	if _, err := newDonor(offer, nil, size); err != nil {
		t.Error(err)
	}
	if _, err := newDonor(offer, nil, size-1); err == nil || !strings.Contains(err.Error(), "tagma recover group") {
		t.Errorf("got %v", err)
	}
}
