package s3

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/node/internal/series"
)

const (
	parallelRequests = 4
	deleteBatch      = 64 // parts that are deleted after one confirmation of the lock

	// markerObject is written after an index beside it, and deleted before it. Like a directory, it keeps
	// a backup listed whose index is lost, so that no command silently takes an older one for the newest.
	markerObject = "complete"
)

// writer is the series.Locked of a bucket. An object's name follows from its content, and S3
// cannot rename, so objects are staged in temporary files.
type writer struct {
	*lock
	visible atomic.Bool // a request that changes what readers see may have taken effect

	mu     sync.Mutex
	staged map[series.Staged]*os.File
}

func (b *bucket) Lock(...string) (series.Locked, error) {
	l, err := b.acquire()
	if err != nil {
		return nil, err
	}
	b.abortUploads("")
	return &writer{lock: l, staged: map[series.Staged]*os.File{}}, nil
}

func (w *writer) Stage(fill func(io.Writer) error) (series.Staged, error) {
	w.backingUp.Store(w.lock)
	f, err := os.CreateTemp("", "tagma-upload-")
	if err != nil {
		return "", err
	}
	_ = asowner.Remove(f.Name()) // so that a killed process leaves nothing; Close tries again
	w.mu.Lock()
	id := series.Staged(strconv.Itoa(len(w.staged)))
	w.staged[id] = f
	w.mu.Unlock()
	return id, fill(f)
}

func (w *writer) Publish(prefix string, objects map[string]series.Staged) error {
	if err := w.Confirm(); err != nil {
		return err
	}
	return w.each(slices.Sorted(maps.Keys(objects)), func(name string) error {
		f, object := w.staged[objects[name]], prefix+"/"+name
		size, err := f.Seek(0, io.SeekEnd)
		if err != nil {
			return err
		}
		content := io.NewSectionReader(f, 0, size)
		if series.IsPart(object) || series.IsRecord(object) {
			return w.upload(object, content)
		}
		if err := w.create(object, content); err != nil {
			return err
		}
		return w.mark(prefix)
	})
}

func (w *writer) mark(backup string) error {
	if err := w.upload(backup+"/"+markerObject, io.NewSectionReader(strings.NewReader("\n"), 0, 1)); err != nil {
		return unknown(err, w.Path(backup)+" was written, but could not be confirmed as complete")
	}
	return nil
}

// unmark deletes a backup's marker if it was listed, which changes nothing for readers of its index.
func (w *writer) unmark(backup string) error {
	marker := backup + "/" + markerObject
	if _, listed := (*w.sizes.Load())[marker]; !listed {
		return nil
	}
	return w.do("delete", marker, func() error { return w.remove(w.ctx, marker) })
}

// create writes an index. A writer that has lost the lock must not replace its successor's.
func (w *writer) create(name string, content *io.SectionReader) error {
	err := w.do("write", name, func() error { return w.noteEffect(w.put(w.ctx, name, content, ifAbsent)) })
	if errors.Is(err, errConflict) { // perhaps with an attempt whose reply was lost
		err = w.compare(name, content)
	}
	if err != nil && w.visible.Load() {
		return unknown(err, w.Path(name)+" may have been written")
	}
	return err
}

// noteEffect returns the error of a request, which may have taken effect unless it was refused.
func (w *writer) noteEffect(err error) error {
	if refusalIn(err).status != http.StatusForbidden && !errors.Is(err, errConflict) && !errors.Is(err, errNoConditions) {
		w.visible.Store(true)
	}
	return err
}

func (w *writer) Delete(names ...string) (err error) {
	for len(names) > 0 && err == nil {
		n := 1
		for n < min(len(names), deleteBatch) && series.IsPart(names[0]) && series.IsPart(names[n]) {
			n++
		}
		if err = w.Confirm(); err == nil {
			err = w.unmark(names[0])
		}
		if err == nil {
			err = w.each(w.objectsOf(names[:n]), func(name string) error {
				return w.do("delete", name, func() error { return w.noteEffect(w.remove(w.ctx, name)) })
			})
		}
		names = names[n:]
	}
	if err != nil && w.visible.Load() {
		return unknown(err, "the deletion in "+w.Path("")+" is unfinished")
	}
	return err
}

// objectsOf returns a batch of objects as it is, and for one prefix its objects as last listed, without the marker.
func (w *writer) objectsOf(batch []string) (objects []string) {
	if strings.Contains(batch[0], "/") {
		return batch
	}
	for name := range *w.sizes.Load() {
		if rest, ok := strings.CutPrefix(name, batch[0]+"/"); ok && rest != markerObject {
			objects = append(objects, name)
		}
	}
	return objects
}

// each leaves cancellation to the requests, which explain it.
func (b *bucket) each(names []string, do func(string) error) error {
	return jobs.Limited(context.WithoutCancel(b.ctx), parallelRequests, len(names), func(_ context.Context, i int) error { return do(names[i]) })
}

func (b *bucket) remove(ctx context.Context, name string) error {
	_, err := b.client.DeleteObject(ctx, &awss3.DeleteObjectInput{Bucket: &b.name, Key: b.key(name)})
	if refusalIn(err).code == noSuchKey {
		return nil
	}
	return err
}

func (w *writer) Close() error {
	w.backingUp.Store(nil)
	w.release()
	for _, f := range w.staged {
		_, _ = f.Close(), asowner.Remove(f.Name()) // its content is no longer needed
	}
	return nil
}
