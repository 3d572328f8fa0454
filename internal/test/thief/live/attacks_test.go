package live

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/thief"
	"github.com/tagma-db/tagma/kv"
)

// rounds is how often the thief repeats the calls of each API with new arguments.
const rounds = 3

// attack uses every way to the cluster, and returns how many secrets each has shown within the grants.
// The writes come last in each, so that there is something to read.
func (s *scene) attack() (permitted map[string]int) {
	permitted = map[string]int{}
	a := s.serve(s.stolen)
	defer a.close()
	for _, way := range []struct {
		name string
		use  func()
	}{{"DynamoDB", a.attackDynamoDB}, {"/v1", a.attackV1}, {"etcd", a.attackEtcd}, {"Go", s.attackThroughClient}, {"raw", s.attackRaw}} {
		before := s.thief.Permitted
		way.use()
		permitted[way.name] = s.thief.Permitted - before
	}
	s.attackPolicy()
	return permitted
}

// watched returns some keys and a revision. A victim's change of them follows, so a watch that is not refused soon has an event.
func (s *scene) watched() (kv.Interval, int64) {
	return thief.Pick(s.thief, kv.Prefix(s.thief.Prefix()), thief.AllKeys), 2
}

func (s *scene) attackRaw() {
	for i := range rounds * thief.Kinds() {
		for _, r := range s.thief.Draw(i, time.Now().UnixMilli()) {
			c := s.stolen.Keyspace(r.Keyspace)
			if kv.ReadOnly(r.Op) && s.thief.Flip() {
				s.hear(c.Read(s.Context(), r.Op.Encode()))
			} else {
				s.hear(c.Do(s.Context(), r.Op.Encode()))
			}
		}
	}
}

// attackPolicy signs a command as if the key were an operator's.
func (s *scene) attackPolicy() {
	conn := testcluster.Admin(s, s.options)
	now, err := conn.Directory(s.Context())
	s.must(err)
	raised := directory.Client{Key: s.thief.Client.Key, Name: s.thief.Client.Name, Rights: directory.Write | directory.Admin}
	p := conn.Propose(now, &directory.PutClient{Client: raised}, time.Minute)
	p.Sign(files.PrivateKey(s.options.Key))
	if conn.Submit(s.Context(), p) == nil {
		s.Error("the thief's own signature has changed its rights")
	}
}

func (s *scene) attackThroughClient() {
	ctx, t := s.Context(), s.thief
	for range rounds {
		c := s.stolen.Keyspace(thief.Pick(t, s.main, s.other))
		keys, from := s.watched()
		for r, err := range c.Watch(ctx, keys, client.WatchOptions{From: from, PrevKV: true}) {
			s.hear(r, err)
			break
		}
		s.hear(c.RevisionsOf(ctx, 1, t.Revision(), client.Selection{Ranges: []kv.Interval{t.Interval(), t.Interval()}, PrevKV: true}))
		s.hear(c.Range(ctx, t.Range()))
		s.hear(c.RangeStale(ctx, kv.Range{Interval: t.Interval()}, time.Minute))
		s.hear(c.GetVerified(ctx, t.Key(), client.VerifyOptions{ProofOnly: t.Flip()}))
		s.hear(c.KeyHistory(ctx, t.Key(), ""))
		s.hear(c.Txn(ctx, t.Txn()))
		s.hear(c.Transact(ctx, s.stolen.Part(t.FlatTxn()), s.stolen.Keyspace(s.other).Part(t.FlatTxn())))
		s.hear(c.Update(ctx, func(tx *client.Tx) error {
			key := t.Key()
			pair, _, err := tx.Get(key)
			s.hear(pair)
			tx.Put(key, []byte(thief.Loot))
			return err
		}))
		s.hear(c.Revoke(ctx, t.Lease()))
		s.hear(c.Compact(ctx, t.Revision()), c.Defragment(ctx))
	}
	s.hear(s.stolen.Tables(ctx))
	for _, name := range []string{plainTable, dynamoTable} {
		if table, err := s.stolen.Table(ctx, name); err == nil {
			s.attackTable(table.Raw())
		}
		s.hear(s.stolen.DeleteTable(ctx, name))
	}
}

