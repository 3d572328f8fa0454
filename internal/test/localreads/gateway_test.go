package localreads

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// settings are the flags of a gateway.
type settings struct {
	staleReads    time.Duration
	verifiedReads bool
}

// site is a gateway with a client key of its own, and an application beside it.
type site struct {
	*world
	settings
	zone int
	key  auth.PublicKey

	etcd      pb.KVClient
	http      http.Client
	url       string
	accessKey testcluster.AccessKey
}

func (w *world) gateway(zone int, flags settings) *site {
	w.gateways++
	o, h := w.cluster.Options, w.network.NewHost()
	o.Key, o.Timeout = w.cluster.Key(fmt.Sprint("client-", w.gateways)), gateway.Timeout
	h.Own(o.Key)
	w.place(h, zone, w.hosts)
	s := &site{world: w, settings: flags, zone: zone, key: auth.PublicKey(o.Key.Public().(ed25519.PublicKey))}
	c := testcluster.Connect(w, o)
	s.accessKey.ID, s.accessKey.Secret = gateway.DynamoDBCredentials(c)

	g, err := gateway.New(gateway.Options{Client: c, Advertise: "http://" + h.Address(), VerifiedReads: flags.verifiedReads})
	w.must(err)
	g.AllowStaleReads(flags.staleReads)
	d, err := g.NewDynamoDB(gateway.DynamoDBOptions{StaleReads: flags.staleReads})
	w.must(err)

	second := w.network.NewHost() // a host has only one port
	forEtcd, err := w.network.Listen(h.Address())
	w.must(err)
	forDynamoDB, err := w.network.Listen(second.Address())
	w.must(err)
	served := make(chan error)
	go func() { served <- g.Serve(forEtcd) }()
	go func() { served <- d.Serve(gateway.Listener{Listener: forDynamoDB}) }()

	conn, err := grpc.NewClient("passthrough:///"+h.Address(), grpc.WithContextDialer(h.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	w.must(err)
	s.etcd, s.url = pb.NewKVClient(conn), "http://"+second.Address()
	s.http.Transport = &http.Transport{MaxIdleConnsPerHost: 64, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return h.Dial(ctx, address) }}
	w.Cleanup(func() {
		s.http.CloseIdleConnections()
		err := conn.Close()
		d.Close()
		g.Close()
		w.must(errors.Join(err, <-served, <-served))
	})
	return s
}

// takeReads returns how many of the gateway's Reads have reached any node, and nodes of other zones, since the last call.
func (s *site) takeReads() (all, far int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	anywhere, outside := map[uint64]bool{}, map[uint64]bool{}
	for _, a := range s.answers[s.key] {
		anywhere[a.nonce] = true
		if zoneOf(a.node) != s.zone {
			outside[a.nonce] = true
		}
	}
	delete(s.answers, s.key)
	return len(anywhere), len(outside)
}

// item has the attributes that the tests look at.
type item struct {
	Value struct{ S string } `json:"v"`
}

// answer has the fields of all operations that the tests look at.
type answer struct {
	Code             string `json:"__type"`
	Item, Attributes item
	Items            []item
	Responses        json.RawMessage
	Table            struct {
		GlobalSecondaryIndexes []struct{ IndexStatus string }
	}
}

// expect sends a DynamoDB request whose body is a format. It must end with a code, which is empty for success.
// Any goroutine may call it.
func (s *site) expect(code, operation, format string, args ...any) (a answer) {
	s.Helper()
	body := fmt.Sprintf(format, args...)
	response, err := s.http.Do(s.accessKey.Request(s, s.url, operation, body))
	if err != nil {
		s.Error(err)
		return a
	}
	raw, err := io.ReadAll(response.Body)
	err = errors.Join(err, response.Body.Close(), json.Unmarshal(raw, &a))
	if _, got, _ := strings.Cut(a.Code, "#"); got != code || err != nil {
		s.Errorf("with %+v, %s %.200s: got %.300s (%v), want %q", s.settings, operation, body, raw, err, code)
	}
	return a
}

func (s *site) do(operation, format string, args ...any) answer {
	s.Helper()
	return s.expect("", operation, format, args...)
}

func (s *site) createTable() {
	s.Helper()
	s.do("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}`)
}

func (s *site) putItem(id, value string) {
	s.Helper()
	s.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "v": {"S": %q}}}`, id, value)
}

func (s *site) putKey(key, value string) (revision int64) {
	s.Helper()
	r, err := s.etcd.Put(s.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		s.Error(err)
	}
	return r.GetHeader().GetRevision()
}

// put gives an item and one of etcd's keys the same value.
func (s *site) put(id, value string) {
	s.Helper()
	s.putItem(id, value)
	s.putKey(id, value)
}

// reader is one way to read the value that put has stored.
type reader struct {
	name string
	read func(s *site, id string, consistent bool) string
}

var (
	// pointReaders need only one shard.
	pointReaders = []reader{{"GetItem", (*site).getItem}, {"Query", (*site).query}, {"Range", (*site).rangeOf}}
	readers      = append([]reader{{"BatchGetItem", (*site).batchGetItem}, {"Scan", (*site).scan}}, pointReaders...)
)

func (s *site) getItem(id string, consistent bool) string {
	return s.do("GetItem", `{"TableName": "items", "Key": {"id": {"S": %q}}, "ConsistentRead": %v}`, id, consistent).Item.Value.S
}

func (s *site) batchGetItem(id string, consistent bool) string {
	var tables map[string][]item
	a := s.do("BatchGetItem", `{"RequestItems": {"items": {"Keys": [{"id": {"S": %q}}], "ConsistentRead": %v}}}`, id, consistent)
	s.must(json.Unmarshal(a.Responses, &tables))
	return valuesOf(tables["items"])
}

const byID = `"id = :id", "ExpressionAttributeValues": {":id": {"S": %q}}, "ConsistentRead": %v`

func (s *site) query(id string, consistent bool) string {
	return valuesOf(s.do("Query", `{"TableName": "items", "KeyConditionExpression": `+byID+`}`, id, consistent).Items)
}

func (s *site) scan(id string, consistent bool) string {
	return valuesOf(s.do("Scan", `{"TableName": "items", "FilterExpression": `+byID+`}`, id, consistent).Items)
}

func (s *site) transactGet(id string) string {
	var responses []struct{ Item item }
	a := s.do("TransactGetItems", `{"TransactItems": [{"Get": {"TableName": "items", "Key": {"id": {"S": %q}}}}]}`, id)
	s.must(json.Unmarshal(a.Responses, &responses))
	return responses[0].Item.Value.S
}

func (s *site) rangeOf(key string, consistent bool) string { return s.rangeAt(key, consistent, 0) }

func (s *site) rangeAt(key string, consistent bool, revision int64) (values string) {
	r, err := s.etcd.Range(s.Context(), &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(key + "!"), Serializable: !consistent, Revision: revision})
	if err != nil {
		s.Errorf("with %+v, a range of %s: %v", s.settings, key, err)
	}
	for _, pair := range r.GetKvs() {
		values += string(pair.Value)
	}
	return values
}

func valuesOf(items []item) (values string) {
	for _, it := range items {
		values += it.Value.S
	}
	return values
}

// warmUp has the gateway open the table, measure its distances, and learn how far the group has come.
func (s *site) warmUp(id string) {
	for range 2 {
		for _, r := range pointReaders {
			r.read(s, id, false)
		}
		s.pass(100 * time.Millisecond)
	}
}

func (s *site) equal(what, got, want string) {
	s.Helper()
	if got != want {
		s.Errorf("with %+v in zone %d, %s gives %.40q, want %.40q", s.settings, s.zone, what, got, want)
	}
}
