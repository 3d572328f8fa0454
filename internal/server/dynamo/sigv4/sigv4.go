package sigv4

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
)

const (
	// Window is how far a request's time may be from the server's.
	Window = 15 * time.Minute

	algorithm  = "AWS4-HMAC-SHA256"
	service    = "dynamodb"
	terminator = "aws4_request"
	timeFormat = "20060102T150405Z"
	maxRegion  = 64 // bytes
	maxHeaders = 64 // that are signed
)

// required are the headers that a signature must cover. The time is covered in any case.
var required = []string{"host", "x-amz-target"}

// Signature is what a request claims.
type Signature struct {
	AccessKey, Region string

	time, scope, headers string
	mac                  []byte
}

// Parse reads a request's signature, and checks all of it that needs no secret.
func Parse(r *http.Request, now time.Time) (*Signature, error) {
	header := r.Header.Get("Authorization")
	if header == "" {
		return nil, apierr.New(apierr.MissingSignature, "Request is missing Authentication Token")
	}
	fields, known := strings.CutPrefix(header, algorithm+" ")
	s := &Signature{time: timeOf(r.Header)}
	var err error
	for field := range strings.SplitSeq(fields, ",") {
		switch name, value, _ := strings.Cut(strings.TrimSpace(field), "="); name {
		case "Credential":
			s.AccessKey, s.scope, _ = strings.Cut(value, "/")
		case "SignedHeaders":
			s.headers = value
		case "Signature":
			s.mac, err = hex.DecodeString(value)
		}
	}
	if !known || err != nil || s.scope == "" || s.mac == nil {
		return nil, apierr.New(apierr.IncompleteHeader, "The Authorization header must have the algorithm %s, and the parameters Credential, SignedHeaders and Signature", algorithm)
	}
	signed := strings.SplitN(s.headers, ";", maxHeaders+1)
	// In mixed case, a request could have the server copy one long header many times before it has shown that it has the secret.
	distinct := s.headers == strings.ToLower(s.headers) && len(slices.Compact(slices.Clone(signed))) == len(signed)
	if len(signed) > maxHeaders || !slices.IsSorted(signed) || !distinct {
		return nil, apierr.New(apierr.IncompleteHeader, "SignedHeaders must name at most %d different headers, in lower case and ascending order", maxHeaders)
	}
	for _, name := range required {
		if !slices.Contains(signed, name) {
			return nil, apierr.New(apierr.IncompleteHeader, "'%s' must be a 'SignedHeader' in the AWS Authorization.", name)
		}
	}
	if err := s.checkTime(now.UTC()); err != nil {
		return nil, err
	}
	if err := s.checkScope(); err != nil {
		return nil, err
	}
	return s, nil
}

// timeOf returns a request's time as it is signed. Date, which may have HTTP's format, stands in for a missing X-Amz-Date.
func timeOf(h http.Header) string {
	if own := h.Get("X-Amz-Date"); own != "" {
		return own
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil {
		return date.UTC().Format(timeFormat)
	}
	return h.Get("Date")
}

// checkTime uses the words from which SDKs learn that they must correct their clock.
func (s *Signature) checkTime(now time.Time) error {
	signed, err := time.Parse(timeFormat, s.time)
	switch earliest, latest := now.Add(-Window), now.Add(Window); {
	case err != nil:
		return apierr.New(apierr.IncompleteHeader, "The request needs an X-Amz-Date header with a time such as %s", now.Format(timeFormat))
	case signed.Before(earliest):
		return apierr.New(apierr.InvalidSignature, "Signature expired: %s is now earlier than %s (%s - 15 min.)", s.time, earliest.Format(timeFormat), now.Format(timeFormat))
	case signed.After(latest):
		return apierr.New(apierr.InvalidSignature, "Signature not yet current: %s is still later than %s (%s + 15 min.)", s.time, latest.Format(timeFormat), now.Format(timeFormat))
	}
	return nil
}

func (s *Signature) checkScope() error {
	date, _, _ := strings.Cut(s.time, "T")
	region, dated := strings.CutPrefix(s.scope, date+"/")
	region, ours := strings.CutSuffix(region, "/"+service+"/"+terminator)
	if !dated || !ours || len(region) > maxRegion || strings.ContainsAny(region, "/:") {
		return apierr.New(apierr.InvalidSignature, "Credential should be scoped to %s/REGION/%s/%s", date, service, terminator)
	}
	s.Region = region
	return nil
}

// Key is a secret access key. It is safe for concurrent use.
type Key struct {
	secret string
	last   atomic.Pointer[signingKey] // of the last request that had the right signature
}

// signingKey is derived from the secret for one day and region.
type signingKey struct {
	scope string
	key   []byte
}

// NewKey returns the Key with a secret.
func NewKey(secret string) *Key { return &Key{secret: secret} }

var errMismatch = apierr.New(apierr.InvalidSignature, "The request signature we calculated does not match the signature you provided. "+
	"Check your AWS Secret Access Key and signing method. `tagma client credentials` prints the secret, and a proxy must not change the Host header.")

// Verify checks that the holder of the key has signed a request with this body.
func (k *Key) Verify(s *Signature, r *http.Request, body []byte) error {
	signing := k.last.Load()
	if signing == nil || signing.scope != s.scope {
		signing = &signingKey{s.scope, []byte("AWS4" + k.secret)}
		for part := range strings.SplitSeq(s.scope, "/") {
			signing.key = sign(signing.key, []byte(part))
		}
	}
	request := sha256.Sum256(s.canonical(r, body))
	if !hmac.Equal(s.mac, sign(signing.key, fmt.Appendf(nil, "%s\n%s\n%s\n%x", algorithm, s.time, s.scope, request))) {
		return errMismatch
	}
	k.last.Store(signing)
	return nil
}

func sign(key, text []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(text)
	return mac.Sum(nil)
}

// canonical returns the text of a request that is signed. The API has no paths or queries, so it takes them as they are.
func (s *Signature) canonical(r *http.Request, body []byte) []byte {
	b := fmt.Appendf(make([]byte, 0, 512), "%s\n%s\n%s\n", r.Method, cmp.Or(r.URL.EscapedPath(), "/"), r.URL.RawQuery)
	for name := range strings.SplitSeq(s.headers, ";") {
		b = append(append(b, name...), ':')
		for i, value := range headerValues(r, name) {
			if i > 0 {
				b = append(b, ',')
			}
			b = append(b, strings.Join(strings.Fields(value), " ")...)
		}
		b = append(b, '\n')
	}
	return fmt.Appendf(b, "\n%s\n%x", s.headers, sha256.Sum256(body))
}

// headerValues also finds the headers that package http keeps in fields of the request.
func headerValues(r *http.Request, name string) []string {
	switch name {
	case "host":
		return []string{r.Host}
	case "content-length":
		return []string{strconv.FormatInt(r.ContentLength, 10)}
	case "transfer-encoding":
		return r.TransferEncoding
	}
	return r.Header.Values(name)
}
