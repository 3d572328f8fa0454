package host

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// KnownClosings returns the unverified ends of the epochs that a replica's rows and log name,
// oldest first.
func KnownClosings(first *message.Config, store Store, records [][]byte) []*message.Closing {
	chain := ReadClosings(first, store)
	for _, record := range records {
		if e, ok, err := readEpoch(first, record); ok && err == nil && e.cfg.Epoch == uint64(len(chain))+1 {
			chain = append(chain, e.closing)
		}
	}
	return chain
}

// OpenAt is OpenRemains that executes no slot after the given one. The rows are of another
// slot if they were beyond it, or if the log does not lead there.
func OpenAt(o Options, rec Recovery, slot message.Seq) (*Remains, error) {
	r, err := loadRemains(o, rec)
	if err != nil {
		return nil, err
	}
	return r, r.bringTo(&o, slot)
}

// Root returns the root of the state of a Remains, or zero if it has none.
func (p Plane) Root() wire.Digest {
	if p.state.Partial {
		return wire.Digest{}
	}
	return p.state.checkpoint(false).root
}

// Serve answers a frame with a message.StateFetch from the state of a Remains, in the name of
// a seat. It returns nil for anything else.
func (p Plane) Serve(cfg *message.Config, seat int, f *wire.Frame) *wire.Frame {
	return serveFetch(cfg, seat, f, func(fetch *message.StateFetch) (items [][]byte, held bool) {
		if uint64(fetch.Seq) != p.state.Seq || p.state.Partial {
			return OpenFragments(p.state.store, p.state.group).answer(fetch)
		}
		items, _ = p.state.checkpoint(false).items(fetch)
		return items, true
	})
}

// ListKeyspaces returns an encoded control.KeyspacePage of the executed state, or nil if the
// key gets none. busy says that reads have used up this round.
func (p Plane) ListKeyspaces(asker auth.PublicKey, from wire.Digest) (page []byte, busy bool) {
	return p.reader.ListKeyspaces(asker, from)
}
