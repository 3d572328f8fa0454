package etcdmigrate

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// An import keeps no record of its progress. It continues in a keyspace that holds exactly
// what the source held at the keyspace's revision, so any client can do so from any host.

// version identifies what a key holds, without its lease, which may have ended in the source.
type version struct {
	create, mod, count int64
	value              [sha256.Size]byte
}

func versionOf(p kv.KV) version { return version{p.Create, p.Mod, p.Version, sha256.Sum256(p.Value)} }

// resumePoint is how far the keyspace has come.
type resumePoint struct {
	revision int64
	leases   []int64 // that its keys are attached to, ascending
	whole    bool    // the source has changes, and the keyspace has them all
}

var errPastTarget = errors.New("the rest is not written yet")

// findResumePoint refuses a keyspace that is neither unused nor an earlier state of the source.
func (im *Importer) findResumePoint(ctx context.Context, h *history) (at resumePoint, err error) {
	existing, revision, err := im.target.Range(ctx, kv.Range{Interval: allKeys, CountOnly: true})
	if err != nil {
		return at, err
	}
	differs := advice.Refuse("name an unused one with --keyspace; `tagma keyspace delete` removes what an earlier import left",
		"the keyspace is not empty: it has %d keys and is at revision %d, which is not a state of the source "+
			"(an import cannot continue after another write, the expiry of an imported lease, or a compaction of the source)", existing.Count, revision)
	want, last, err := h.stateAt(ctx, revision)
	if err != nil {
		return at, err
	} else if revision > h.snapshot.Revision || int64(len(want)) != existing.Count {
		return at, differs
	}
	at.revision, at.whole = revision, revision == h.snapshot.Revision && len(last) > 0
	if len(want) == 0 && len(last) > 0 { // any emptied keyspace would match, so its last deletes have to
		list, _, err := im.target.RevisionsOf(ctx, last[0].KV.Mod, last[0].KV.Mod, client.Selection{Keys: kv.Interval{Key: last[0].KV.Key}})
		if errors.Is(err, kv.CodeCompacted) || err == nil && len(list) == 0 {
			err = differs
		}
		return at, err
	}
	err = im.target.Pages(ctx, kv.Range{Interval: allKeys, Revision: revision}, func(page kv.RangeReply, _ int64) error {
		for _, p := range page.KVs {
			if want[string(p.Key)] != versionOf(p) {
				return differs
			}
			if p.Lease != 0 {
				at.leases = append(at.leases, p.Lease)
			}
		}
		return nil
	})
	slices.Sort(at.leases)
	at.leases = slices.Compact(at.leases)
	return at, err
}

// stateAt returns the keys that an import has written at a revision, and its last events before.
func (h *history) stateAt(ctx context.Context, revision int64) (state map[string]version, last []kv.Event, err error) {
	state = map[string]version{}
	err = h.revisions(ctx, func(events []kv.Event) error {
		if events[0].KV.Mod > revision {
			return errPastTarget
		}
		for _, e := range events {
			if e.Deleted {
				delete(state, string(e.KV.Key))
			} else {
				state[string(e.KV.Key)] = versionOf(e.KV)
			}
		}
		last = events
		return nil
	})
	if errors.Is(err, errPastTarget) {
		err = nil
	}
	return state, last, err
}
