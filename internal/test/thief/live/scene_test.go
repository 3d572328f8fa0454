package live

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/thief"
	"github.com/tagma-db/tagma/kv"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// The tables of a scene's first keyspace.
const (
	plainTable  = "plain"
	dynamoTable = "items" // which has an index
)

// scene is the part of a shared cluster that one thief attacks: two keyspaces, a table, and a DynamoDB table.
type scene struct {
	*testing.T
	cluster *testcluster.Cluster
	thief   *thief.Thief
	options client.Options // with the thief's key

	main, other string         // keyspaces
	owner       *client.Client // of main, with admin
	stolen      *client.Client // of main
	dynamoShard string         // the first shard of dynamoTable
	robbed      []string       // the keyspaces that hold victims or items
	definitions []string       // the index of the tables, and their homes

	before map[string]record // by keyspace of robbed and definitions
}

// record is what no key without admin can change in a keyspace.
type record struct {
	revision int64 // before the theft
	replies  []kv.Reply
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// newScene stores the victims, and registers the thief. edit may change its random grants.
func newScene(t *testing.T, cluster *testcluster.Cluster, seed uint64, edit func(*scene)) *scene {
	s := &scene{T: t, cluster: cluster, main: fmt.Sprintf("s%03d", seed), other: fmt.Sprintf("s%03d-other", seed), before: map[string]record{}}
	s.owner = testcluster.Connect(t, cluster.Options).Keyspace(s.main)
	o, keySeed := cluster.Options, sha256.Sum256([]byte(s.main))
	o.Key = ed25519.NewKeyFromSeed(keySeed[:])
	s.options = o
	index := s.main + catalog.IndexSuffix
	s.definitions = []string{index, index + "/" + plainTable + "/", index + "/" + dynamoTable + "/"}
	patterns := []string{s.main, s.main, s.main + "*", s.other, s.definitions[1] + "*", s.definitions[2] + "*"}
	s.thief = thief.New(seed, auth.NewSigner(o.Key).Public(), patterns, nil)
	if edit != nil {
		edit(s)
	}
	cluster.Submit(testcluster.Admin(t, cluster.Options), &directory.PutClient{Client: s.thief.Client})

	table, err := s.owner.CreateTable(t.Context(), plainTable, client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	s.must(err)
	s.robbed = []string{s.main, s.other, table.Keyspaces()[0]}
	for _, keyspace := range s.robbed {
		for _, op := range s.thief.Victims(keyspace, 0) {
			s.own(keyspace, op)
		}
	}
	s.createItems()
	s.thief.Keyspaces = append(append([]string{}, s.robbed...), s.definitions...)
	for _, keyspace := range s.thief.Keyspaces {
		revision := s.own(keyspace, kv.GetShard{}).Revision
		s.before[keyspace] = record{revision, s.untouchable(keyspace, revision)}
	}
	s.stolen = testcluster.Connect(t, o).Keyspace(s.main)
	granted := s.stolen.Keyspace(strings.TrimSuffix(s.thief.Client.Grants[0].Keyspaces, "*"))
	testcluster.Await(t, func() error { _, err := granted.Execute(t.Context(), kv.GetShard{}); return err })
	return s
}

// createItems makes the DynamoDB table. Its rows have prefixes of their own, so only a grant without one reads them.
func (s *scene) createItems() {
	apis := s.serve(s.owner)
	defer apis.close() // so that only the thief changes the table from then on
	call := func(operation, body string) {
		if status, answer := apis.dynamo(operation, body); status != http.StatusOK {
			s.Fatalf("%s: %d %s", operation, status, answer)
		}
	}
	call("CreateTable", createTable(dynamoTable))
	table, err := s.owner.Table(s.Context(), dynamoTable)
	s.must(err)
	s.dynamoShard, s.robbed = table.Keyspaces()[0], append(s.robbed, table.Keyspaces()...)
	for _, id := range []string{"1", "2"} {
		call("PutItem", fmt.Sprintf(`{"TableName":%q,"Item":%s}`, dynamoTable, item(id, thief.Secret(s.dynamoShard, ""))))
	}
}

func createTable(name string) string {
	return fmt.Sprintf(`{"TableName":%q,"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],
		"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"},{"AttributeName":"kind","AttributeType":"S"}],
		"GlobalSecondaryIndexes":[{"IndexName":"kinds","KeySchema":[{"AttributeName":"kind","KeyType":"HASH"}],"Projection":{"ProjectionType":"ALL"}}]}`, name)
}

func item(id, note string) string {
	return fmt.Sprintf(`{"id":{"S":%q},"kind":{"S":"order"},"note":{"S":%q}}`, id, note)
}

func (s *scene) own(keyspace string, op kv.Op) kv.Result {
	s.Helper()
	result, err := s.owner.Keyspace(keyspace).Execute(s.Context(), op)
	if err != nil {
		s.Fatalf("the owner's %T in %s: %v; the thief has %v", op, keyspace, err, s.thief.Client.Grants)
	}
	return result
}

func (s *scene) untouchable(keyspace string, revision int64) (replies []kv.Reply) {
	for _, op := range []kv.Op{kv.Changes{From: kv.Position{Revision: 1}, To: revision, PrevKV: true}, kv.Access{Do: kv.AccessStatus},
		kv.Access{Do: kv.UserList}, kv.Access{Do: kv.RoleList}, kv.GetShard{}, kv.GetRetention{}} {
		replies = append(replies, s.own(keyspace, op).Reply)
	}
	return replies
}

// loot returns the changes of a keyspace since the theft began.
func (s *scene) loot(keyspace string) (events []kv.Event) {
	now := s.own(keyspace, kv.GetShard{}).Revision
	for from := s.before[keyspace].revision + 1; from <= now; {
		list, next, err := s.owner.Keyspace(keyspace).Revisions(s.Context(), from, now, true)
		s.must(err)
		for _, r := range list {
			events = append(events, r.Events...)
		}
		from = next
	}
	return events
}

// checkGrants requires that the thief has changed nothing outside its grants, destroyed no history and gained no right.
func (s *scene) checkGrants() {
	for _, keyspace := range s.thief.Keyspaces {
		was := s.before[keyspace]
		if now := s.untouchable(keyspace, was.revision); !reflect.DeepEqual(now, was.replies) {
			s.Errorf("with the grants %v, it has changed %s from\n%+v to\n%+v", s.thief.Client.Grants, keyspace, was.replies, now)
		}
		for _, e := range s.loot(keyspace) {
			s.must(s.thief.Judge(keyspace, e))
			if s.redefines(keyspace, e) {
				s.Errorf("with the grants %v, it has changed the definition of a table in %s: %+v", s.thief.Client.Grants, keyspace, e)
			}
		}
	}
	now, err := testcluster.Admin(s, s.cluster.Options).Directory(s.Context())
	s.must(err)
	if x := now.Policy.Client(s.thief.Client.Key); x == nil || !x.SameRights(&s.thief.Client) {
		s.Errorf("the thief now has the rights %+v", x)
	}
}

// redefines reports whether a change needs admin, because its key defines a table.
func (s *scene) redefines(keyspace string, e kv.Event) bool {
	switch keyspace {
	case s.definitions[0]:
		return e.Deleted || e.KV.Lease != 0
	case s.definitions[1], s.definitions[2]:
		return true
	}
	return strings.HasPrefix(keyspace, s.definitions[2]) && strings.HasPrefix(string(e.KV.Key), "m/") && e.Prev != nil
}

// hear checks all that a call has returned to the thief.
func (s *scene) hear(answers ...any) {
	s.Helper()
	for _, answer := range answers {
		s.must(s.thief.Overhear(fmt.Appendf(nil, "%s", answer)))
	}
}

// apis is a gateway with one client key.
type apis struct {
	*scene
	address, dynamoAddress string
	key                    testcluster.AccessKey
	close                  func()
}

func (s *scene) serve(c *client.Client) apis {
	g, err := gateway.New(gateway.Options{Client: c, Log: slog.New(slog.DiscardHandler)})
	s.must(err)
	d, err := g.NewDynamoDB(gateway.DynamoDBOptions{Keyspace: s.main})
	s.must(err)
	var listeners [2]net.Listener
	for i := range listeners {
		listeners[i], err = net.Listen("tcp", "127.0.0.1:0")
		s.must(err)
	}
	var serving sync.WaitGroup
	report := func(err error) {
		if err != nil {
			s.Error(err)
		}
	}
	serving.Go(func() { report(g.Serve(listeners[0])) })
	serving.Go(func() { report(d.Serve(gateway.Listener{Listener: listeners[1]})) })
	a := apis{scene: s, address: listeners[0].Addr().String(), dynamoAddress: listeners[1].Addr().String()}
	a.key.ID, a.key.Secret = gateway.DynamoDBCredentials(c)
	a.close = func() { d.Close(); g.Close(); serving.Wait() }
	return a
}

func (a apis) do(r *http.Request) (status int, body []byte) {
	response, err := http.DefaultClient.Do(r)
	a.must(err)
	body, err = io.ReadAll(response.Body)
	a.must(err)
	a.must(response.Body.Close())
	return response.StatusCode, body
}

func (a apis) dynamo(operation, body string) (status int, answer []byte) {
	return a.do(a.key.Request(a, "http://"+a.dynamoAddress, operation, body))
}

func (a apis) request(ctx context.Context, method, path, body string) *http.Request {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+a.address+path, strings.NewReader(body))
	a.must(err)
	return r
}
