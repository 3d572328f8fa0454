package node

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// filings bounds the items that wait for the disk; what comes above is kept in
// memory only.
const filings = 64

// filer writes evidence beside the loop, so that no vote waits for it. Nor does
// a start depend on it: what is damaged is removed, what is lost is lost.
type filer struct {
	files *storage.Files
	log   *slog.Logger
	jobs  chan filing // capacity filings
	done  chan struct{}
}

// filing is files to remove, and then one to write unless its name is empty.
type filing struct {
	remove []string
	name   string
	data   []byte
}

// newFiler returns a filer whose caller has to start run.
func newFiler(files *storage.Files, log *slog.Logger) *filer {
	return &filer{files: files, log: log, jobs: make(chan filing, filings), done: make(chan struct{})}
}

// openFiler opens the folder and returns what is in it and holds, at most what a
// Book takes. It removes the rest.
func openFiler(fsys storage.FS, dir string, opener *message.Opener, cfg *message.Config, s *directory.Snapshot, log *slog.Logger) (*filer, []*message.Evidence, error) {
	files, err := storage.OpenFiles(fsys, filepath.Join(dir, datadir.EvidenceDir))
	if err != nil {
		return nil, nil, err
	}
	f := newFiler(files, log)
	var known []*message.Evidence
	book := message.NewBook(cfg)
	err = files.Each(message.MaxEvidence+1, func(name string, data []byte) {
		e, err := message.DecodeEvidence(data)
		if err == nil && e.Charge.Signed() {
			err = opener.Verify(e)
		} else if err == nil && !stays(cfg, e) {
			err = errors.New("the accused member was replaced")
		}
		if err != nil || fileName(e.ID()) != name || !book.Wants(e) {
			logRemoval(log, name, data, err, cfg, s)
			f.remove(name)
			return
		}
		for _, d := range book.Add(e) {
			f.remove(fileName(d))
		}
		known = append(known, e)
	})
	if err != nil {
		return nil, nil, err
	}
	go f.run()
	return f, known, nil
}

// logRemoval says why a file is of no use to the group. It warns unless a conviction has made the file needless.
func logRemoval(log *slog.Logger, name string, data []byte, cause error, cfg *message.Config, s *directory.Snapshot) {
	key, sound := formerAccused(name, data, cfg)
	switch {
	case !sound:
		log.Warn("removed an invalid evidence file", "file", name, "error", cause)
	case slices.ContainsFunc(s.Convictions(), func(x *directory.Conviction) bool { return x.Key == key }):
		log.Info("removed evidence against a former member; the cluster keeps the proof that convicted it", "file", name, "key", key.String())
	default:
		log.Warn("removed evidence against a former member, of which this node knows no conviction", "file", name, "key", key.String())
	}
}

// formerAccused returns the key that a file accuses, if the file's only fault is that this key has lost its seat.
func formerAccused(name string, data []byte, cfg *message.Config) (key auth.PublicKey, sound bool) {
	e, err := message.DecodeEvidence(data)
	if err != nil || fileName(e.ID()) != name || stays(cfg, e) {
		return key, false
	}
	old := cfg.At(e.Frames[0].Epoch)
	if old == nil || e.Culprit < 0 || e.Culprit >= len(old.Members) {
		return key, false
	}
	return old.Members[e.Culprit], !e.Charge.Signed() || message.NewOpener(old, auth.Ed25519{}).Verify(e) == nil
}

// stays reports whether whom an item accuses is the member that it was when this node saw it.
func stays(cfg *message.Config, e *message.Evidence) bool {
	return len(e.Frames) == 0 || cfg.Stays(cfg.At(e.Frames[0].Epoch), e.Culprit)
}

func fileName(id wire.Digest) string { return hex.EncodeToString(id[:]) }

// record takes an item that was filed, and does not block.
func (f *filer) record(e *message.Evidence, dropped []wire.Digest) {
	job := filing{name: fileName(e.ID()), data: e.Encode()}
	for _, d := range dropped {
		job.remove = append(job.remove, fileName(d))
	}
	if !f.submit(job) {
		f.log.Warn("evidence is kept in memory only: the disk is slow", "replica", e.Culprit, "charge", e.Charge.String())
	}
}

// submit reports whether the queue has taken a job.
func (f *filer) submit(job filing) bool {
	select {
	case f.jobs <- job:
		return true
	default:
		return false
	}
}

func (f *filer) run() {
	defer close(f.done)
	for job := range f.jobs {
		for _, name := range job.remove {
			f.remove(name)
		}
		if job.name == "" {
			continue
		}
		if err := f.files.Write(job.name, job.data); err != nil {
			f.log.Warn("evidence is kept in memory only", "error", err)
		}
	}
}

func (f *filer) remove(name string) {
	if err := f.files.Remove(name); err != nil {
		f.log.Warn("cannot remove evidence", "error", err)
	}
}

// close ends the filer once all that was recorded is written.
func (f *filer) close() {
	close(f.jobs)
	<-f.done
}

// record keeps an item of the replica's evidence pool, and makes an accusation of a signed one.
// An accusation needs a directory, which alone can end it.
func (r *replica) record(e *message.Evidence, dropped []wire.Digest) {
	if r.filer != nil {
		r.filer.record(e, dropped)
	}
	dir := r.node.folder.Directory
	if !e.Charge.Signed() || dir.Version == 0 {
		return
	}
	if p := directory.NewLieProof(e, r.cfg); p != nil && dir.NodeOf(p.Accused()) != nil {
		_, wall := r.node.readClocks()
		r.node.accusations.add(dir, dir.NodeOf(p.Accused()), p.Accused(), e, wall)
	}
}
