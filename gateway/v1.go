package gateway

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

//go:embed openapi.json
var openAPI []byte

// newV1 is Tagma's own HTTP API, for people with curl and for scripts. openapi.json
// describes it.
func (g *Gateway) newV1() http.Handler {
	mux := http.NewServeMux()
	for pattern, call := range map[string]struct {
		serve      func(*v1) error
		parameters string
	}{
		"GET /v1/keys/{key...}":    {(*v1).get, "rev table"},
		"PUT /v1/keys/{key...}":    {(*v1).put, "table ttl"},
		"DELETE /v1/keys/{key...}": {(*v1).del, "table"},
		"GET /v1/history/{key...}": {(*v1).history, "table cursor"},
		"GET /v1/range":            {(*v1).list, "prefix from to values rev limit table count order cursor"},
		"DELETE /v1/range":         {(*v1).delRange, "prefix from to table"},
		"POST /v1/txn":             {(*v1).txn, "table"},
		"POST /v1/batch":           {(*v1).batch, "table ttl"},
		"GET /v1/watch":            {(*v1).watch, "prefix from to rev table cursor"},
		"GET /v1/evidence":         {(*v1).evidence, ""},
		"/v1/":                     {(*v1).none, ""},
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			// A cache would serve stale values, and would add If-None-Match, which changes the form of the ETag.
			w.Header().Set("Cache-Control", "no-store")
			if token := r.Header.Get("Authorization"); token != "" {
				r = r.WithContext(metadata.NewIncomingContext(r.Context(), metadata.Pairs("authorization", token)))
			}
			x := &v1{g: g, w: w, r: r.WithContext(g.o.Client.ControlPlane().Soon(r.Context()))}
			x.cache = &cacheUse{bypass: pattern == "GET /v1/watch"} // a stream cannot be repeated
			defer x.logIfSlow(pattern, time.Now())
			x.who, x.told = g.identify(r.Context())
			x.c = x.who.as(g.o.Client)
			err := cmp.Or(g.checkAuth(r.Context()), x.known(call.parameters))
			if err == nil && r.Method != http.MethodGet {
				err = g.requireUser(r.Context(), x.who)
			}
			if err == nil {
				x.store, err = x.openStore()
			}
			if err == nil && (r.Method == http.MethodPut || r.Method == http.MethodPost) {
				err = call.serve(x) // it repeats only what follows the reading of the body
			} else if err == nil {
				err = x.withCurrentTables(func() error { return call.serve(x) })
			}
			if err != nil {
				x.fail(err)
			}
		})
	}
	mux.HandleFunc("GET /v1/openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Write(openAPI)
	})
	return mux
}

// v1 is one request.
type v1 struct {
	g     *Gateway
	w     http.ResponseWriter
	r     *http.Request
	who   login // anonymous if the token is invalid
	c     *client.Client
	store store
	told  func(error) error
	cache *cacheUse

	tableUser string // the name that the gateway vouches for to a table
	isVouched bool   // the replicas have checked the login for this request
	streaming bool   // the response's status is sent
}

// none answers a call that there is not.
func (x *v1) none() error {
	return &refusal{http.StatusNotFound, "there is no " + x.r.Method + " " + x.r.URL.Path + ": see /v1/openapi.json"}
}

// known refuses other parameters than a call has, and what cannot be read: one that is
// mistyped, or dropped for a bare %, would mean more keys.
func (x *v1) known(parameters string) error {
	given, err := url.ParseQuery(x.r.URL.RawQuery)
	if err != nil {
		return bad("%v: write %% as %%25, and ; as %%3B", err)
	}
	for name, values := range given { //order-free: each is judged by itself
		if len(values) > 1 {
			return bad("%s is given more than once", name)
		}
		if !slices.Contains(strings.Fields(parameters), name) {
			return bad("there is no parameter %s here, only: %s", name, parameters)
		}
	}
	return nil
}

// number reads a parameter, 0 if it is missing.
func (x *v1) number(name string) (int64, error) {
	given := x.r.URL.Query().Get(name)
	if given == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(given, 10, 64)
	if err != nil || n < 0 {
		return 0, bad("%s=%s is not a number", name, given)
	}
	return n, nil
}

// keys reads which keys are meant: prefix, or from and to; all of them if neither is given.
func (x *v1) keys() (kv.Interval, error) {
	q := x.r.URL.Query()
	prefix, from, to := q.Get("prefix"), q.Get("from"), q.Get("to")
	switch {
	case prefix != "" && (from != "" || to != ""):
		return kv.Interval{}, bad("prefix cannot be combined with from or to")
	case prefix != "":
		return kv.Prefix([]byte(prefix)), nil
	}
	i := kv.Interval{Key: []byte(from), End: []byte(to)}
	if from == "" {
		i.Key = []byte{0}
	}
	if to == "" {
		i.End = []byte{0}
	}
	return i, nil
}

