package dynamo

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/monitorhttp"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/sigv4"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
)

const (
	// DefaultKeyspace is the one to which the tables belong, unless the operator names another.
	DefaultKeyspace = "dynamodb"
	// MaxRequest bounds the bytes of a request's body, as DynamoDB does.
	MaxRequest = 16 << 20

	targetPrefix = "DynamoDB_20120810."
)

// Credentials returns the access key ID and the secret access key that stand for a client's key. The ID is the
// first half of the public key. Neither depends on the keyspace of c or of the tables.
func Credentials(c *client.Client) (id, secret string) {
	key, derived := c.ControlPlane().Key(), c.Keyspace(DefaultKeyspace).Secret("dynamodb")
	return hex.EncodeToString(key[:len(key)/2]), hex.EncodeToString(derived[:])
}

// Options are the settings of a Server.
type Options struct {
	Keyspace string
	Clients  []*client.Client     // one for each access key
	Log      *slog.Logger         // may be nil
	Slow     *monitorhttp.SlowLog // may be nil
	// StaleReads, Tick and Pause are those of store.Options.
	StaleReads time.Duration
	Tick       time.Duration
	Pause      func(store.Step)
	// Ready, unless it is nil, decides the answer to a load balancer's GET /.
	Ready func(context.Context) error
}

// Server answers requests. It is safe for concurrent use.
type Server struct {
	keys     map[string]*accessKey // by ID
	stores   []*store.Store        // of the keys, in the order of Options.Clients
	keyspace string
	metrics  *metrics
	tables   *tableMetrics
	slow     *monitorhttp.SlowLog
	ready    func(context.Context) error // may be nil
}

type accessKey struct {
	secret *sigv4.Key
	store  *store.Store
}

// New returns a Server. It does not contact the cluster.
func New(o Options) (*Server, error) {
	if _, bad := catalog.Home(o.Keyspace, strings.Repeat("n", store.MaxStoredName)); bad != nil || o.Keyspace == "" {
		return nil, fmt.Errorf("keyspace %q is empty, or leaves too little room for the names of tables; use a short name", o.Keyspace)
	}
	s := &Server{keys: map[string]*accessKey{}, keyspace: o.Keyspace, metrics: newMetrics(), slow: o.Slow, ready: o.Ready}
	log := cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	if s.slow == nil {
		s.slow = monitorhttp.NewSlowLog(log)
	}
	s.tables = newTableMetrics(s.exists, log)
	settings := store.Options{Log: o.Log, Counts: &s.metrics.counts, StaleReads: o.StaleReads, Tick: o.Tick, Pause: o.Pause}
	for _, c := range o.Clients {
		id, secret := Credentials(c)
		s.keys[id] = &accessKey{sigv4.NewKey(secret), store.New(c, o.Keyspace, settings)}
		s.stores = append(s.stores, s.keys[id].store)
	}
	return s, nil
}

// Maintain builds indexes, finishes deletions and deletes what has expired, until ctx ends.
func (s *Server) Maintain(ctx context.Context) {
	store.Maintain(ctx, s.stores)
}

// call is a request whose headers have passed.
type call struct {
	*accessKey
	signature *sigv4.Signature
	host      string
	target    target
}

type callKey struct{}

// Handler returns the API. A request reaches admit, which may read its body, only if its headers name a known key and a recent time.
func (s *Server) Handler(admit func(next http.Handler) http.Handler) http.Handler {
	admitted := http.MaxBytesHandler(admit(http.HandlerFunc(s.serve)), MaxRequest)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == "/" { // as DynamoDB answers a load balancer
			s.tellHealth(w, r)
			return
		}
		c, err := s.screen(r)
		if err != nil {
			s.Refuse(w, r, err)
			return
		}
		admitted.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callKey{}, c)))
	})
}

