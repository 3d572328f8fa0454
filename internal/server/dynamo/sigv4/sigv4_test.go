package sigv4

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

const secret, body = "secret", `{"TableName":"a"}`

var now = time.Date(2026, 3, 1, 0, 5, 0, 0, time.UTC)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// example is a request that AWS's signer signs. Zero fields stand for those of a correct one.
type example struct {
	secret, service, region string
	skew                    time.Duration
	before                  func(http.Header) // the signing
	old, new                string            // a replacement in the text of the signed request
	want                    apierr.Code
	words                   string
}

// request returns the example as a server reads it. It uses no network.
func (x example) request(t testing.TB) *http.Request {
	r, err := http.NewRequest(http.MethodPost, "http://127.0.0.1:8000", strings.NewReader(body))
	check(t, err)
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810.GetItem")
	if x.before != nil {
		x.before(r.Header)
	}
	sum, credentials := sha256.Sum256([]byte(body)), aws.Credentials{AccessKeyID: "id", SecretAccessKey: cmp.Or(x.secret, secret)}
	check(t, v4.NewSigner().SignHTTP(t.Context(), credentials, r, hex.EncodeToString(sum[:]), cmp.Or(x.service, service), cmp.Or(x.region, "local"), now.Add(x.skew)))
	var text bytes.Buffer
	check(t, r.Write(&text))
	if !strings.Contains(text.String(), x.old) {
		t.Fatalf("the request lacks %q:\n%s", x.old, &text)
	}
	r, err = http.ReadRequest(bufio.NewReader(strings.NewReader(strings.Replace(text.String(), x.old, x.new, 1))))
	check(t, err)
	return r
}

func verify(k *Key, r *http.Request) error {
	s, err := Parse(r, now.In(time.FixedZone("west", -3600)))
	if err != nil {
		return err
	}
	raw, err := io.ReadAll(r.Body)
	return cmp.Or(err, k.Verify(s, r, raw))
}

func TestAgainstTheSignerOfAWS(t *testing.T) {
	const invalid, incomplete, mismatch = apierr.InvalidSignature, apierr.IncompleteHeader, "does not match"
	repeated := func(h http.Header) { h["X-A"] = []string{" b   c ", "a"} }
	many := func(count int) func(http.Header) {
		return func(h http.Header) {
			for i := range count - 4 {
				h.Set(fmt.Sprint("X-", i), "a")
			}
		}
	}
	key := NewKey(secret) // shared, so that it has another scope's signing key at times
	for name, x := range map[string]example{
		"right":               {},
		"another region":      {region: "eu-west-1"},
		"oldest, yesterday":   {skew: -Window},
		"newest":              {skew: Window},
		"repeated headers":    {before: repeated},
		"most headers":        {before: many(maxHeaders)},
		"unsigned header":     {old: "User-Agent: Go", new: "User-Agent: No"},
		"no spaces":           {old: ", Signature", new: ",Signature"},
		"no path":             {old: "POST / ", new: "POST http://127.0.0.1:8000 "},
		"wrong secret":        {secret: "other", want: invalid, words: mismatch},
		"stale":               {skew: -Window - time.Second, want: invalid, words: "Signature expired"},
		"future":              {skew: Window + time.Second, want: invalid, words: "Signature not yet current"},
		"altered body":        {old: `"a"}`, new: `"b"}`, want: invalid, words: mismatch},
		"altered target":      {old: "GetItem", new: "PutItem", want: invalid, words: mismatch},
		"second target":       {old: "X-Amz-Target:", new: "X-Amz-Target: a\r\nX-Amz-Target:", want: invalid, words: mismatch},
		"altered host":        {old: ":8000", new: ":8001", want: invalid, words: mismatch},
		"altered time":        {old: "T000500Z", new: "T000501Z", want: invalid, words: mismatch},
		"altered method":      {old: "POST", new: "PUT", want: invalid, words: mismatch},
		"altered path":        {old: "POST /", new: "POST /a", want: invalid, words: mismatch},
		"altered query":       {old: "POST /", new: "POST /?a=b", want: invalid, words: mismatch},
		"altered region":      {old: "/local/", new: "/other/", want: invalid, words: mismatch},
		"altered repeat":      {before: repeated, old: "X-A: a", new: "X-A: b", want: invalid, words: mismatch},
		"empty signature":     {old: "Signature=", new: "Signature=,X=", want: invalid, words: mismatch},
		"another service":     {service: "s3", want: invalid, words: "scoped"},
		"another day":         {old: "id/20260301", new: "id/20260228", want: invalid, words: "scoped"},
		"long region":         {region: strings.Repeat("r", maxRegion+1), want: invalid, words: "scoped"},
		"region with colon":   {region: "a:b", want: invalid, words: "scoped"},
		"unsigned":            {old: "Authorization:", new: "X:", want: apierr.MissingSignature},
		"unsigned target":     {before: func(h http.Header) { clear(h) }, old: "Host:", new: "X-Amz-Target: a\r\nHost:", want: incomplete, words: "'x-amz-target'"},
		"unsigned host":       {old: "host;", want: incomplete, words: "'host'"},
		"another algorithm":   {old: "AWS4-HMAC-SHA256", new: "AWS4-ECDSA-P256-SHA256 a,", want: incomplete, words: "algorithm"},
		"no credential":       {old: "Credential=", want: incomplete, words: "algorithm"},
		"no signature":        {old: "Signature=", want: incomplete, words: "algorithm"},
		"signature not hex":   {old: "Signature=", new: "Signature=00x", want: incomplete, words: "algorithm"},
		"no time":             {old: "X-Amz-Date:", new: "X:", want: incomplete, words: "X-Amz-Date"},
		"too many headers":    {before: many(maxHeaders + 1), want: incomplete, words: "at most"},
		"unordered headers":   {old: "host;", new: "host;a;", want: incomplete, words: "at most"},
		"header named twice":  {old: "host;", new: "host;host;", want: incomplete, words: "at most"},
		"header in two cases": {old: "host;", new: "hosT;host;", want: incomplete, words: "at most"},
	} {
		t.Run(name, func(t *testing.T) {
			check(t, verify(key, example{}.request(t)))
			err := verify(key, x.request(t))
			if x.want == "" {
				check(t, err)
			} else if !apierr.Is(err, x.want) || !strings.Contains(err.Error(), x.words) {
				t.Errorf("got %v, want %s with %q", err, x.want, x.words)
			}
		})
	}
}

