package series

import (
	"context"
	"errors"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// OpenBucket returns the store at a URL, which works until ctx ends, and the address of its server.
// Package s3 sets it, so that other programs need not link an S3 client.
var OpenBucket = func(context.Context, string) (_ Store, endpoint string, _ error) {
	return nil, "", advice.Wrap(ErrInaccessible, `add import _ "github.com/tagma-db/tagma/node/s3" to it`, "this program cannot use object storage")
}

var (
	urlScheme = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9]+://`)

	// urlLike matches such locations as s3:/bucket, s3:bucket and s3//bucket, also after a space.
	// Taken for a directory, they would leave on this host a backup that is believed to be off-site.
	urlLike = regexp.MustCompile(`(?i)^["'\s]*(s3:|s3//|[a-z][a-z0-9+]+:/)`)
)

// IsURL reports whether a location is meant to name object storage instead of a directory.
func IsURL(location string) bool { return urlLike.MatchString(location) }

// Open returns the series in a directory or at a URL. It need not exist, and can be read until ctx ends.
func Open(ctx context.Context, location string) (s Series, err error) {
	if !IsURL(location) {
		s = InDir(storage.Disk(), filepath.Clean(location))
		s.store = interruptible{s.store, ctx}
	} else if !urlScheme.MatchString(location) { // the error does not repeat it, because it may have a password
		return s, advice.Usage("write s3://BUCKET/PREFIX, or give a directory of that name by its absolute path", "the backup's location looks like a URL, but does not start with s3://")
	} else if s.store, s.endpoint, err = OpenBucket(ctx, location); err != nil {
		return s, err
	}
	names, err := s.store.List("")
	if errors.Is(err, ErrInaccessible) {
		return s, err
	}
	s.encrypted = slices.ContainsFunc(names, ofEncrypted)
	return s, nil
}

// Split interprets a location as a series, for which name is empty, or as one of its backups.
// It returns an empty series for any other directory, and sends no request.
func Split(location string) (series, name string) {
	if IsURL(location) {
		if parent, last := path.Split(strings.TrimRight(location, "/")); backupName.MatchString(last) {
			return parent, last
		}
		return location, ""
	}
	if InDir(storage.Disk(), location).Exists() {
		return location, ""
	}
	if resolved, err := filepath.EvalSymlinks(location); err == nil {
		location = resolved
	}
	if absolute, err := filepath.Abs(location); err == nil && backupName.MatchString(filepath.Base(absolute)) {
		return filepath.Join(location, ".."), filepath.Base(absolute)
	}
	return "", ""
}
