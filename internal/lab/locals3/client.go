package locals3

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// Client lets a test inspect and damage the objects of Bucket.
type Client struct{ *s3.Client }

// NewClient reads none of AWS's variables and files.
func NewClient(endpoint, accessKey, secretKey string, transport *http.Transport) Client {
	return Client{s3.New(s3.Options{BaseEndpoint: &endpoint, UsePathStyle: true, Region: "us-east-1",
		Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""), HTTPClient: &http.Client{Transport: transport},
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired, ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired})}
}

// ETags returns those of the objects with a prefix, by key.
func (c Client) ETags(ctx context.Context, prefix string) (map[string]string, error) {
	etags := map[string]string{}
	for pages := s3.NewListObjectsV2Paginator(c, &s3.ListObjectsV2Input{Bucket: new(Bucket), Prefix: &prefix}); pages.HasMorePages(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, err
		}
		for _, o := range page.Contents {
			etags[aws.ToString(o.Key)] = aws.ToString(o.ETag)
		}
	}
	return etags, nil
}

// Get returns the content of an object.
func (c Client) Get(ctx context.Context, key string) ([]byte, error) {
	object, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: new(Bucket), Key: &key})
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(object.Body)
	return content, errors.Join(err, object.Body.Close())
}

// Put writes an object with one request.
func (c Client) Put(ctx context.Context, key string, content []byte) error {
	_, err := c.PutObject(ctx, &s3.PutObjectInput{Bucket: new(Bucket), Key: &key, Body: bytes.NewReader(content)})
	return err
}

// EnableVersioning makes the bucket keep deleted and overwritten objects.
func (c Client) EnableVersioning(ctx context.Context) error {
	_, err := c.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: new(Bucket),
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled}})
	return err
}

// Delete removes an object.
func (c Client) Delete(ctx context.Context, key string) error {
	_, err := c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: new(Bucket), Key: &key})
	return err
}
