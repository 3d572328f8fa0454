package etcdmigrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// batchBytes is the size at which a kv.Replay of several revisions is sent.
const batchBytes = 512 << 10

// Importer writes an etcd's revisions into one keyspace: first Restore, then optionally Follow.
type Importer struct {
	// Progress, if set, is called after each write.
	Progress func()
	Auth     AuthOptions
	// Finish accepts a keyspace that already holds all of the snapshot. It may be an import that
	// lacks only its last steps, or the snapshot's own origin, whose history those would compact.
	Finish bool

	authReport *AuthReport
	marked     bool // the keyspace has importRole

	target  *client.Client
	planner *planner
	leases  leaseKeeper
	mark    leaseKeeper     // of importmark.Lease, during Follow
	ttls    map[int64]int64 // seconds, of the leases that keys are attached to when written

	batch     []kv.Event // whole revisions not yet written, ascending; at most maxReplayBytes
	batchSize int
	revision  int64
	changes   int
}

// NewImporter returns an importer into the client's keyspace. Close it before the client.
func NewImporter(target *client.Client) *Importer {
	im := &Importer{target: target}
	im.leases = leaseKeeper{im, map[int64]keptLease{}}
	im.mark = leaseKeeper{im, map[int64]keptLease{}}
	return im
}

// Revision is the last revision written.
func (im *Importer) Revision() int64 { return im.revision }

// Changes is the number of puts and deletes written.
func (im *Importer) Changes() int { return im.changes }

// Close stops the keep-alives. Imported leases then expire unless their owners renew them.
func (im *Importer) Close() {
	for id := range im.leases.kept {
		im.leases.release(id)
	}
}

// Restore writes a snapshot into an empty keyspace, after checking all of it, or continues
// an interrupted import. With skipHistory it writes only the current keys, as if the source
// had just been compacted.
func (im *Importer) Restore(ctx context.Context, s *Snapshot, skipHistory bool) error {
	floor := s.Compacted
	if skipHistory {
		floor = s.Revision
	}
	h, start, err := im.prepare(ctx, s, floor)
	if err != nil {
		return fmt.Errorf("nothing was imported: %w", err)
	}
	im.revision = start
	if err := im.restoreAccess(ctx, s); err != nil {
		return fmt.Errorf("no keys were imported: %w", err)
	}
	err = h.revisions(ctx, func(events []kv.Event) error {
		if events[0].KV.Mod > start {
			return im.add(ctx, events)
		}
		_, err := im.planner.next(events, im.ttls)
		return err
	})
	if err == nil {
		err = im.flush(ctx, s.Revision)
	}
	if err == nil {
		err = im.leases.mirror(ctx, s.Leases, im.planner.keysOf)
	}
	if err == nil && floor > 0 {
		err = im.execute(ctx, kv.Compact{Revision: floor}, kv.CodeCompacted)
	}
	if err == nil {
		err = im.finishAccess(ctx)
	}
	return im.incomplete(err)
}

// prepare checks the snapshot and the keyspace, and returns the revision after which to write.
func (im *Importer) prepare(ctx context.Context, s *Snapshot, floor int64) (h *history, start int64, err error) {
	limits, err := im.target.Limits(ctx)
	if err != nil {
		return nil, 0, err
	}
	im.planner = newPlanner(limits)
	if h, err = readHistory(ctx, s, floor, limits); err != nil {
		return nil, 0, err
	}
	if err := im.resumeLogin(ctx, s); err != nil {
		return nil, 0, err
	}
	if err := im.target.ControlPlane().RequireErase(ctx); err != nil { // leases precede the first kv.Replay
		return nil, 0, err
	}
	at, err := im.findResumePoint(ctx, h)
	if err != nil {
		return nil, 0, err
	}
	if at.whole && !im.Finish {
		return nil, 0, advice.Refuse("name an unused one with --keyspace; if an interrupted import wrote it, add --finish, which discards the history that the snapshot lacks",
			"the keyspace is not empty: it already holds all keys of the snapshot, at revision %d", at.revision)
	}
	for _, id := range at.leases {
		im.leases.renew(id)
	}
	return h, at.revision, im.check(ctx, h)
}

// incomplete adds to an error that the keyspace may be partly filled.
func (im *Importer) incomplete(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the import stopped after revision %d, and running it again continues there: %w", im.revision, err)
}

// check plans the whole history without writing, and sets im.ttls.
func (im *Importer) check(ctx context.Context, h *history) (err error) {
	// An expired lease is not in the file. If its revocation has to be repeated, its keys
	// must be attached to it, and a second pass checks that they can be.
	im.ttls = maps.Clone(h.snapshot.Leases)
	for again := true; again && err == nil; {
		again = false
		p := newPlanner(h.limits)
		err = h.revisions(ctx, func(events []kv.Event) error {
			s, err := p.next(events, im.ttls)
			if s.ended != 0 && im.ttls[s.ended] <= 0 {
				im.ttls[s.ended], again = expiredTTL, true
			}
			return err
		})
	}
	return err
}

// add writes one revision, or adds it to the batch.
func (im *Importer) add(ctx context.Context, events []kv.Event) error {
	s, err := im.planner.next(events, im.ttls)
	if err != nil {
		return err
	}
	revision, size := events[0].KV.Mod, replaySize(events...)
	for id := range s.leases {
		if err := im.leases.keep(ctx, id, im.ttls[id]); err != nil {
			return err
		}
	}
	if im.batchSize+size > batchBytes || len(im.batch)+len(events) > im.planner.limits.ReplayEvents() {
		if err := im.flush(ctx, revision-1); err != nil {
			return err
		}
	}
	if s.op == nil {
		im.batch, im.batchSize = append(im.batch, s.events...), im.batchSize+size
		return nil
	}
	if revoke, ok := s.op.(kv.Revoke); ok {
		defer im.leases.release(revoke.ID)
	}
	return im.write(ctx, s.op, revision, len(events))
}

// flush writes the batch and advances the keyspace to a revision.
func (im *Importer) flush(ctx context.Context, revision int64) error {
	events := im.batch
	if len(events) == 0 && revision == im.revision {
		return nil // it would need space for nothing
	}
	im.batch, im.batchSize = nil, 0
	return im.write(ctx, kv.Replay{Events: events, Revision: revision}, revision, len(events))
}

func (im *Importer) write(ctx context.Context, op kv.Op, revision int64, changes int) error {
	result, err := im.send(ctx, op)
	if errors.Is(err, kv.CodeOldRevision) || err == nil && result.Revision != revision {
		return advice.Refuse("let no other client write to it during the import",
			"the keyspace moved to revision %d by itself: another client wrote to it, or a lease expired during an outage", result.Revision)
	} else if err != nil {
		return err
	}
	im.revision, im.changes = revision, im.changes+changes
	im.progress()
	return nil
}

// execute is for writes that make no revision. It takes the listed refusals for success.
func (im *Importer) execute(ctx context.Context, op kv.Op, harmless ...kv.Code) error {
	result, err := im.send(ctx, op)
	if err != nil && !slices.Contains(harmless, result.Code) {
		return err
	}
	im.progress()
	return nil
}

// send starts no write after an interruption, because its outcome would be unknown.
func (im *Importer) send(ctx context.Context, op kv.Op) (kv.Result, error) {
	if err := ctx.Err(); err != nil {
		return kv.Result{}, err
	}
	return im.target.Execute(ctx, op)
}

func (im *Importer) progress() {
	if im.Progress != nil {
		im.Progress()
	}
}
