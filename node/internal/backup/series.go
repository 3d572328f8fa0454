package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/node/internal/scratch"
	"github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

const (
	maxGenesisBytes = 64 << 20
	repairSeries    = "copy the files back, or use another backup of `tagma backup ls`"
	makeReadable    = "check the store and its permissions, retrieve any archived files, or name another backup"
)

// loadSeries yields the state of one backup of a series, or of the newest if name is empty.
func (r Reader) loadSeries(ctx context.Context, s series.Series, name, work string) (*workcopy.State, error) {
	if name == "" {
		names, err := s.Names()
		if err != nil {
			return nil, err
		} else if len(names) == 0 && !s.Exists() {
			return nil, advice.Wrap(series.ErrInaccessible, "check the prefix", "there is no backup at %s", s)
		} else if len(names) == 0 {
			return nil, advice.Refuse(workcopy.TakeAnotherBackup, "%s has no complete backup", s)
		}
		if err := s.RequireOneCluster(names); err != nil { // the newest may be a foreign one
			return nil, err
		}
		name = names[len(names)-1]
	}
	path := s.Path(name)
	index, err := s.Index(name)
	if err != nil {
		return nil, damaged(path, err)
	}
	var state *workcopy.State
	switch err = eachPart(index.Parts(), s.Present); {
	case err != nil:
	case index.Archive.Groups > 0:
		state, err = r.loadArchive(ctx, s, index, work)
	default:
		state, err = r.loadChains(ctx, s, index, path, work)
	}
	if err != nil {
		return nil, explainUnreadable(s, index, path, err)
	}
	if index.Cluster != state.Genesis.ID() || index.Time != state.Oldest() || index.Groups() != len(state.Parts) {
		return nil, advice.Refuse(workcopy.TakeAnotherBackup, "backup %s is invalid: its index describes another state than the certified one", path)
	}
	for _, x := range state.Survivors {
		x.Dir = path
	}
	state.Encrypted = s.Encrypted()
	return state, nil
}

// explainUnreadable replaces an error with the backup's damage, if it has any. A damaged part can
// cause any error before its end shows the damage.
func explainUnreadable(s series.Series, index *series.Index, path string, err error) error {
	return cmp.Or(damaged(path, note(s, checkParts(s, index.Parts()))), err)
}

// note tells the series' next backup and prune of damage, which may be nil. It returns the damage,
// and says so if it could not.
func note(s series.Series, damage error) error {
	if err := s.NoteDamage(damage); err != nil {
		cause, _ := advice.Split(err)
		return fmt.Errorf("%w (the next backup may not know that, so run `tagma backup ls --check` on the backup host: %s)", damage, cause)
	}
	return damage
}

// damaged explains an error in reading a backup's files, which may be nil.
func damaged(path string, err error) error {
	if err == nil || series.StoreFailed(err) {
		return err
	} else if errors.Is(err, series.ErrInaccessible) {
		return advice.Refuse(makeReadable, "backup %s cannot be read: %w", path, err)
	}
	return advice.Refuse(repairSeries, "backup %s is damaged: %w", path, err)
}

// loadChains yields the state of an incremental backup.
func (r Reader) loadChains(ctx context.Context, s series.Series, index *series.Index, path, work string) (*workcopy.State, error) {
	proof := &manifest{partial: index.Partial, fewCopies: r.FewCopies, needs: r.Needs, packed: &packedGroups{s, index, path, work}}
	// unpack hashes what it writes, but not the rows that an earlier use of work has left.
	if left, err := os.ReadDir(work); len(left) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		proof.trust = workcopy.Hashed
	}
	if err := codec.Decode(index.Manifest, &proof.groups); err != nil {
		return nil, invalidManifest(path, err)
	}
	if err := unpackRecords(s, index, work); err != nil {
		return nil, err
	}
	g, err := files.ReadGenesis(filepath.Join(work, files.GenesisFile))
	if err != nil {
		return nil, err
	}
	check, err := datadir.NewMachineCheck(work, r.Machine)
	if err != nil {
		return nil, err
	}
	check.Dir = path
	state, err := proof.load(ctx, g, check, work, work)
	if failed, ok := errors.AsType[unpackError](err); ok {
		return nil, failed.error
	}
	if err != nil {
		return nil, advice.Wrap(err, workcopy.TakeAnotherBackup, "backup %s is invalid: %v", path, err)
	}
	if r.Machine != nil {
		err = check.Refusal()
	}
	return state, err
}

