package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/tagma-db/tagma/node/internal/series"
)

// Bounds of a listing.
const (
	pageObjects  = 1000
	maxPages     = 4000
	maxListBytes = 256 << 20 // of memory, which holds about two million parts
)

func init() {
	series.OpenBucket = func(ctx context.Context, url string) (series.Store, string, error) {
		b, err := open(ctx, url, defaultTiming)
		if err != nil {
			return nil, "", err
		}
		return b, b.client.EndpointURL().Host, nil
	}
}

// bucket is the series.Store of the objects with one prefix. It serves one command.
type bucket struct {
	timing
	backingUp atomic.Pointer[lock] // that of a backup which has work to lose; see persist

	client       *minio.Core
	name, prefix string
	ctx          context.Context
	cancel       context.CancelCauseFunc
	encryption   headers // of every new object

	sawVersion atomic.Bool                     // an object that was read has a version ID
	records    atomic.Pointer[map[string]bool] // the objects of series.IsRecord that exist, as last listed; nil before that

	sizes    atomic.Pointer[map[string]int64] // as last listed, which saves a request for each object
	archived atomic.Pointer[map[string]bool]  // the objects that were last listed with an archive class
}

func open(ctx context.Context, url string, t timing) (_ *bucket, err error) {
	b := &bucket{timing: t}
	if b.name, b.prefix, err = parseURL(url); err != nil {
		return nil, err
	}
	c, err := readConfig(ctx, t)
	if err != nil {
		return nil, err
	}
	host, err := c.fixedHost(ctx, b.name)
	if err != nil {
		return nil, err
	}
	transport, err := newTransport(c)
	if err != nil {
		return nil, err
	}
	b.sizes.Store(&map[string]int64{})
	b.archived.Store(&map[string]bool{})
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	b.client, err = minio.NewCore(c.endpoint.Host, &minio.Options{Creds: credentials.New(c.credentials), BucketLookup: c.addressing,
		Secure: c.endpoint.Scheme == "https", Region: c.region, Transport: guard{transport, b.ctx, t.stall}, MaxRetries: 1})
	if err != nil {
		return nil, b.fail(inaccessible("correct AWS_ENDPOINT_URL", "the S3 endpoint is invalid: %v", err))
	}
	b.encryption = c.encryption
	b.client.SetS3EnableDualstack(c.s3DualStack)
	b.client.SetS3TransferAccelerate(host) // like the setting above, it applies only to AWS
	return b, nil
}

func (b *bucket) Path(name string) string {
	return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix+name, "/")
}

func (b *bucket) List(prefix string) ([]string, error) {
	sizes, err := b.listAll()
	if err != nil {
		return nil, err
	}
	b.sizes.Store(&sizes)
	names := map[string]bool{}
	for object := range sizes {
		if first, rest, nested := strings.Cut(object, "/"); prefix == "" {
			names[first] = true
		} else if nested && first == prefix {
			names[rest] = true
		}
	}
	return slices.Sorted(maps.Keys(names)), nil
}

// listAll uses no delimiter, because some stores go on listing a prefix whose objects are gone.
// The library's iterator would end silently on cancellation, and follow pages for ever.
func (b *bucket) listAll() (map[string]int64, error) {
	sizes, records, token, bytes := map[string]int64{}, map[string]bool{}, "", 0
	archived := map[string]bool{}
	for range maxPages {
		var page minio.ListBucketV2Result
		err := b.retry(b.ctx, func() (err error) {
			if page, err = b.client.ListObjectsV2(b.name, b.prefix, "", token, "", pageObjects); err == nil && page.Name == "" {
				err = errors.New("the response is not a listing")
			}
			return err
		})
		if err != nil {
			return nil, b.fail(b.explain("list "+b.Path(""), err))
		}
		for _, o := range page.Contents {
			bytes += len(o.Key) + 48
			if name, ok := strings.CutPrefix(o.Key, b.prefix); ok && name != "" && name != lockObject && name[0] != '.' && !strings.HasSuffix(name, "/") {
				sizes[name] = max(o.Size, 0)
				if o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE" {
					archived[name] = true
				}
			} else if ok && series.IsRecord(name) { // its size can change
				records[name] = true
			}
		}
		if !page.IsTruncated {
			b.records.Store(&records)
			b.archived.Store(&archived)
			return sizes, nil
		} else if bytes > maxListBytes || page.NextContinuationToken == token {
			break
		}
		token = page.NextContinuationToken
	}
	return nil, b.fail(inaccessible("name a prefix that holds only the series", "the listing of %s does not end", b.Path("")))
}

