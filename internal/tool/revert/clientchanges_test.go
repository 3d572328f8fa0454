package revert

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/disksort"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

var badKey, goodKey = kv.WriterKey{1}, kv.WriterKey{2}

// versions has each key's events, oldest first.
type versions map[string][]kv.Event

func (v versions) pairAt(key []byte, revision int64) (pair *kv.KV, _ error) {
	for _, e := range v[string(key)] {
		if e.KV.Mod <= revision {
			if pair = &e.KV; e.Deleted {
				pair = nil
			}
		}
	}
	return pair, nil
}

// randomWriters returns the events up to a revision, by a bad key with two users, a good key and an unknown one.
func randomWriters(dice *rand.Rand, last int64) (events []kv.Event, all versions) {
	writers := []kv.Writer{{Client: badKey, User: "ann"}, {Client: badKey, User: "ann"}, {Client: badKey}, {Client: goodKey, User: "ann"}, {}}
	all = versions{}
	for revision := int64(2); revision <= last; revision++ {
		key := fmt.Sprint("k", dice.IntN(40))
		e := kv.Event{KV: kv.KV{Key: []byte(key), Mod: revision}, Writer: &writers[dice.IntN(len(writers))]}
		prev, _ := all.pairAt(e.KV.Key, revision) // it never fails
		if e.Deleted = prev != nil && dice.IntN(3) == 0; !e.Deleted {
			e.KV.Value, e.KV.Lease, e.KV.Version = []byte("abc")[:1+dice.IntN(3)], dice.Int64N(2), 1
		}
		if prev != nil && !e.Deleted {
			e.KV.Version += prev.Version
		}
		events, all[key] = append(events, e), append(all[key], e)
	}
	return events, all
}

// wantedEntry looks at all of a key's versions at once.
func (v versions) wantedEntry(key string, b bounds, by Author) *entry {
	events := v[key]
	own := func(e kv.Event) bool {
		return e.KV.Mod > b.from.Revision && e.KV.Mod <= b.until.Revision && by.made(e.Writer)
	}
	stateBefore := func(i int) *kv.KV {
		if i == 0 || events[i-1].Deleted {
			return nil
		}
		return &events[i-1].KV
	}
	first, streak := slices.IndexFunc(events, own), len(events)
	if first < 0 {
		return nil
	}
	for streak > 0 && own(events[streak-1]) {
		streak--
	}
	present, old, changed := stateOf(stateBefore(len(events))), stateBefore(streak), events[len(events)-1].KV.Mod
	e := &entry{Key: []byte(key), Missing: !present.Exists, Lease: present.Lease, Changed: changed, Planned: b.now.Revision,
		Later: changed > b.until.Revision}
	if stateOf(old) == present {
		old, e.Overwritten = stateBefore(first), !e.Later
	}
	e.Interleaved = stateOf(old) != stateOf(stateBefore(first))
	if old != nil {
		e.Old = &oldValue{old.Value, old.Lease}
	}
	if stateOf(old) == present {
		return nil
	}
	return e
}

func TestEntriesUndoOneClientWithAnyMemory(t *testing.T) {
	dir, kinds := t.TempDir(), map[[3]bool]bool{}
	for seed := range uint64(120) {
		dice := rand.New(rand.NewPCG(seed, 0))
		b, by := atRevisions(50, min(150+dice.Int64N(200), 250), 250), Author{Client: badKey, User: []byte("ann")[:3*dice.IntN(2)]}
		events, all := randomWriters(dice, b.now.Revision)
		var got, want []*entry
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if e := all.wantedEntry(key, b, by); e != nil {
				want, kinds[[3]bool{e.Later, e.Overwritten, e.Interleaved}] = append(want, e), true
			}
		}
		changed := newClientChanges(b, by, dir)
		changed.limit = []int{1, 3 * disksort.KeyOverhead, 20 * disksort.KeyOverhead, keyMemory}[seed%4]
		old := oldValues{read: all.pairAt, write: func(e *entry) error {
			got = append(got, e)
			return nil
		}}
		var err error
		for i := range events {
			err = errors.Join(err, changed.add(&events[i]))
		}
		err = errors.Join(err, changed.each(old.add), old.flush())
		changed.close()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: the plan is\n%s\nwant\n%s(%v)", seed, encodePlan(t, header{}, got...), encodePlan(t, header{}, want...), err)
		}
		h := header{Format: format, Span: Span{By: by}}
		if read, entries, err := decodePlan(encodePlan(t, h, got...)); err != nil || !read.Repeats(h.Span) || !reflect.DeepEqual(entries, got) {
			t.Fatalf("seed %d: the plan is read back as %+v (%v)", seed, read, err)
		}
	}
	if len(kinds) != 4 {
		t.Errorf("the seeds have only the entries %v", kinds)
	}
}