// The Go signer skips some headers that other clients sign, but only if their names have the canonical case.
func TestHeadersThatOtherClientsSign(t *testing.T) {
	for name, value := range map[string]string{"user-agent": "a/1 b/2", "transfer-encoding": "chunked"} {
		x := example{before: func(h http.Header) { h[name], h["User-Agent"] = []string{value}, nil }}
		if name == "transfer-encoding" {
			x.old = "transfer-encoding: chunked\r\n" // because the body is not
		}
		right, altered := x.request(t), x.request(t)
		altered.Header.Del(name)
		right.TransferEncoding = []string{"chunked"} // where a server keeps that header
		check(t, verify(NewKey(secret), right))
		if err := verify(NewKey(secret), altered); !errors.Is(err, errMismatch) {
			t.Errorf("without its signed %s, the request gets %v", name, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	r := example{}.request(f)
	right, err := Parse(r, now)
	check(f, err)
	if right.AccessKey != "id" || right.Region != "local" {
		f.Fatalf("the signature is %+v", right)
	}
	f.Add(r.Header.Get("Authorization"), r.Header.Get("X-Amz-Date"))
	f.Fuzz(func(t *testing.T, authorization, date string) {
		var s *Signature
		var err error
		run := func(authorization string) {
			r.Header.Set("Authorization", authorization)
			if s, err = Parse(r, now); err == nil {
				err = NewKey(secret).Verify(s, r, []byte(body))
			}
		}
		r.Header.Set("X-Amz-Date", date)
		allocs.Decoder(t, allocs.Limit{PerByte: allocs.Default.PerByte, Fixed: allocs.Default.Fixed + 64*len(date)}, authorization, run)
		run(authorization)
		if _, known := errors.AsType[*apierr.Error](err); err != nil && !known {
			t.Fatalf("the error has no code: %v", err)
		} else if err == nil && (s.time != right.time || s.scope != right.scope || s.headers != right.headers || !bytes.Equal(s.mac, right.mac)) {
			t.Fatalf("%+v is accepted", s)
		}
	})
}

// The Go signer always adds X-Amz-Date, so this request is signed by hand.
func TestDateStandsInForAMissingAmzDate(t *testing.T) {
	stamp := now.UTC().Format(timeFormat)
	scope := stamp[:8] + "/local/dynamodb/aws4_request"
	key := []byte("AWS4" + secret)
	for part := range strings.SplitSeq(scope, "/") {
		key = sign(key, []byte(part))
	}
	for _, date := range []string{stamp, now.UTC().Format(http.TimeFormat)} {
		canonical := fmt.Sprintf("POST\n/\n\ndate:%s\nhost:127.0.0.1:8000\nx-amz-target:DynamoDB_20120810.GetItem\n\ndate;host;x-amz-target\n%x", date, sha256.Sum256([]byte(body)))
		mac := sign(key, fmt.Appendf(nil, "%s\n%s\n%s\n%x", algorithm, stamp, scope, sha256.Sum256([]byte(canonical))))
		r := example{old: "X-Amz-Date:", new: "X:"}.request(t)
		r.Header.Set("Date", date)
		r.Header.Set("Authorization", fmt.Sprintf("%s Credential=id/%s, SignedHeaders=date;host;x-amz-target, Signature=%x", algorithm, scope, mac))
		check(t, verify(NewKey(secret), r))
		if _, err := Parse(r, now.Add(2*Window)); !apierr.Is(err, apierr.InvalidSignature) {
			t.Errorf("an old Date gets %v", err)
		}
	}
}
