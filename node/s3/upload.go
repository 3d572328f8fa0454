package s3

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/jobs"
	"github.com/tagma-db/tagma/node/internal/series"
)

// A larger object than one chunk is a multipart upload. S3 takes up to 10,000 chunks of 5 MiB to 5 GiB.
// They are read from a file, so their size costs no memory.
const (
	chunkBytes = 8 << 20
	maxChunks  = 10_000
)

// contentMD5 returns the header with which the store checks an upload.
func contentMD5(content io.Reader) (string, error) {
	sum := md5.New()
	_, err := io.Copy(sum, content)
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}

func rewound(content *io.SectionReader) io.Reader { return io.NewSectionReader(content.Outer()) }

// headers are added to a request before it is signed. The library lets a caller choose a header's
// exact value only through its interface for server-side encryption, which this type implements.
type headers map[string]string

func (headers) Type() encrypt.Type { return encrypt.S3 }

func (h headers) Marshal(to http.Header) {
	for name, value := range h {
		to.Set(name, value)
	}
}

// ifAbsent is the condition that an object does not exist.
var ifAbsent = headers{"If-None-Match": "*"}

// putOptions are those of a new object. The condition may be nil.
func (b *bucket) putOptions(condition headers) minio.PutObjectOptions {
	h := maps.Clone(b.encryption)
	maps.Copy(h, condition)
	return minio.PutObjectOptions{ServerSideEncryption: h}
}

// put makes one attempt to write an object with one request.
func (b *bucket) put(ctx context.Context, name string, content *io.SectionReader, condition headers) error {
	sum, err := contentMD5(rewound(content))
	if err != nil {
		return err
	}
	o := b.putOptions(condition)
	o.DisableContentSha256 = true // the signature covers the MD5
	_, err = b.client.PutObject(ctx, b.name, b.prefix+name, rewound(content), content.Size(), sum, "", o)
	switch r := minio.ToErrorResponse(err); {
	case r.StatusCode == http.StatusPreconditionFailed:
		return errConflict
	case condition != nil && (r.StatusCode == http.StatusNotImplemented || r.Code == "NotImplemented"):
		return b.refusedCondition(name, condition)
	}
	return err
}

// overwrite is put for an object that may exist. A bucket's policy may allow that only with a condition,
// as it must for the lock.
func (b *bucket) overwrite(name string, content *io.SectionReader) error {
	refusal := b.put(b.ctx, name, content, nil)
	if minio.ToErrorResponse(refusal).Code != minio.AccessDenied {
		return refusal
	}
	old, err := b.client.StatObject(b.ctx, b.name, b.prefix+name, minio.StatObjectOptions{})
	if err == nil {
		err = b.put(b.ctx, name, content, ifMatch(`"`+old.ETag+`"`))
	}
	if err == nil {
		warn(b.ctx, "allow backups to overwrite that file", "the bucket refuses to overwrite %s, so it was replaced with a conditional put", b.Path(name))
	} else if !transient(err) {
		return refusal
	}
	return err
}

// refusedCondition explains the answer of a store that does not implement a conditional put.
func (b *bucket) refusedCondition(name string, condition headers) error {
	header, next := "If-None-Match", "use a store that does, or back up to a directory and copy that"
	if condition["If-Match"] != "" {
		header, next = "If-Match", "use a store that does; until then, delete "+b.Path(name)+" by hand after a command was killed"
	}
	cause := fmt.Sprintf("%s does not support conditional puts with %s (NotImplemented), which keep backups and prunes from running at once", b.client.EndpointURL().Host, header)
	if len(b.encryption) > 0 {
		cause += ", or does not support TAGMA_S3_SSE"
	}
	return advice.Wrap(errNoConditions, next, "%s", cause)
}

// compare fails unless an object has the content that this command has tried to give it.
func (b *bucket) compare(name string, content *io.SectionReader) error {
	stored := &download{bucket: b, object: name, size: content.Size()}
	have, errStored := contentMD5(stored)
	want, errLocal := contentMD5(rewound(content))
	if err := cmp.Or(errStored, errLocal, stored.Close()); err != nil || have == want {
		return err
	}
	return advice.Wrap(series.ErrLockLost, "repeat the command", "another backup has taken the lock and written %s", b.Path(name))
}

// upload writes a part of any size.
func (b *bucket) upload(name string, content *io.SectionReader) error {
	if content.Size() <= chunkBytes {
		return b.do("write", name, func() error { return b.overwrite(name, content) })
	}
	var id string
	begun := 0
	err := b.do("write", name, func() (err error) {
		begun++
		id, err = b.client.NewMultipartUpload(b.ctx, b.name, b.prefix+name, b.putOptions(nil))
		return err
	})
	if err == nil {
		err = b.uploadChunks(name, id, content)
	}
	if err != nil || begun > 1 { // an attempt whose reply was lost has begun an upload too
		b.abortUploads(name)
	}
	return err
}

func (b *bucket) uploadChunks(name, id string, content *io.SectionReader) error {
	key, step := b.prefix+name, max(chunkBytes, content.Size()/maxChunks+1)
	chunks := make([]minio.CompletePart, (content.Size()+step-1)/step)
	err := jobs.Limited(context.WithoutCancel(b.ctx), parallelRequests, len(chunks), func(_ context.Context, i int) error {
		chunk := io.NewSectionReader(content, int64(i)*step, min(step, content.Size()-int64(i)*step))
		sum, err := contentMD5(rewound(chunk))
		if err != nil {
			return err
		}
		return b.do("write", name, func() error {
			stored, err := b.client.PutObjectPart(b.ctx, b.name, key, id, i+1, rewound(chunk), chunk.Size(), minio.PutObjectPartOptions{Md5Base64: sum, DisableContentSha256: true})
			chunks[i] = minio.CompletePart{PartNumber: i + 1, ETag: stored.ETag}
			return err
		})
	})
	if err != nil {
		return err
	}
	err = b.do("write", name, func() error {
		_, err := b.client.CompleteMultipartUpload(b.ctx, b.name, key, id, chunks, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code == minio.NoSuchUpload { // an attempt whose reply was lost may have completed it
			_, err = b.client.StatObject(b.ctx, b.name, key, minio.StatObjectOptions{})
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return advice.Wrap(series.ErrLockLost, "repeat the command", "the upload of %s was aborted, perhaps by a command that has taken the lock", b.Path(name))
	}
	return err
}

// abortUploads frees the chunks of unfinished parts whose names start with a prefix. A store keeps
// those for ever, and no listing of objects shows them. What fails here is left to the next writer.
func (b *bucket) abortUploads(prefix string) {
	ctx, cancel := b.cleanup()
	defer cancel()
	_ = b.retry(ctx, func() error {
		page, err := b.client.ListMultipartUploads(ctx, b.name, b.prefix+prefix, "", "", "", pageObjects)
		for _, u := range page.Uploads {
			if name, ok := strings.CutPrefix(u.Key, b.prefix); ok && strings.HasPrefix(name, prefix) && series.IsPart(name) {
				err = cmp.Or(err, b.client.AbortMultipartUpload(ctx, b.name, u.Key, u.UploadID))
			}
		}
		return err
	})
}