// createSeries locks the series at a location, which it creates if necessary.
func createSeries(ctx context.Context, location string, encryptTo []string) (*series.Writer, error) {
	recipients, err := series.ParseRecipients(encryptTo)
	if err != nil {
		return nil, err
	}
	if _, name := series.Split(location); name != "" && series.IsURL(location) {
		return nil, advice.Usage("end the URL with another name", "%s has the form of a backup's name within a series", name)
	}
	s, err := series.Open(ctx, location)
	if err != nil {
		return nil, err
	}
	w, err := s.Create(recipients)
	return w, scratch.ExplainFull(err, location)
}

// explainFull is scratch.ExplainFull for a write to a series. The file that has failed may also be
// in the cache, or a temporary one for a bucket.
func explainFull(err error, location string) error {
	if file, ok := errors.AsType[*fs.PathError](err); ok && !strings.HasPrefix(file.Path, filepath.Clean(location)) {
		location = filepath.Dir(file.Path)
	}
	return scratch.ExplainFull(err, location)
}

// newIndex begins the index of a state.
func newIndex(s *workcopy.State) *series.Index {
	index := &series.Index{Cluster: s.Genesis.ID(), Time: s.Oldest()}
	index.SetLacking(s.Restoring)
	return index
}

// unpackRecords writes the genesis and the records of the machine.
func unpackRecords(s series.Series, index *series.Index, to string) error {
	genesis, err := s.Content(index.Genesis, maxGenesisBytes)
	if err != nil {
		return err
	}
	return cmp.Or(asowner.MkdirAll(to, 0o700), files.WriteFile(filepath.Join(to, files.GenesisFile), genesis, 0o644), machineid.WriteLabel(to, index.Machine))
}

// checkParts names every part that is missing or damaged.
func checkParts(s series.Series, parts []series.Part) error {
	return eachPart(parts, s.Check)
}

// eachPart returns the errors of check on one line.
func eachPart(parts []series.Part, check func(series.Part) error) error {
	var errs []any
	for _, p := range parts {
		if err := check(p); series.StoreFailed(err) {
			return err
		} else if err != nil {
			errs = append(errs, err)
		}
	}
	if errs == nil {
		return nil
	}
	return fmt.Errorf("%w"+strings.Repeat(", %w", len(errs)-1), errs...)
}

// Listed describes one backup of a series.
type Listed struct {
	Name    string
	Cluster wire.Digest
	Time    int64 // of its oldest group's state, in milliseconds since 1970
	Groups  int
	Bytes   int64 // of all the files that it needs
	Written int64 // bytes of those that it has added
	Damage  error // names its missing or damaged files
	Mixed   error // the same for all backups; unless it is nil, they are of several clusters
	Unnoted error // likewise; why the next backup may not know of the damage

	PartialTransactions bool // it was taken with AllowPartialTransactions
	UnfinishedRestore   bool // it lacks a keyspace or table that was being restored
	Encrypted           bool
}

// IsSeries reports whether dir holds a series of incremental backups.
func IsSeries(dir string) bool {
	s, err := series.Open(context.Background(), dir)
	return err == nil && s.Exists()
}

func existingSeries(ctx context.Context, dir string) (series.Series, error) {
	s, err := openSeries(ctx, dir)
	if err != nil {
		return s, err
	}
	if _, err := s.Names(); err != nil {
		return s, advice.Wrap(err, "name a directory that `tagma backup --incremental` has written", "cannot read the series: %v", err)
	} else if !s.Exists() {
		return s, advice.Refuse("name a directory that `tagma backup --incremental` has written", "%s is not a series of incremental backups", dir)
	}
	return s, nil
}

// List describes the backups of a series, oldest first. It looks at the size of every
// file, and reads those that were found corrupt before. With checksums it reads all that no verified
// backup needs, and notes their damage in the series.
func List(ctx context.Context, dir string, checksums bool, verified ...string) (list []Listed, err error) {
	s, err := existingSeries(ctx, dir)
	if err != nil {
		return nil, err
	}
	return listSeries(ctx, s, checksums, verified)
}