// tellHealth leaves the reason to /readyz, because anybody may ask here.
func (s *Server) tellHealth(w http.ResponseWriter, r *http.Request) {
	if s.ready != nil && s.ready(r.Context()) != nil {
		http.Error(w, "not ready: see /readyz", http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	_, _ = io.WriteString(w, "healthy: tagma\n") // the client may have left
}

var errTooLarge = apierr.New(apierr.TooLarge, "The request exceeds the limit of %d bytes", MaxRequest)

// screen checks all that needs no body.
func (s *Server) screen(r *http.Request) (*call, error) {
	if r.Method != http.MethodPost {
		return nil, apierr.New(apierr.UnknownOperation, "This is DynamoDB's API, whose requests use POST")
	}
	signature, err := sigv4.Parse(r, time.Now())
	if err != nil {
		return nil, err
	}
	key := s.keys[signature.AccessKey]
	if key == nil {
		return nil, apierr.New(apierr.UnrecognizedClient, "The security token included in the request is invalid. "+
			"Use the access key that `tagma client credentials` prints for a client key of this gateway.")
	} else if r.ContentLength > MaxRequest {
		return nil, errTooLarge
	}
	return &call{accessKey: key, signature: signature, host: r.Host}, nil
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	began, c := time.Now(), r.Context().Value(callKey{}).(*call)
	answer, err := c.run(r)
	code := "OK"
	if err != nil {
		code = string(store.Explain(err).Code)
		s.Refuse(w, r, err)
	} else {
		s.metrics.count(operationOf(r), code)
		respond(w, http.StatusOK, answer)
	}
	s.account(r, c, code, time.Since(began))
}

func (c *call) run(r *http.Request) ([]byte, error) {
	var body bytes.Buffer
	body.Grow(int(max(r.ContentLength, 0)) + bytes.MinRead)
	if _, err := body.ReadFrom(r.Body); err != nil {
		if _, tooLong := errors.AsType[*http.MaxBytesError](err); tooLong {
			return nil, errTooLarge
		}
		return nil, apierr.New(apierr.Serialization, "The request's body is incomplete: %v", err)
	} else if err := c.secret.Verify(c.signature, r, body.Bytes()); err != nil {
		return nil, err
	}
	c.target.verified = true
	_, do := lookUp(r)
	if do == nil {
		return nil, unsupported(r.Header.Get("X-Amz-Target"))
	}
	return do(c, r.Context(), body.Bytes())
}

// lookUp returns the name of a request's operation, and that operation or nil.
func lookUp(r *http.Request) (string, operation) {
	target := r.Header.Get("X-Amz-Target")
	if name, ok := strings.CutPrefix(target, targetPrefix); ok {
		return name, operations[name]
	}
	if name, ok := strings.CutPrefix(target, streamsPrefix); ok {
		return name, streamOperations[name]
	}
	return "", nil
}

// operationOf returns the name of a request's operation if it is supported, and otherwise "".
func operationOf(r *http.Request) string {
	if name, do := lookUp(r); do != nil {
		return name
	}
	return ""
}

// detailedError is an error whose answer has further fields.
type detailedError struct {
	cause   *apierr.Error
	item    json.RawMessage
	reasons []cancellationReason
}

func (e *detailedError) Error() string { return e.cause.Error() }

func (e *detailedError) Unwrap() error { return e.cause }

// Refuse answers a request with an error.
func (s *Server) Refuse(w http.ResponseWriter, r *http.Request, err error) {
	e := store.Explain(err)
	body := struct {
		Type                string               `json:"__type"`
		Lower               string               `json:"message,omitzero"`
		Upper               string               `json:"Message,omitzero"`
		Item                json.RawMessage      `json:",omitzero"`
		CancellationReasons []cancellationReason `json:",omitzero"`
	}{Type: "com.amazonaws.dynamodb.v20120810#" + string(e.Code), Lower: e.Message}
	if e.Code == apierr.Cancelled || e.Code == apierr.TokenMismatch { // so the API's model spells it for these
		body.Lower, body.Upper = "", e.Message
	}
	if detailed, ok := errors.AsType[*detailedError](err); ok {
		body.Item, body.CancellationReasons = detailed.item, detailed.reasons
	}
	status := http.StatusBadRequest
	switch e.Code {
	case apierr.Internal:
		status = http.StatusInternalServerError
	case apierr.TooLarge:
		status = http.StatusRequestEntityTooLarge
	}
	s.metrics.count(operationOf(r), string(e.Code))
	respond(w, status, encode(body))
}

func respond(w http.ResponseWriter, status int, body []byte) {
	h := w.Header()
	h.Set("Content-Type", "application/x-amz-json-1.0")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("X-Amz-Crc32", strconv.FormatUint(uint64(crc32.ChecksumIEEE(body)), 10))
	h.Set("X-Amzn-Requestid", strconv.FormatUint(rand.Uint64(), 36))
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client may have left
}
