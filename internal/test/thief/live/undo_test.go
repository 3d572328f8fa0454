package live

import (
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/thief"
	"github.com/tagma-db/tagma/internal/tool/revert"
	"github.com/tagma-db/tagma/kv"
)

// undo is the part of a scene that follows the attack.
type undo struct {
	*scene
	at     time.Time         // before the theft
	honest map[ownWrite]bool // since then
}

type ownWrite struct {
	keyspace string
	revision int64
}

// prepareUndo returns once a second has begun that follows all writes so far. The nodes share this computer's clock.
func (s *scene) prepareUndo() undo {
	at := time.Now().Truncate(time.Second).Add(time.Second)
	<-time.After(time.Until(at))
	testcluster.Await(s, func() error { _, err := s.owner.MomentAt(s.Context(), at); return err })
	return undo{s, at, map[ownWrite]bool{}}
}

// check lets the owner and the thief write in turns. It then requires that every change names its writer,
// and that a revert of the revoked key gives each key its earlier value or lists it, and loses no write of the owner.
func (u undo) check() {
	u.writeHonestly()
	u.attackRaw()
	u.writeHonestly()
	u.cluster.Submit(testcluster.Admin(u, u.cluster.Options), &directory.RevokeClient{Key: u.thief.Client.Key, Name: u.thief.Client.Name})
	changes := map[string][]kv.Event{}
	for _, keyspace := range u.thief.Keyspaces {
		changes[keyspace] = u.namedChanges(keyspace)
	}
	for _, keyspace := range []string{u.main, u.other} {
		u.checkRevert(revert.Scope{Keyspace: keyspace}, nil, changes[keyspace])
	}
	for _, name := range []string{plainTable, dynamoTable} {
		table, err := u.owner.Table(u.Context(), name)
		u.must(err)
		var events []kv.Event
		for _, keyspace := range table.Keyspaces() {
			events = append(events, changes[keyspace]...)
		}
		if name == dynamoTable {
			events = slices.DeleteFunc(events, func(e kv.Event) bool { return !schema.Items.Contains(e.KV.Key) })
		}
		u.checkRevert(revert.Scope{Keyspace: u.main, Table: name}, table, events)
	}
}

// writeHonestly changes some keys of both keyspaces, and of the plain table.
func (u undo) writeHonestly() {
	for range 12 {
		keyspace, key := thief.Pick(u.thief, u.robbed[:3]...), u.thief.Key()
		if u.thief.IntN(4) > 0 {
			put := kv.Put{Key: key, Value: fmt.Append(nil, "honest ", len(u.honest))}
			u.honest[ownWrite{keyspace, u.own(keyspace, put).Revision}] = true
			continue
		}
		reply, revision, err := u.owner.Keyspace(keyspace).Delete(u.Context(), kv.DeleteRange{Interval: kv.Key(key)})
		if u.must(err); reply.Deleted > 0 {
			u.honest[ownWrite{keyspace, revision}] = true
		}
	}
}

// namedChanges returns the changes since the theft began, and requires that all but the owner's name the thief.
func (u undo) namedChanges(keyspace string) (events []kv.Event) {
	now := u.own(keyspace, kv.Barrier{Keys: thief.AllKeys}).Revision
	op := kv.Changes{From: kv.Position{Revision: u.before[keyspace].revision + 1}, To: now, PrevKV: true, Writers: true}
	u.must(u.owner.Keyspace(keyspace).ControlPlane().ChangePages(u.Context(), op, thief.AllKeys, func(page []kv.Event) error {
		events = append(events, page...)
		return nil
	}))
	for _, e := range events {
		want := u.thief.Client.Key
		if u.honest[ownWrite{keyspace, e.KV.Mod}] {
			want = u.owner.ControlPlane().Key()
		}
		if e.Writer == nil || e.Writer.Client != kv.WriterKey(want) {
			u.Fatalf("in %s, the change %+v names %+v, and not %s", keyspace, e, e.Writer, want)
		}
	}
	return events
}

// fate has the states of a key, as describe returns them.
type fate struct {
	untainted string // before the thief's first change; empty if it has made none
	honest    string // after the owner's last change, or before all changes
	present   string
}

func describe(pair *kv.KV) string {
	if pair == nil {
		return "missing"
	}
	return fmt.Sprintf("%q with lease %d", pair.Value, pair.Lease)
}

func (u undo) fates(events []kv.Event) map[string]fate {
	fates := map[string]fate{}
	for _, e := range events {
		f, seen := fates[string(e.KV.Key)]
		if !seen {
			f.honest = describe(e.Prev)
		}
		if f.present = describe(&e.KV); e.Deleted {
			f.present = describe(nil)
		}
		if e.Writer.Client != kv.WriterKey(u.thief.Client.Key) {
			f.honest = f.present
		} else if f.untainted == "" {
			f.untainted = f.honest
		}
		fates[string(e.KV.Key)] = f
	}
	return fates
}

func (u undo) checkRevert(scope revert.Scope, table *client.Table, events []kv.Event) {
	ctx, c := u.Context(), u.owner.Keyspace(scope.Keyspace)
	target, err := revert.Open(c, table, scope, scope.Table == dynamoTable)
	u.must(err)
	plan, err := target.Plan(ctx, "", revert.Span{At: u.at, By: revert.Author{Client: kv.WriterKey(u.thief.Client.Key)}}, func(int64) {})
	u.must(err)
	defer plan.Close()
	listed := map[string]revert.Reason{}
	counts, err := target.Run(ctx, plan, revert.Options{Write: true, Leased: true, Revoked: true, Report: func(r revert.Result) error {
		listed[string(r.Key)] = r.Reason
		return nil
	}})
	u.must(err)
	u.Logf("%s: %+v", scope, counts)
	read := c.Range
	if table != nil {
		read = table.Range
	}
	for key, f := range u.fates(events) {
		reply, _, err := read(ctx, kv.Range{Interval: kv.Key([]byte(key))})
		u.must(err)
		got, want := describe(nil), f.honest
		if len(reply.KVs) > 0 {
			got = describe(&reply.KVs[0])
		}
		if listed[key] == revert.LeaseEnded {
			want = f.present
		}
		needsListing := f.untainted != "" && got != f.untainted
		if got != want || needsListing != (listed[key] != "") {
			u.Errorf("in %s, %q is %s and listed as %q, after %+v", scope, key, got, listed[key], f)
		}
	}
}
