package series

import (
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func TestForeignBackupStopsRetentionWhereverItIs(t *testing.T) {
	for position := range 3 {
		f, foreign := newFixture(t, 10), ""
		for i := range 3 {
			x := must(f.backUp(f.Series))
			if i != position {
				continue
			}
			x.Cluster = wire.Digest{1}
			w := must(f.Lock())
			must(0, w.locked.Delete(must(f.Names())[i]))
			foreign = must(w.Commit(x))
			must(0, w.Close())
		}
		for _, r := range []Retention{{Keep: 1}, {KeepDaily: 1}} {
			if _, err := prune(f.Series, r); err == nil || !strings.Contains(err.Error(), foreign+" is of cluster") || len(must(f.Names())) != 3 {
				t.Fatalf("%+v beside %s gives %v", r, foreign, err)
			}
		}
		if p := must(prune(f.Series, Retention{Keep: 2, Delete: []string{foreign}})); p.Kept != 2 || len(p.Deleted) != 1 {
			t.Errorf("naming %s gives %+v", foreign, p)
		}
	}
}

func TestForeignCheckNeedsNoIdentityOfOlderBackups(t *testing.T) {
	f := newEncrypted(t, 10)
	_, _, _ = f.add()
	f.identity = classicIdentity()
	_, _, _ = f.add()
	if err := f.reader().RequireOneCluster(must(f.Names())); err != nil {
		t.Errorf("after a change of recipients: %v", err)
	}
}

// addAs takes a backup in the name of the first cluster of a lineage, which has one letter for each. All were founded at time 0.
func (f *fixture) addAs(lineage string) error {
	var ids []wire.Digest
	for _, letter := range []byte(lineage) {
		ids = append(ids, wire.Digest{letter})
	}
	w := must(f.Create(Recipients{}))
	defer func() { must(0, w.Close()) }()
	if err := w.Admit(ids, time.UnixMilli(0)); err != nil {
		return err
	}
	must(w.Commit(&Index{Cluster: ids[0], Time: f.time, Genesis: must(w.Put([]byte(lineage)))}))
	return nil
}

// In a story, the backups after "+" are later than all restores, "-" deletes all but the newest, and "<" deletes the newest.
func TestSeriesPassesOnlyToSuccessors(t *testing.T) {
	for story, lastIsAdmitted := range map[string]bool{
		"A BA BA":         true,  // a rebuild
		"A BA CBA":        true,  // two of them
		"A CBA":           true,  // two, without a backup in between
		"A BA CA":         true,  // the same backup is restored twice
		"A B":             false, // a stranger, or a rehearsal
		"A BA DC":         false,
		"A BA - CA":       true,
		"A + BA BA":       true,
		"A + A BA":        false, // the original has outlived the restore
		"A + BA A":        true,  // it comes second
		"A + BA - A":      true,  // also once its backups are gone
		"A + BA A BA":     false,
		"A + BA A - BA":   false,
		"A BA A CA":       true, // it is restored again later
		"A BA + CA BA":    true,
		"A BA + CA BA CA": false,

		"A BA A + CA - BA":       false, // a copy that has lost the series does not get it from the original's successor
		"A BA A < BA + CBA BA":   true,  // unless the operator has given it back
		"A BA A < - BA + CBA BA": true,
	} {
		f, steps := newFixture(t, 1), strings.Fields(story)
		for i, lineage := range steps {
			switch lineage {
			case "-":
				names := must(f.Names())
				must(prune(f.Series, Retention{Delete: names[:len(names)-1]}))
			case "<":
				names := must(f.Names())
				must(prune(f.Series, Retention{Delete: names[len(names)-1:]}))
			case "+":
				f.time++
			default:
				if err := f.addAs(lineage); (err == nil) != (lastIsAdmitted || i < len(steps)-1) {
					t.Errorf("%s: step %d gives %v", story, i, err)
				}
			}
		}
		if err := f.RequireOneCluster(must(f.Names())); err != nil {
			t.Errorf("%s: %v", story, err)
		}
	}
}

func TestSuccessionAllowsNoOlderClusterAtTheEnd(t *testing.T) {
	f := newFixture(t, 1)
	must(0, errors.Join(f.addAs("A"), f.addAs("BA")))
	w := must(f.Lock())
	copied := must(w.Commit(must(f.Index(must(f.Names())[0]))))
	must(0, w.Close())
	for _, err := range []error{f.RequireOneCluster(must(f.Names())), f.addAs("BA")} {
		if err == nil || !strings.Contains(err.Error(), "holds backups of 2 clusters") {
			t.Errorf("with %s, a copy of the old cluster's backup: %v", copied, err)
		}
	}
}

func TestNextBackupReplacesALostSuccession(t *testing.T) {
	f := newFixture(t, 1)
	must(0, errors.Join(f.addAs("A"), f.addAs("BA")))
	w := must(f.Lock())
	must(0, errors.Join(w.locked.Delete(successionObject), w.Close()))
	if f.RequireOneCluster(must(f.Names())) == nil {
		t.Error("nothing says that the clusters belong together, but the series is accepted")
	}
	if err := errors.Join(f.addAs("BA"), f.RequireOneCluster(must(f.Names()))); err != nil {
		t.Error(err)
	}
}

func TestLastBackupOfAnEarlierClusterStaysLikeADailyOne(t *testing.T) {
	f := newFixture(t, 1)
	must(0, errors.Join(f.addAs("A"), f.addAs("A"), f.addAs("BA"), f.addAs("BA")))
	last := must(f.Names())[1]
	if p := must(prune(f.Series, Retention{Keep: 1, KeepDaily: 2})); slices.Contains(p.Deleted, last) || len(p.Deleted) == 0 {
		t.Errorf("%s must stay: %+v", last, p)
	}
	names := []string{"1-0301T01", "2-0301T02", "3-0302T01"}
	if expired := (Retention{KeepDaily: 1}).expired(names, names[0]); !slices.Equal(expired, names[:2]) {
		t.Errorf("once its day has expired, %v go", expired)
	}
}

func TestNewestBackupsOfAClusterStayWhileItMayReturn(t *testing.T) {
	f := newFixture(t, 1)
	for lineage := range strings.FieldsSeq("A A A BA BA BA") {
		must(0, f.addAs(lineage))
	}
	names := must(f.Names())
	if p := must(prune(f.Series, Retention{Keep: 3})); !slices.Equal(p.Deleted, names[:1]) {
		t.Errorf("at first, %v go", p.Deleted)
	}
	f.time += returnPeriod.Milliseconds()
	must(0, f.addAs("BA"))
	if p := must(prune(f.Series, Retention{Keep: 3})); !slices.Equal(p.Deleted, names[1:4]) {
		t.Errorf("in the end, %v go", p.Deleted)
	}
}

func TestNoRetentionDeletesTheLastBackupOfAClusterThatMayReturn(t *testing.T) {
	f := newFixture(t, 1)
	must(0, f.addAs("A"))
	f.time += (48 * time.Hour).Milliseconds()
	must(0, f.addAs("BA"))
	for _, r := range []Retention{{Keep: 1}, {KeepDaily: 1}} {
		if p := must(prune(f.Series, r)); len(p.Deleted) > 0 {
			t.Errorf("with %+v, %v go", r, p.Deleted)
		}
	}
}

// v0.6 admitted a successor although the old cluster had taken a backup since the restore.
func TestClusterKeepsASeriesThatItHasTaken(t *testing.T) {
	f := newFixture(t, 1)
	f.time++
	must(0, f.addAs("A"))
	w := must(f.Create(Recipients{}))
	must(0, w.saveSuccession(succession{{'A'}, {'B'}}))
	must(w.Commit(&Index{Cluster: wire.Digest{'B'}, Time: f.time, Genesis: must(w.Put([]byte("BA")))}))
	must(0, w.Close())
	if err := f.addAs("BA"); err != nil {
		t.Error(err)
	}
}

func TestSuccessorBuildsOnNoCacheOfTheEarlierCluster(t *testing.T) {
	f := newEncrypted(t, 1)
	_, earlier, _ := f.add()
	w := must(f.Create(f.recipients()))
	must(0, w.Admit([]wire.Digest{{1}, earlier.Cluster}, time.UnixMilli(earlier.Time)))
	cache := must(w.OpenCache(f.cache))
	if chains, err := cache.Recall(); err == nil {
		t.Errorf("it recalls %d chains", len(chains))
	}
	must(0, errors.Join(cache.Close(), w.Close()))
}

func FuzzSuccession(f *testing.F) {
	raw := succession{{1}, {2}}.encode()
	f.Add(raw[:len(raw)-sha256.Size])
	f.Fuzz(func(t *testing.T, body []byte) {
		var l succession
		allocs.Decoder(t, allocs.Default, body, func(b []byte) {
			sum := sha256.Sum256(b)
			l = decodeSuccession(slices.Concat(b, sum[:]))
		})
		if again := decodeSuccession(l.encode()); !slices.Equal(again, l) {
			t.Errorf("%v became %v", l, again)
		}
	})
}
