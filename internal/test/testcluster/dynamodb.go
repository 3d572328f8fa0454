package testcluster

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// AccessKey is what an application has of a client key for DynamoDB's API, as `tagma client credentials -w json` prints it.
type AccessKey struct {
	ID     string `json:"access_key_id"`
	Secret string `json:"secret_access_key"`
}

// Request returns a signed request for one of DynamoDB's operations.
func (k AccessKey) Request(t T, url, operation, body string) *http.Request {
	t.Helper()
	r, err := http.NewRequest(http.MethodPost, url, strings.NewReader(body))
	check(t, err)
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	if !strings.Contains(operation, ".") { // one of another API has its prefix
		operation = "DynamoDB_20120810." + operation
	}
	r.Header.Set("X-Amz-Target", operation)
	check(t, v4.NewSigner().SignHTTP(context.Background(), aws.Credentials{AccessKeyID: k.ID, SecretAccessKey: k.Secret},
		r, fmt.Sprintf("%x", sha256.Sum256([]byte(body))), "dynamodb", "us-east-1", time.Now()))
	return r
}

// DynamoDB is a client of one gateway's DynamoDB API. Unlike an SDK, it never repeats a request.
type DynamoDB struct {
	Process   *Process          // the gateway
	Transport http.RoundTripper // nil is the default one

	t   T
	url string
	key AccessKey
}

// DynamoDBGateway starts a gateway that serves only DynamoDB's API, with the key of the client directory dir.
func (c CLI) DynamoDBGateway(dir string, flags ...string) DynamoDB {
	c.t.Helper()
	d := DynamoDB{t: c.t}
	check(c.t, json.Unmarshal([]byte(c.Output("client", "credentials", "--dir", dir, "-w", "json")), &d.key))
	if !slices.Contains(flags, "--listen") {
		flags = append([]string{"--listen", "none"}, flags...)
	}
	d.Process = c.Start(append([]string{"gateway", "--dir", dir, "--dynamodb-listen", "127.0.0.1:0"}, flags...)...)
	_, address, _ := strings.Cut(d.Process.Stderr.Find("DynamoDB's API"), " at ")
	address, _, _ = strings.Cut(address, ";")
	d.url = "http://" + address
	return d
}

// Call returns the status code and the body of the answer to an operation.
func (d DynamoDB) Call(operation, body string) (status int, answer []byte, err error) {
	response, err := (&http.Client{Timeout: 2 * time.Minute, Transport: d.Transport}).Do(d.key.Request(d.t, d.url, operation, body))
	if err != nil {
		return 0, nil, err
	}
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, errors.Join(err, response.Body.Close())
}
