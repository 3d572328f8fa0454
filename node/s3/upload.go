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
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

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

// condition is that of a put. The zero value is none.
type condition struct{ ifMatch, ifNoneMatch string }

// ifAbsent is the condition that an object does not exist.
var ifAbsent = condition{ifNoneMatch: "*"}

func ifMatch(etag string) condition { return condition{ifMatch: etag} }

// unsignedPayload saves the SDK a pass over an upload. The signature covers the MD5.
var unsignedPayload = awss3.WithAPIOptions(v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)

// put makes one attempt to write an object with one request.
func (b *bucket) put(ctx context.Context, name string, content *io.SectionReader, c condition) error {
	sum, err := contentMD5(rewound(content))
	if err != nil {
		return err
	}
	_, err = b.client.PutObject(ctx, &awss3.PutObjectInput{Bucket: &b.name, Key: b.key(name), Body: rewound(content), ContentMD5: &sum,
		IfMatch: optional(c.ifMatch), IfNoneMatch: optional(c.ifNoneMatch),
		ServerSideEncryption: b.encryption.method, SSEKMSKeyId: b.encryption.kmsKey}, unsignedPayload)
	switch r := refusalIn(err); {
	case r.status == http.StatusPreconditionFailed:
		return errConflict
	case c != condition{} && (r.status == http.StatusNotImplemented || r.code == "NotImplemented"):
		return b.refusedCondition(name, c)
	}
	return err
}

// overwrite is put for an object that may exist. A bucket's policy may allow that only with a condition,
// as it must for the lock.
func (b *bucket) overwrite(name string, content *io.SectionReader) error {
	refusal := b.put(b.ctx, name, content, condition{})
	if refusalIn(refusal).code != accessDenied {
		return refusal
	}
	old, err := b.head(name)
	if err == nil {
		err = b.put(b.ctx, name, content, ifMatch(`"`+bareETag(old.ETag)+`"`))
	}
	if err == nil {
		warn(b.ctx, "allow backups to overwrite that file", "the bucket refuses to overwrite %s, so it was replaced with a conditional put", b.Path(name))
	} else if !transient(err) {
		return refusal
	}
	return err
}

// refusedCondition explains the answer of a store that does not implement a conditional put.
func (b *bucket) refusedCondition(name string, c condition) error {
	header, next := "If-None-Match", "use a store that does, or back up to a directory and copy that"
	if c.ifMatch != "" {
		header, next = "If-Match", "use a store that does; until then, delete "+b.Path(name)+" by hand after a command was killed"
	}
	cause := fmt.Sprintf("%s does not support conditional puts with %s (NotImplemented), which keep backups and prunes from running at once", b.host, header)
	if b.encryption.method != "" {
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
	err := b.do("write", name, func() error {
		begun++
		upload, err := b.client.CreateMultipartUpload(b.ctx, &awss3.CreateMultipartUploadInput{Bucket: &b.name, Key: b.key(name),
			ServerSideEncryption: b.encryption.method, SSEKMSKeyId: b.encryption.kmsKey})
		if err != nil {
			return err
		} else if id = aws.ToString(upload.UploadId); id == "" {
			return errMalformed
		}
		return nil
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
	key, step := b.key(name), max(chunkBytes, content.Size()/maxChunks+1)
	chunks := make([]types.CompletedPart, (content.Size()+step-1)/step)
	err := jobs.Limited(context.WithoutCancel(b.ctx), parallelRequests, len(chunks), func(_ context.Context, i int) error {
		chunk := io.NewSectionReader(content, int64(i)*step, min(step, content.Size()-int64(i)*step))
		sum, err := contentMD5(rewound(chunk))
		if err != nil {
			return err
		}
		return b.do("write", name, func() error {
			number := new(int32(i + 1))
			stored, err := b.client.UploadPart(b.ctx, &awss3.UploadPartInput{Bucket: &b.name, Key: key, UploadId: &id,
				PartNumber: number, Body: rewound(chunk), ContentMD5: &sum}, unsignedPayload)
			if err == nil {
				chunks[i] = types.CompletedPart{PartNumber: number, ETag: stored.ETag}
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	err = b.do("write", name, func() error {
		done, err := b.client.CompleteMultipartUpload(b.ctx, &awss3.CompleteMultipartUploadInput{Bucket: &b.name, Key: key, UploadId: &id,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: chunks}})
		if refusalIn(err).code == "NoSuchUpload" { // an attempt whose reply was lost may have completed it
			_, err = b.head(name)
		} else if err == nil && done.Bucket == nil && done.ETag == nil { // the status comes before the result, and the SDK accepts an empty one
			err = errMalformed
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
		page, err := b.client.ListMultipartUploads(ctx, &awss3.ListMultipartUploadsInput{Bucket: &b.name, Prefix: b.key(prefix)})
		if err != nil {
			return err
		}
		for _, u := range page.Uploads {
			if name, ok := strings.CutPrefix(aws.ToString(u.Key), b.prefix); ok && strings.HasPrefix(name, prefix) && series.IsPart(name) && aws.ToString(u.UploadId) != "" {
				_, errAbort := b.client.AbortMultipartUpload(ctx, &awss3.AbortMultipartUploadInput{Bucket: &b.name, Key: u.Key, UploadId: u.UploadId})
				if refusalIn(errAbort).status != http.StatusNotFound {
					err = cmp.Or(err, errAbort)
				}
			}
		}
		return err
	})
}