func listSeries(ctx context.Context, s series.Series, checksums bool, verified []string) (list []Listed, err error) {
	check, err := s.KnownDamage()
	if series.StoreFailed(err) { // a damaged ledger harms no backup, and the next one reports it
		return nil, err
	}
	checked := map[series.Part]error{}
	if checksums {
		check = s.Check
	}
	for _, name := range verified {
		if index, err := s.Index(name); err == nil { // the list reports an error
			for _, p := range index.Parts() {
				checked[p] = s.Present(p)
			}
		}
	}
	names, err := s.Names()
	for _, name := range names {
		b, failed := describe(ctx, s, name, check, checked)
		if failed != nil {
			return nil, failed
		}
		list = append(list, b)
	}
	if err == nil {
		list, names, err = withoutPruned(s, list, names)
	}
	var damage, withheld error
	for _, b := range list {
		if series.StoreFailed(b.Damage) {
			return nil, b.Damage
		} else if series.Withheld(b.Damage) { // the damage of the others is noted all the same
			withheld = cmp.Or(withheld, damaged(s.Path(b.Name), b.Damage))
		}
		damage = errors.Join(damage, b.Damage)
	}
	err = cmp.Or(err, markMixed(s, names, list)) // first, since a refused write ends the use of a bucket
	if unnoted := s.NoteDamage(damage); unnoted != nil {
		for i := range list {
			list[i].Unnoted = unnoted
		}
	}
	if withheld != nil {
		return nil, withheld
	}
	return list, err
}

// describe lists one backup. It checks the parts that are not in checked yet, and adds them.
func describe(ctx context.Context, s series.Series, name string, check func(series.Part) error, checked map[series.Part]error) (Listed, error) {
	index, err := s.Index(name)
	if err != nil {
		return Listed{Name: name, Damage: err, Encrypted: s.Encrypted()}, nil
	}
	b := Listed{Name: name, Cluster: index.Cluster, Time: index.Time, Groups: index.Groups(), Written: index.Written, PartialTransactions: index.Partial, UnfinishedRestore: index.Incomplete(), Encrypted: s.Encrypted()}
	var unchecked []series.Part
	for _, p := range index.Parts() {
		b.Bytes += p.Size
		if _, ok := checked[p]; !ok {
			checked[p], unchecked = nil, append(unchecked, p)
		}
	}
	results := make([]error, len(unchecked))
	err = jobs.Each(ctx, jobs.Checksum, len(unchecked), func(_ context.Context, i int) error {
		if results[i] = check(unchecked[i]); series.StoreFailed(results[i]) {
			return results[i]
		}
		return nil
	})
	if ctx.Err() != nil {
		return b, series.Interrupted(ctx, s.String())
	}
	for i, p := range unchecked {
		checked[p] = results[i]
	}
	b.Damage = eachPart(index.Parts(), func(p series.Part) error { return checked[p] })
	return b, err
}

// withoutPruned drops the backups that a prune has deleted while they were checked. A reader takes no lock.
// A prune deletes a backup before its files, so one that lacks a file and is still there is damaged.
func withoutPruned(s series.Series, list []Listed, names []string) ([]Listed, []string, error) {
	if !slices.ContainsFunc(list, func(b Listed) bool { return b.Damage != nil }) {
		return list, names, nil
	}
	left, err := s.Names()
	if err != nil {
		return list, names, err
	}
	pruned := func(name string) bool { return !slices.Contains(left, name) }
	return slices.DeleteFunc(list, func(b Listed) bool { return pruned(b.Name) }), slices.DeleteFunc(names, pruned), nil
}

// markMixed sets Listed.Mixed. It reads the indexes again only if their clusters differ.
func markMixed(s series.Series, names []string, list []Listed) error {
	clusters := map[wire.Digest]bool{}
	for _, b := range list {
		if b.Groups > 0 { // its index was read
			clusters[b.Cluster] = true
		}
	}
	if len(clusters) < 2 {
		return nil
	}
	mixed := s.RequireOneCluster(names)
	if errors.Is(mixed, series.ErrInaccessible) {
		return mixed
	}
	for i := range list {
		list[i].Mixed = mixed
	}
	return nil
}

// Prune deletes backups of a series, and the files that only they need.
func Prune(ctx context.Context, dir string, r series.Retention, dryRun bool) (p series.Pruned, err error) {
	s, err := existingSeries(ctx, dir)
	if err != nil {
		return p, err
	}
	if dryRun {
		return s.PreviewPrune(r)
	}
	w, err := s.Lock()
	if err != nil {
		return p, err
	}
	if !s.Offsite() {
		scratch.RemoveAbandoned(dir)
	}
	p, err = w.Prune(r)
	return p, errors.Join(err, w.Close())
}