func TestChangesOfOthersTakeNoMemory(t *testing.T) {
	changed := newClientChanges(atRevisions(1, 2, 2), Author{Client: badKey}, t.TempDir())
	defer changed.close()
	changed.limit = 1
	for i := range 100 {
		key := fmt.Append(nil, i)
		err := changed.add(&kv.Event{KV: kv.KV{Key: key, Mod: 2}, Writer: &kv.Writer{Client: goodKey}})
		if err != nil || changed.keys.Get(key) != nil || changed.keys.Spilled() {
			t.Fatalf("key %s is kept (%v)", key, err)
		}
	}
}

func TestReplacedVersionThatIsMissingIsNoNewKey(t *testing.T) {
	old := replaced{Revision: 2, Exists: true}
	k := touchedKey{key: []byte("k"), streaks: streaks{Touched: true, BeforeFirst: old, BeforeLast: old, Present: state{Exists: true}}}
	if e, err := k.entry(versions{}.pairAt); !errors.Is(err, kv.CodeCompacted) {
		t.Errorf("the entry is %+v (%v)", e, err)
	}
}

func TestPartFromBeforeTheUpgradeNamesNobody(t *testing.T) {
	for cause, want := range map[kv.Cause]int64{kv.CauseClient: 2, kv.CauseLeaseExpired: 0} {
		changed := newClientChanges(atRevisions(1, 2, 2), Author{Client: badKey}, t.TempDir())
		err := changed.add(&kv.Event{KV: kv.KV{Key: []byte("k"), Mod: 2}, Writer: &kv.Writer{Cause: cause}})
		changed.close()
		if err != nil || changed.unnamed != want {
			t.Errorf("with the cause %v, the last change without a writer is %d (%v)", cause, changed.unnamed, err)
		}
	}
}

func TestPlanIsRepeatedOnlyForItsAuthor(t *testing.T) {
	authors := []Author{{}, {Client: badKey}, {Client: goodKey}, {Client: badKey, User: []byte("ann")}}
	for i, asked := range authors {
		for j, planned := range authors {
			if got := (Span{By: asked}).Repeats(Span{By: planned}); got != (i == j) {
				t.Errorf("for %v and a plan of %v, got %v", asked, planned, got)
			}
		}
	}
}

func TestClientIsFoundByNameOrKey(t *testing.T) {
	var known directory.KnownClients
	for i, name := range []string{"stolen", "app", "app"} {
		known = append(known, directory.KnownClient{NamedKey: directory.NamedKey{Key: auth.PublicKey{byte(i + 1)}, Name: name}, Former: i < 2})
	}
	stolen, app, foreign := Client{badKey, "stolen", true}, Client{kv.WriterKey{3}, "app", false}, Client{Key: kv.WriterKey{9}}
	found := map[string]Client{"stolen": stolen, known[0].Key.String(): stolen, app.Key.String(): app, foreign.Key.String(): foreign}
	for given, want := range found {
		if got, err := FindClient(known, given); err != nil || got != want {
			t.Errorf("%s gives %+v (%v)", given, got, err)
		}
	}
	const unknown = "no client key is known"
	refused := map[string]string{"app": goodKey.String() + " (revoked), " + app.Key.String(), "nobody": unknown,
		kv.WriterKey{}.String(): unknown, badKey.String()[:16]: unknown}
	for given, want := range refused {
		if got, err := FindClient(known, given); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %+v (%v)", given, got, err)
		}
	}
}
