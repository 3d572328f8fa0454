package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/tagma-db/tagma/node/internal/series"
)

// Bounds of a listing.
const (
	pageObjects  = 1000
	maxPages     = 4000
	maxListBytes = 256 << 20 // of memory, which holds about two million parts
)

func init() {
	series.OpenBucket = func(ctx context.Context, address string) (series.Store, string, error) {
		b, err := open(ctx, address, defaultTiming)
		if err != nil {
			return nil, "", err
		}
		return b, b.host, nil
	}
}

// bucket is the series.Store of the objects with one prefix. It serves one command.
type bucket struct {
	timing
	backingUp atomic.Pointer[lock] // that of a backup which has work to lose; see persist

	client       *awss3.Client
	host         string // of the store, for errors
	name, prefix string
	ctx          context.Context
	cancel       context.CancelCauseFunc
	encryption   encryption // of every new object

	sawVersion atomic.Bool                     // an object that was read has a version ID
	records    atomic.Pointer[map[string]bool] // the objects of series.IsRecord that exist, as last listed; nil before that

	sizes    atomic.Pointer[map[string]int64] // as last listed, which saves a request for each object
	archived atomic.Pointer[map[string]bool]  // the objects that were last listed with an archive class
}

func open(ctx context.Context, address string, t timing) (_ *bucket, err error) {
	b := &bucket{timing: t}
	if b.name, b.prefix, err = parseURL(address); err != nil {
		return nil, err
	}
	c, err := readConfig(ctx, t)
	if err != nil {
		return nil, err
	}
	b.sizes.Store(&map[string]int64{})
	b.archived.Store(&map[string]bool{})
	b.ctx, b.cancel = context.WithCancelCause(ctx)
	b.host, b.encryption = c.store.host(), c.encryption
	b.client = c.store.newClient(b.name, c.credentials, guard{newTransport(c.authorities), t.stall})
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
// The SDK's paginator would follow pages for ever.
func (b *bucket) listAll() (map[string]int64, error) {
	sizes, records, token, bytes := map[string]int64{}, map[string]bool{}, "", 0
	archived := map[string]bool{}
	for range maxPages {
		var page *awss3.ListObjectsV2Output
		err := b.retry(b.ctx, func() (err error) {
			page, err = b.listPage(token, pageObjects)
			return err
		})
		if err != nil {
			return nil, b.fail(b.explain("list "+b.Path(""), err))
		}
		for _, o := range page.Contents {
			key := aws.ToString(o.Key)
			bytes += len(key) + 48
			if name, ok := strings.CutPrefix(key, b.prefix); ok && name != "" && name != lockObject && name[0] != '.' && !strings.HasSuffix(name, "/") {
				sizes[name] = max(aws.ToInt64(o.Size), 0)
				if o.StorageClass == "GLACIER" || o.StorageClass == "DEEP_ARCHIVE" {
					archived[name] = true
				}
			} else if ok && series.IsRecord(name) { // its size can change
				records[name] = true
			}
		}
		next := aws.ToString(page.NextContinuationToken)
		if !aws.ToBool(page.IsTruncated) {
			b.records.Store(&records)
			b.archived.Store(&archived)
			return sizes, nil
		} else if bytes > maxListBytes || next == token || next == "" {
			break
		}
		token = next
	}
	return nil, b.fail(inaccessible("name a prefix that holds only the series", "the listing of %s does not end", b.Path("")))
}

// listPage asks for escaped keys, because XML cannot hold every key. It returns them without the escapes.
func (b *bucket) listPage(token string, objects int32) (*awss3.ListObjectsV2Output, error) {
	page, err := b.client.ListObjectsV2(b.ctx, &awss3.ListObjectsV2Input{Bucket: &b.name, Prefix: &b.prefix,
		ContinuationToken: optional(token), MaxKeys: &objects, EncodingType: types.EncodingTypeUrl})
	if err != nil {
		return nil, err
	} else if aws.ToString(page.Name) == "" {
		return nil, errors.New("the response is not a listing")
	} else if page.EncodingType != types.EncodingTypeUrl {
		return page, nil
	}
	for i, o := range page.Contents {
		key, err := url.QueryUnescape(aws.ToString(o.Key))
		if err != nil {
			return nil, errMalformed
		}
		page.Contents[i].Key = &key
	}
	return page, nil
}

func (b *bucket) key(name string) *string { return new(b.prefix + name) }

func (b *bucket) head(name string) (*awss3.HeadObjectOutput, error) {
	return b.client.HeadObject(b.ctx, &awss3.HeadObjectInput{Bucket: &b.name, Key: b.key(name)})
}

func (b *bucket) Size(name string) (int64, error) {
	size, listed := (*b.sizes.Load())[name]
	if listed {
		return size, b.checkRetrieved(name, size)
	} else if records := b.records.Load(); series.IsRecord(name) && records != nil && !(*records)[name] { // a store may answer "access denied" for a missing object
		return 0, fs.ErrNotExist
	}
	stat := func() error {
		info, err := b.head(name)
		if err == nil {
			size = max(aws.ToInt64(info.ContentLength), 0)
		}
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
	enabled := false
	err := b.retry(ctx, func() error {
		versioning, err := b.client.GetBucketVersioning(ctx, &awss3.GetBucketVersioningInput{Bucket: &b.name})
		enabled = err == nil && versioning.Status == types.BucketVersioningStatusEnabled
		if errors.Is(causeIn(err), errMalformed) {
			return nil // a store without versioning may answer with anything
		}
		return err
	})
	return err == nil && enabled
}

func (b *bucket) noteVersion(object *awss3.GetObjectOutput) {
	if id := aws.ToString(object.VersionId); id != "" && id != "null" {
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
	request := &awss3.GetObjectInput{Bucket: &d.name, Key: d.key(d.object)}
	if d.stopsEarly {
		request.Range = new(fmt.Sprintf("bytes=%d-%d", d.offset, d.size-1))
	} else if d.offset > 0 {
		request.Range = new(fmt.Sprintf("bytes=%d-", d.offset))
	}
	object, err := d.client.GetObject(context.WithValue(d.ctx, objectBytes{}, d.size), request)
	if err != nil {
		return err
	}
	d.noteVersion(object)
	if d.body = object.Body; d.offset > 0 && !strings.HasPrefix(aws.ToString(object.ContentRange), fmt.Sprintf("bytes %d-", d.offset)) {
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