// read gets one key at a revision, or its present value for 0, and counts that against the memory budget.
func (x *v1) read(key []byte, revision int64) (reply kv.RangeReply, at int64, err error) {
	reply, at, err = x.store.Range(x.r.Context(), kv.Range{Interval: kv.Key(key), Revision: revision})
	if err == nil {
		err = reserve(x.r.Context(), pairsBytes(reply.KVs, 0))
	}
	return reply, at, err
}

func (x *v1) get() error {
	revision, err := x.number("rev")
	if err != nil {
		return err
	}
	reply, at, err := x.read([]byte(x.r.PathValue("key")), revision)
	if err != nil {
		return err
	}
	match, err := ifMatch(x.r.Header, currentTag(x.r.Header, reply))
	if err != nil {
		return err
	}
	h := x.w.Header()
	h.Set("Tagma-Revision", strconv.FormatInt(at, 10))
	if len(reply.KVs) == 0 {
		return &refusal{http.StatusNotFound, "there is no such key"}
	}
	mod := reply.KVs[0].Mod
	tag, cached := revalidate(x.r.Header, mod, reply.KVs[0].Value)
	h.Set("ETag", tag)
	if !match.has(mod) {
		return errPrecondition
	} else if cached {
		x.w.WriteHeader(http.StatusNotModified)
		return nil
	}
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	_, err = x.w.Write(reply.KVs[0].Value)
	return err
}

func (x *v1) put() error {
	value, err := io.ReadAll(http.MaxBytesReader(x.w, x.r.Body, kv.OpCeiling))
	if err != nil {
		return &refusal{http.StatusRequestEntityTooLarge, "the value is larger than 1.5 MiB, or than max-request-bytes if that is set"}
	}
	return x.withCurrentTables(func() error { return x.putValue(value) })
}

func (x *v1) putValue(value []byte) error {
	key := []byte(x.r.PathValue("key"))
	allowed, err := x.precondition(key)
	if err != nil {
		return err
	}
	ttl, err := x.ttl()
	if err != nil {
		return err
	}
	revision, err := x.write(x.r.Context(), kv.Put{Key: key, Value: value}, allowed, ttl)
	if err != nil {
		return err
	}
	x.w.Header().Set("ETag", entityTag(revision))
	tell(x.w, http.StatusOK, map[string]any{"revision": revision})
	return nil
}

func (x *v1) del() error {
	key := []byte(x.r.PathValue("key"))
	allowed, err := x.precondition(key)
	if err != nil {
		return err
	}
	return x.deleted(x.change(x.r.Context(), key, kv.DeleteRange{Interval: kv.Key(key)}, allowed))
}

func (x *v1) delRange() error {
	if err := x.unconditional(); err != nil {
		return err
	}
	keys, err := x.keys()
	if err != nil {
		return err
	}
	query := x.r.URL.Query()
	query.Del("table")
	given := slices.Collect(maps.Values(query))
	if len(given) == 0 || slices.ContainsFunc(given, func(v []string) bool { return v[0] == "" }) {
		return bad("say which keys: prefix, or from and to; from=%%00 selects all")
	}
	result, err := x.store.Execute(x.r.Context(), kv.DeleteRange{Interval: keys})
	return x.deleted(result.Reply, result.Revision, err)
}

func (x *v1) deleted(reply kv.Reply, revision int64, err error) error {
	if err == nil {
		tell(x.w, http.StatusOK, map[string]any{"revision": revision, "deleted": reply.(kv.DeleteReply).Deleted})
	}
	return err
}

// watch sends what happens as server-sent events, whose identity is the revision: a
// browser that was cut off goes on where it was.
func (x *v1) watch() error {
	keys, err := x.keys()
	if err != nil {
		return err
	}
	next, err := x.number("rev")
	if err != nil {
		return err
	}
	cursor, err := x.cursor()
	if err != nil {
		return err
	}
	if t, ok := x.store.(*client.Table); ok {
		return x.watchTable(t, keys, next, cursor)
	}
	if id := x.r.Header.Get("Last-Event-ID"); id != "" {
		last, err := strconv.ParseInt(id, 10, 64)
		if err != nil || last < 0 || last == math.MaxInt64 {
			return bad("Last-Event-ID must be an id sent by this stream, not %q", id)
		}
		next = last + 1
	}
	ctx := x.r.Context()
	feed, release := x.g.users.feed(ctx, x.who)
	defer release()
	return x.endStream(x.g.whileOpen(ctx, func(ctx context.Context) error {
		return x.g.users.untilLoginsEnd(ctx, x.who, func(ctx context.Context) error {
			return x.g.whileReadable(ctx, x.c, keys, func(ctx context.Context) error { return x.watchFeed(ctx, feed, keys, next) })
		})
	}))
}