func (b *bucket) Size(name string) (int64, error) {
	size, listed := (*b.sizes.Load())[name]
	if listed {
		return size, b.checkRetrieved(name, size)
	} else if records := b.records.Load(); series.IsRecord(name) && records != nil && !(*records)[name] { // a store may answer "access denied" for a missing object
		return 0, fs.ErrNotExist
	}
	stat := func() error {
		info, err := b.client.StatObject(b.ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
		size = max(info.Size, 0)
		return err
	}
	var err error
	if series.IsRecord(name) {
		err = b.fetch(name, stat)
	} else {
		err = b.do("read", name, stat)
	}
	return size, err
}

// checkRetrieved reads one byte of an object in an archive class, since a listing does not show whether it has been retrieved.
func (b *bucket) checkRetrieved(name string, size int64) error {
	if !(*b.archived.Load())[name] {
		return nil
	}
	first := &download{bucket: b, object: name, size: min(size, 1), stopsEarly: true}
	_, err := io.Copy(io.Discard, first)
	return cmp.Or(err, first.Close())
}

// KeepsDeleted reports whether the bucket is versioned. Asking for that takes a permission of its own,
// but the objects that were written since versioning was turned on show it too.
func (b *bucket) KeepsDeleted() bool {
	if b.sawVersion.Load() {
		return true
	}
	ctx, cancel := context.WithTimeout(b.ctx, b.stall)
	defer cancel()
	var versioning minio.BucketVersioningConfiguration
	err := b.retry(ctx, func() (err error) {
		versioning, err = b.client.GetBucketVersioning(ctx, b.name)
		if errors.As(err, new(xml.UnmarshalError)) {
			return nil // a store without versioning may answer with a listing
		}
		return err
	})
	return err == nil && versioning.Enabled()
}

func (b *bucket) noteVersion(object minio.ObjectInfo) {
	if object.VersionID != "" && object.VersionID != "null" {
		b.sawVersion.Store(true)
	}
}

func (b *bucket) Open(name string, from, to int64) (io.ReadCloser, error) {
	return &download{bucket: b, object: name, offset: from, size: to, stopsEarly: to < (*b.sizes.Load())[name]}, nil
}

// download reads an object, and continues where a broken connection has left off.
type download struct {
	*bucket
	object       string
	offset, size int64
	stopsEarly   bool          // the object goes on after size, and the store must not send that
	body         io.ReadCloser // nil between connections
	failure      error         // ends the download, so that its retries are not repeated
}

func (d *download) Read(b []byte) (n int, err error) {
	if d.failure != nil {
		return 0, d.failure
	} else if d.offset == d.size {
		return 0, io.EOF
	}
	b = b[:min(int64(len(b)), d.size-d.offset)]
	if d.body != nil && d.fill(b, &n) == nil {
		return n, nil
	}
	d.failure = d.fetch(d.object, func() error {
		if err := d.connect(); err != nil {
			return err
		}
		return d.fill(b, &n)
	})
	return n, d.failure
}

// fill reads into b from *n on. An object that is shorter than it was listed ends early.
func (d *download) fill(b []byte, n *int) error {
	for *n < len(b) {
		got, err := d.body.Read(b[*n:])
		*n += got
		if d.offset += int64(got); errors.Is(err, io.EOF) {
			d.size = d.offset
			break
		} else if err != nil && d.offset < d.size {
			return errors.Join(err, d.Close())
		}
	}
	return nil
}

func (d *download) connect() error {
	var o minio.GetObjectOptions
	if d.stopsEarly {
		o.Set("Range", fmt.Sprintf("bytes=%d-%d", d.offset, d.size-1))
	} else if d.offset > 0 {
		o.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, info, header, err := d.client.GetObject(context.WithValue(d.ctx, objectBytes{}, d.size), d.name, d.prefix+d.object, o)
	if err != nil {
		return err
	}
	d.noteVersion(info)
	if d.body = body; d.offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", d.offset)) {
		return errors.Join(errRangeIgnored, d.Close())
	}
	return nil
}

func (d *download) Close() error {
	if d.body != nil {
		_ = d.body.Close() // it was only read
		d.body = nil
	}
	return nil
}
