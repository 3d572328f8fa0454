package series

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// A series belongs to one cluster at a time. Whoever copies a foreign backup into it chooses that backup's
// number, so it could pass for the newest, and make a prune delete the real ones. But a restore or a rebuild
// also gives a cluster a new ID, and its scheduled backups must go on without anybody's help:
//
//  1. The new cluster's first backup finds that the newest one is of a cluster from which it descends.
//  2. It records both in the succession, a file that needs no decryption key, and copies everything.
//  3. Readers accept backups of several clusters only in the order of that file.
//
// A restored cluster may also be a copy whose original still runs, and only a later backup of the original shows that:
//
//  4. No cluster takes the series from one that has taken a backup since the restore.
//  5. A cluster may take the series back from those that came after it. They lose that right, and rule 4 keeps them out.
//  6. A prune keeps the newest backups of each cluster for returnPeriod, in case it does.
//
// For example, cluster A has written backups 1 to 30, and is restored as B. Backup 31 records "A, B". If A is gone,
// its backups expire. If A still runs, it adds backup 32 and records "A, B, A", and B cannot add backup 33.

const (
	successionFile   = "clusters"
	successionObject = recordsDir + "/" + successionFile
	successionMagic  = "tagma backup clusters 1\n"

	maxSuccession      = 1024 // clusters
	maxSuccessionBytes = 2 * maxSuccession * sha256.Size

	// returnPeriod outlasts the interval of a monthly schedule.
	returnPeriod = 32 * 24 * time.Hour

	// maxClustersNamed bounds the length of an error.
	maxClustersNamed = 4
)

// succession lists the clusters that have had a series, oldest first. One that has taken it back appears again.
type succession []wire.Digest

// Code implements codec.Value.
func (l *succession) Code(c *codec.Coder) {
	codec.List(c, l, maxSuccession, func(id *wire.Digest, c *codec.Coder) { codec.Hash(id, c) })
}

func (l succession) encode() []byte {
	raw := codec.Append([]byte(successionMagic), &l)
	sum := sha256.Sum256(raw)
	return append(raw, sum[:]...)
}

// decodeSuccession returns nil for a damaged file, which the next backup replaces.
func decodeSuccession(raw []byte) (l succession) {
	content, err := withoutChecksum(raw)
	body, isKnown := strings.CutPrefix(string(content), successionMagic)
	if err != nil || !isKnown || codec.Decode([]byte(body), &l) != nil {
		return nil
	}
	return l
}

// readSuccession fails only if the store does not return the file.
func (s Series) readSuccession() (succession, error) {
	raw, err := readAll(s.openBounded(successionObject, maxSuccessionBytes))
	if errors.Is(err, ErrInaccessible) {
		return nil, s.fileError(successionObject, err)
	}
	return decodeSuccession(raw), nil
}

// allows reports whether these clusters can have written to the series in this order.
func (l succession) allows(turns []wire.Digest) bool {
	for _, id := range turns {
		at := slices.Index(l, id)
		if at < 0 {
			return false
		}
		l = l[at+1:]
	}
	return true
}

// precedes reports whether a cluster had the series before another first had it.
func (l succession) precedes(id, other wire.Digest) bool {
	at := slices.Index(l, id)
	return at >= 0 && at < slices.Index(l, other)
}

// mayTakeBack reports whether a cluster precedes another, and no earlier one has taken the series back since its last turn.
func (l succession) mayTakeBack(id, from wire.Digest) bool {
	for _, later := range slices.Backward(l) {
		if later == id {
			return l.precedes(id, from)
		} else if l.precedes(later, id) {
			break
		}
	}
	return false
}

// authors says which clusters some backups are of.
type authors struct {
	turns   []wire.Digest             // oldest first, with one entry for neighbours of the same cluster
	backups map[wire.Digest][]string  // oldest first
	last    map[wire.Digest]time.Time // of the state in each cluster's newest backup
}

// readAuthors leaves out the backups whose index is damaged or unreadable.
func (s Series) readAuthors(names []string) (authors, error) {
	s.identities = nil // an outline has the cluster, and older backups may have other recipients
	var readable survey
	for _, name := range names {
		x, err := s.Index(name)
		if StoreFailed(err) {
			return authors{}, err
		}
		if err == nil {
			readable = append(readable, surveyed{name: name, index: x})
		}
	}
	return authorsOf(readable), nil
}

// authorsOf needs the index of each backup.
func authorsOf(backups survey) authors {
	a := authors{backups: map[wire.Digest][]string{}, last: map[wire.Digest]time.Time{}}
	for _, b := range backups {
		x := b.index
		a.turns = append(a.turns, x.Cluster)
		a.backups[x.Cluster] = append(a.backups[x.Cluster], b.name)
		a.last[x.Cluster] = time.UnixMilli(x.Time)
	}
	a.turns = slices.Compact(a.turns)
	return a
}

// RequireOneCluster fails if some of these backups are of different clusters, unless those have succeeded
// each other. Only the operator can tell which cluster the series belongs to.
func (s Series) RequireOneCluster(names []string) error {
	a, err := s.readAuthors(names)
	if err != nil {
		return err
	}
	return s.requireRelated(a)
}