func (x *v1) watchFeed(ctx context.Context, feed *feed, keys kv.Interval, next int64) error {
	now, err := feed.check(ctx, keys)
	if err != nil {
		return err
	}
	if next != 0 && next <= now.revision && feed.compacted(ctx, next) > 0 {
		return kv.CodeCompacted
	}
	r, err := feed.newReader(ctx, keys, next, now)
	if err != nil {
		return err
	}
	defer r.close()
	feed.reach(now.revision)
	return x.follow(ctx, r, now.revision)
}

func (x *v1) beginStream() {
	x.streaming = true
	x.w.Header().Set("Content-Type", "text/event-stream")
	disableProxyBuffering(x.w)
}

// endStream sends an error as the last event, or returns it if the stream has not begun.
func (x *v1) endStream(err error) error {
	if !x.streaming {
		return err
	}
	if err != nil && x.r.Context().Err() == nil {
		fields := map[string]string{"error": status.Convert(err).Message()}
		if next := relistAdvice(err); next != "" {
			cause, _ := advice.Split(err)
			fields["error"], fields["next"] = advice.Join(cause, next), next
		}
		reason, _ := json.Marshal(fields)
		fmt.Fprintf(x.w, "event: error\ndata: %s\n\n", reason)
	}
	return nil
}

// heartbeatEvery is how often a /v1 watch repeats its position.
const heartbeatEvery = 5 * time.Second

// follow sends what a reader gets. An id without data, at
// the start and as a heartbeat, gives the client a position to resume from even if none of
// its keys change, and keeps that position ahead of compaction.
func (x *v1) follow(ctx context.Context, from *reader, now int64) error {
	keys, next := from.interest.interval, from.cursor.next.Load()
	x.beginStream()
	flush := http.NewResponseController(x.w).Flush
	fmt.Fprintf(x.w, ": revision %d\nid: %d\n\n", now, next-1)
	if err := flush(); err != nil {
		return err // the client is gone
	}
	ticker := time.NewTicker(heartbeatEvery)
	defer ticker.Stop()
	heartbeat := func(delivered int64) error {
		from.feed.refresh(heartbeatEvery / 2) // for the next one, because a quiet subscription hears little
		if _, err := fmt.Fprintf(x.w, "id: %d\n\n", delivered); err != nil {
			return err
		}
		return flush()
	}
	return from.follow(ctx, ticker.C, heartbeat, func(list []client.Revision, _ int64) error {
		if !slices.ContainsFunc(list, func(r client.Revision) bool { return concerns(r, keys) }) {
			return nil
		}
		held := memory.NewHold(ctx)
		defer held.Release()
		if err := held.Set(sizeOfAll(list)); err != nil {
			return err
		}
		for _, r := range list {
			if err := x.events(keys, r, strconv.FormatInt(r.Number, 10)); err != nil {
				return err
			}
		}
		return flush()
	})
}

func (x *v1) events(keys kv.Interval, r client.Revision, id string) error {
	if !concerns(r, keys) {
		return nil
	}
	out, written := v1Writer{to: x.w}, 0
	out.printf("id: %s\ndata: [", id)
	for i := range r.Events {
		if e := &r.Events[i]; keys.Contains(e.KV.Key) {
			out.separate(written)
			out.event(e)
			written++
		}
	}
	out.printf("]\n\n")
	return out.flush()
}

// evidence lists what replicas hold against others. An item that is signed convinces
// whoever knows the members' keys.
func (x *v1) evidence() error {
	if _, err := x.c.Execute(x.r.Context(), kv.Access{Do: kv.AccessCheck}); err != nil {
		return err
	}
	list := []map[string]any{}
	for _, e := range x.c.ControlPlane().Evidence(x.r.Context(), x.c.Probe(x.r.Context())) {
		one := map[string]any{"id": e.ID.String(), "replica": e.Culprit, "charge": e.Charge.String(), "seen_by": e.Seen, "proven": e.Proven()}
		if e.Item != nil {
			item := e.Item.Encode()
			if err := reserve(x.r.Context(), 4*len(item)); err != nil {
				return err
			}
			one["item"] = base64.StdEncoding.EncodeToString(item)
		}
		list = append(list, one)
	}
	tell(x.w, http.StatusOK, map[string]any{"evidence": list})
	return nil
}