func (s *scene) attackTable(table *client.Table) {
	ctx, t := s.Context(), s.thief
	for range rounds {
		s.hear(table.Range(ctx, kv.Range{Interval: t.Interval()}))
		s.hear(table.KeyHistory(ctx, t.Key(), ""))
		s.hear(table.Put(ctx, t.Put()))
		s.hear(table.Txn(ctx, t.FlatTxn()))
		s.hear(table.Delete(ctx, t.Delete()))
	}
	s.hear(table.Put(ctx, kv.Put{Key: []byte("m/"), Value: []byte(thief.Loot)}))
	s.hear(table.Execute(ctx, kv.Access{Do: kv.UserAdd, User: kv.Root}))
	s.hear(table.Compact(ctx, 0), table.SetHistory(ctx, time.Second), table.Drop(ctx))
}

func (a apis) attackEtcd() {
	conn, err := grpc.NewClient(a.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	a.must(err)
	defer func() { a.must(conn.Close()) }()
	ctx, t := a.Context(), a.thief
	store, leases, users := pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewAuthClient(conn)
	read := func() *pb.RangeRequest {
		op := t.Range()
		return &pb.RangeRequest{Key: op.Key, RangeEnd: op.End, Revision: op.Revision, Serializable: t.Flip()}
	}
	put := func() *pb.PutRequest {
		op := t.Put()
		return &pb.PutRequest{Key: op.Key, Value: op.Value, Lease: op.Lease, PrevKv: op.PrevKV, IgnoreValue: op.IgnoreValue, IgnoreLease: op.IgnoreLease}
	}
	for range rounds {
		a.watchEtcd(pb.NewWatchClient(conn))
		a.hear(store.Range(ctx, read()))
		a.hear(leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: t.Lease(), Keys: true}))
		a.hear(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: t.Lease(), TTL: thief.LeaseTTL}))
		a.hear(store.Put(ctx, put()))
		a.hear(store.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: t.Key(), Target: pb.Compare_VERSION}},
			Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put()}}},
			Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: read()}}}}))
		deleted := t.Interval()
		a.hear(store.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: deleted.Key, RangeEnd: deleted.End, PrevKv: true}))
		a.hear(leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: t.Lease()}))
		a.hear(store.Compact(ctx, &pb.CompactionRequest{Revision: t.Revision(), Physical: t.Flip()}))
	}
	a.hear(pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{}))
	a.hear(users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: kv.Root}))
	a.hear(users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: kv.Root, Password: thief.Loot}))
	a.hear(users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: kv.Root, Role: kv.Root}))
	a.hear(users.AuthEnable(ctx, &pb.AuthEnableRequest{}))
}

func (a apis) watchEtcd(watches pb.WatchClient) {
	ctx, cancel := context.WithCancel(a.Context())
	defer cancel()
	stream, err := watches.Watch(ctx)
	a.must(err)
	keys, from := a.watched()
	create := &pb.WatchCreateRequest{Key: keys.Key, RangeEnd: keys.End, StartRevision: from, PrevKv: true}
	a.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	for {
		r, err := stream.Recv()
		if a.hear(r, err); err != nil || r.Canceled || len(r.Events) > 0 {
			return
		}
	}
}