// requireRelated is RequireOneCluster for backups that have been read.
func (s Series) requireRelated(a authors) error {
	if len(a.turns) < 2 {
		return nil
	}
	recorded, err := s.readSuccession()
	if err == nil && !recorded.allows(a.turns) {
		err = s.refuseMixed(a)
	}
	return err
}

// finalBackups returns the last backup of each cluster.
func (a authors) finalBackups() (final []string) {
	for _, own := range a.backups {
		final = append(final, own[len(own)-1])
	}
	return final
}

// reserved returns the newest backups of each cluster that may still be running. They are those that its own prune would keep
// beside its next backup, and at least its last.
func (a authors) reserved(keep int) (names []string) {
	for id, own := range a.backups {
		if now := a.last[a.turns[len(a.turns)-1]]; now.Sub(a.last[id]) < returnPeriod {
			names = append(names, own[max(0, len(own)-max(1, keep-1)):]...)
		}
	}
	return names
}

func (s Series) refuseMixed(a authors) error {
	var shares []string
	for i, id := range a.turns {
		if slices.Contains(a.turns[:i], id) || len(shares) == maxClustersNamed {
			continue
		}
		own := a.backups[id]
		share := fmt.Sprintf("%s is of cluster %s", own[0], id)
		if len(own) > 1 {
			share = fmt.Sprintf("%s and %d more are of cluster %s", own[0], len(own)-1, id)
		}
		shares = append(shares, share)
	}
	return advice.Refuse("compare the IDs in `tagma backup ls` with that of `tagma status`, and delete the foreign backups by name with `tagma backup prune`; to read one backup, add /NAME to the location",
		"%s holds backups of %d clusters, but a series belongs to one: %s", s, len(a.backups), strings.Join(shares, ", and "))
}

// Admit lets a cluster add backups, if it has written the newest one, takes the series back, or succeeds those that have written it.
// lineage has its ID, followed by those of the clusters from which it was restored or rebuilt. A backup with a later time
// than founded was taken while the cluster existed.
func (w *Writer) Admit(lineage []wire.Digest, founded time.Time) error {
	w.cluster = lineage[0]
	names, err := w.Names()
	if err != nil {
		return err
	}
	a, err := w.readAuthors(names)
	if err != nil || len(a.turns) == 0 || slices.Equal(a.turns, lineage[:1]) {
		return err
	}
	recorded, err := w.readSuccession()
	if StoreFailed(err) { // an unreadable file counts as lost
		return err
	}
	newest, turns := a.turns[len(a.turns)-1], slices.Compact(append(slices.Clone(a.turns), w.cluster))
	next, succeeds := recorded.extend(turns, lineage)
	running := slices.IndexFunc(a.turns, func(id wire.Digest) bool {
		return id != w.cluster && a.last[id].After(founded) && !recorded.mayTakeBack(w.cluster, id)
	})
	switch {
	case succeeds && newest != w.cluster && running >= 0:
		return advice.Refuse("name a new directory; if that cluster is gone for good, you can instead delete those backups by name with `tagma backup prune`",
			"%s belongs to cluster %s, which has taken backups since this cluster was restored at %s", w.Series, a.turns[running], founded.UTC().Format(time.RFC3339))
	case recorded.allows(turns):
		return nil
	case succeeds:
		return w.saveSuccession(next)
	case newest == w.cluster: // a foreign backup must not stop the cluster's own
		return nil
	case len(a.turns) > 1 && !recorded.allows(a.turns):
		return w.refuseMixed(a)
	}
	return advice.Refuse("name a new directory; only a cluster that was restored or rebuilt from that one, and is no rehearsal, continues its series",
		"%s has backups of cluster %s, and this is %s", w.Series, newest, w.cluster)
}

// extend returns a succession that allows turns, the last of which is the first cluster of lineage. That cluster must
// be recorded, descend from each of the others, or descend from one of their recorded family, as when the same backup is restored twice.
func (l succession) extend(turns, lineage []wire.Digest) (_ succession, ok bool) {
	own, earlier := lineage[0], turns[:len(turns)-1]
	sharesAncestor := slices.ContainsFunc(lineage[1:], func(id wire.Digest) bool { return slices.Contains(l, id) })
	if l.allows(earlier) && (sharesAncestor || slices.Contains(l, own)) {
		// The previous turn is not the last in l if an operator has deleted the backups that followed it.
		next := slices.Compact(slices.Concat(l, turns[max(0, len(turns)-2):]))
		return next[max(0, len(next)-maxSuccession):], true
	}
	for i, id := range earlier {
		hasReplacedOwn := l.allows([]wire.Digest{own, id})
		isRelated := slices.Contains(lineage, id) || sharesAncestor && slices.Contains(l, id)
		if !isRelated || hasReplacedOwn || slices.Contains(turns[i+1:], id) {
			return nil, false
		}
	}
	next := append(slices.DeleteFunc(slices.Clone(l), func(id wire.Digest) bool { return slices.Contains(turns, id) }), turns...)
	return next[max(0, len(next)-maxSuccession):], true
}

func (w *Writer) saveSuccession(l succession) error {
	staged, err := w.locked.Stage(writeAll(l.encode()))
	if err != nil {
		return err
	}
	return w.locked.Publish(recordsDir, map[string]Staged{successionFile: staged})
}