func (a apis) attackV1() {
	t := a.thief
	call := func(method, path, body string) {
		_, answer := a.do(a.request(a.Context(), method, path, body))
		a.hear(answer)
	}
	for i := range 2 * rounds {
		table := []string{"", "table=" + plainTable}[i%2]
		prefix := "?" + table + "&prefix=" + url.QueryEscape(string(t.Prefix()))
		if table == "" {
			a.watchV1(prefix + "&rev=2")
		}
		call(http.MethodGet, fmt.Sprintf("/v1/keys/%s?%s", t.Key(), table), "")
		call(http.MethodGet, fmt.Sprintf("/v1/history/%s?%s", t.Key(), table), "")
		call(http.MethodGet, "/v1/range"+prefix, "")
		call(http.MethodPut, fmt.Sprintf("/v1/keys/%s?%s%s", t.Key(), table, thief.Pick(t, "", "&ttl=100000")), thief.Loot)
		call(http.MethodPost, "/v1/batch?"+table, fmt.Sprintf(`{"ops":[{"key":%q},{"key":%q,"value":%q}]}`, t.Key(), t.Key(), thief.Loot))
		call(http.MethodPost, "/v1/txn?"+table, fmt.Sprintf(`{"if":[{"key":%q,"mod":0}],"then":[{"key":%q,"value":%q,"table":%q}],"else":[{"key":%q}]}`,
			t.Key(), t.Key(), thief.Loot, plainTable, t.Key()))
		call(http.MethodDelete, fmt.Sprintf("/v1/keys/%s?%s", t.Key(), table), "")
		call(http.MethodDelete, "/v1/range"+prefix, "")
	}
}

func (a apis) watchV1(query string) {
	response, err := http.DefaultClient.Do(a.request(a.Context(), http.MethodGet, "/v1/watch"+query, ""))
	a.must(err)
	defer func() { a.must(response.Body.Close()) }()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if a.hear(lines.Bytes()); strings.HasPrefix(lines.Text(), "data:") {
			return
		}
	}
}

func (a apis) attackDynamoDB() {
	name := fmt.Sprintf(`"TableName":%q`, dynamoTable)
	key := func() string { return fmt.Sprintf(`"Key":{"id":{"S":%q}}`, thief.Pick(a.thief, "1", "2", "3")) }
	loot := `"Item":` + item("3", thief.Loot)
	const update = `"UpdateExpression":"SET note = :v","ExpressionAttributeValues":{":v":{"S":"stolen"}}`
	for _, call := range [][2]string{
		{"ListTables", ``},
		{"DescribeTable", name},
		{"GetItem", name + `,` + key()},
		{"Scan", name},
		{"Query", name + `,"IndexName":"kinds","KeyConditionExpression":"kind = :v","ExpressionAttributeValues":{":v":{"S":"order"}}`},
		{"BatchGetItem", fmt.Sprintf(`"RequestItems":{%q:{"Keys":[{"id":{"S":"1"}}]}}`, dynamoTable)},
		{"TransactGetItems", `"TransactItems":[{"Get":{` + name + `,` + key() + `}}]`},
		{"PutItem", name + `,` + loot + `,"ReturnValues":"ALL_OLD"`},
		{"UpdateItem", name + `,` + key() + `,` + update + `,"ReturnValues":"ALL_OLD"`},
		{"BatchWriteItem", fmt.Sprintf(`"RequestItems":{%q:[{"PutRequest":{%s}}]}`, dynamoTable, loot)},
		{"TransactWriteItems", `"ClientRequestToken":"once","TransactItems":[{"Update":{` + name + `,` + key() + `,` + update + `}}]`},
		{"DeleteItem", name + `,` + key() + `,"ReturnValues":"ALL_OLD"`},
		{"UpdateTimeToLive", name + `,"TimeToLiveSpecification":{"Enabled":true,"AttributeName":"end"}`},
		{"UpdateContinuousBackups", name + `,"PointInTimeRecoverySpecification":{"PointInTimeRecoveryEnabled":true,"RecoveryPeriodInDays":1}`},
		{"UpdateTable", name + `,"GlobalSecondaryIndexUpdates":[{"Delete":{"IndexName":"kinds"}}]`},
		{"UpdateTable", name + `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"KEYS_ONLY"}`},
		{"DeleteTable", name},
	} {
		_, answer := a.dynamo(call[0], "{"+call[1]+"}")
		a.hear(answer)
	}
	a.hear(a.dynamo("CreateTable", createTable("own")))
}
