package gateway

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// batchResult has the fields of all kinds of result. That of a missing key is the zero value.
type batchResult struct {
	Key, Value, Lease, Error, Outcome string
	Mod, Version, Revision, Deleted   int64
	Status                            int
}

func (r batchResult) leaseID(t *testing.T) int64 {
	id, err := strconv.ParseInt(r.Lease, 16, 64)
	must(t, err)
	return id
}

// numbered returns operations for the numbers below count. The format has the number as %[1]d.
func numbered(count int, format string) (ops []string) {
	for i := range count {
		ops = append(ops, fmt.Sprintf(format, i))
	}
	return ops
}

func batchBody(ops ...string) string { return `{"ops":[` + strings.Join(ops, ",") + `]}` }

func (a api) batch(query string, ops ...string) []batchResult {
	a.Helper()
	var answer struct {
		Results   []batchResult
		Succeeded bool
	}
	must(a, json.Unmarshal([]byte(a.expect("POST /v1/batch"+query, batchBody(ops...), 200).body), &answer))
	if failed := slices.ContainsFunc(answer.Results, func(r batchResult) bool { return r.Error != "" }); len(answer.Results) != len(ops) || answer.Succeeded == failed {
		a.Fatalf("%d operations get %.100v", len(ops), answer)
	}
	return answer.Results
}

// succeed is batch for operations that must not fail.
func (a api) succeed(query string, ops ...string) []batchResult {
	a.Helper()
	return a.statuses(make([]int, len(ops)), query, ops...)
}

// statuses is batch for operations with known outcomes, of which 0 is success.
func (a api) statuses(want []int, query string, ops ...string) []batchResult {
	a.Helper()
	results := a.batch(query, ops...)
	for i, r := range results {
		if r.Status != want[i] || r.Status != 0 && r.Outcome != "not done" {
			a.Fatalf("%.100s gets %.200v, want status %d", ops[i], r, want[i])
		}
	}
	return results
}

func (a api) batches() {
	const count = 300
	written, reads := a.succeed("", numbered(count, `{"key":"item%d","value":"of %[1]d"}`)...), numbered(maxBatchOps, `{"key":"item%d"}`)
	for i, got := range a.succeed("", reads...) {
		var want batchResult
		if i < count {
			want = batchResult{Key: fmt.Sprint("item", i), Value: fmt.Sprint("of ", i), Mod: written[i].Revision, Version: 1}
		}
		if got != want {
			a.Fatalf("read %d gets %+v, want %+v", i, got, want)
		}
	}
	a.expect("POST /v1/txn", `{"then":[`+strings.Join(reads[:kv.MaxTxnOps], ",")+`]}`, 200, `"value":"of 127"`)
	a.with("If-Match", entityTag(written[3].Revision)).expect("PUT /v1/keys/item3", "", 200)

	long := strings.Repeat("k", kv.MaxKey+2)
	got := a.statuses([]int{0, 0, 0, 0, 400, 400, 400, 400, 0}, "", `{"key":"item0","delete":true}`, `{"key":"absent","delete":true}`, `{"key":"item1"}`, `{"key":"item1"}`,
		`{"key":"`+long+`"}`, `{"key":"k`+long+`","value":""}`, `null`, `{"key":"huge","value":"`+strings.Repeat("v", kv.OpCeiling)+`"}`, `{"key64":"/w==","value64":"/g=="}`)
	if got[0].Deleted != 1 || got[0].Revision <= written[0].Revision || got[1].Deleted != 0 || got[2].Value != "of 1" || got[3] != got[2] {
		a.Errorf("a mixed batch gets %+v", got[:4])
	}
	a.expect("POST /v1/batch", batchBody(`{"key":"item0"}`, `{"key64":"/w=="}`), 200, `{"results":[null,{`, `"key64":"/w=="`, `"value64":"/g=="`)
	a.expect("POST /v1/batch", `{}`, 200, `{"results":[],"succeeded":true}`)
}

// invalidBatches has bodies that are refused as a whole, with a part of the reason.
var invalidBatches = map[string]string{
	``:                       "cannot be read",
	`[]`:                     "are objects",
	`{"ops":{}}`:             "are lists",
	`{"ops":[PUT`:            "cannot be read",
	`{"ops":[PUT]} {}`:       "after top-level value",
	`{"ops":[PUT],"OPS":[]}`: "more than once",

	`{"ops":[PUT,{"key":"\ud800","value":""}]}`: "binary data in base64",
	"{\"ops\":[PUT,{\"key\":\"\xff\"}]}":        "binary data in base64",
	`{"then":[PUT]}`:                            "unknown field",

	`{"ops":[PUT,{"key":"a","key":"b"}]}`:                "more than once",
	`{"ops":[PUT,{"key":"a","value":"","delete":true}]}`: "one of",
	`{"ops":[PUT,{"key":"a","value":7}]}`:                `value\" has the wrong type`,
	`{"ops":[PUT,{"key":"a","mod":1}]}`:                  "has no mod",
	`{"ops":[PUT,{"key":"a","table":"t"}]}`:              "has no mod",
	`{"ops":[PUT,{"key":"a","keyspace":"b"}]}`:           "has no mod",
	`{"ops":[PUT,PUT]}`:                                  "names it again",
	`{"ops":[PUT,{"key64":"bmV2ZXI="}]}`:                 "names it again",
	`{"ops":[{"key":"never"},PUT]}`:                      "names it again",
}

const neverPut = `{"key":"never","value":""}`

func (a api) invalidBatches() {
	for body, want := range invalidBatches {
		a.expect("POST /v1/batch", strings.ReplaceAll(body, "PUT", neverPut), 400, want, `"outcome":"not done"`)
	}
	a.expect("POST /v1/batch", batchBody(append(numbered(maxBatchOps, `{"key":"%d"}`), neverPut)...), 400, "more than 1000 operations")
	a.expect("POST /v1/batch", `{"ops":[{"key":`+strings.Repeat("[", 1000), 400, "nested too deeply")
	for _, ttl := range []string{"", "0", "-1", "1s", "9000000001"} {
		a.expect("POST /v1/batch?ttl="+ttl, batchBody(neverPut), 400, "ttl must be")
		a.expect("PUT /v1/keys/never?ttl="+ttl, "", 400, "ttl must be")
	}
	a.expect("GET /v1/keys/never", "", 404)
}

func (a api) longBatches() {
	testenv.FullTier(a.T)
	value := strings.Repeat("v", 1<<20)
	a.expect("POST /v1/batch", batchBody(`{"key":"k","value":"`+strings.Repeat(value, 7)[:maxBatchBody]+`"}`), 413, "split it")
	a.expect("PUT /v1/keys/k", value, 200)
	before, _ := a.g.o.Client.Reads()
	read := 0
	for _, r := range a.batch("", slices.Repeat([]string{`{"key":"k"}`}, 100)...) {
		if r.Value == value {
			read++
		} else if r.Status != 413 || r.Outcome != "not done" {
			a.Fatalf("a key that does not fit gets %.200v", r)
		}
	}
	if after, _ := a.g.o.Client.Reads(); read != maxBatchAnswer/(len(value)+1) || after-before > 80 {
		a.Errorf("the answer has %d MiB, and took %d reads", read, after-before)
	}
	testcluster.Until(a, "the answer is released", func() bool { return a.g.ports.budget.used.Load() < 1<<20 })
}

// restrict gives a keyspace or a table the users ann and bob. Each may use the keys that begin
// with their name, and read those that begin with "public".
func restrict(t *testing.T, s store) {
	secret, err := client.NewSecret(t.Context(), "secret")
	must(t, err)
	ops := []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: secret}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}}
	for _, name := range []string{"ann", "bob"} {
		ops = append(ops, kv.Access{Do: kv.UserAdd, User: name, Secret: secret}, kv.Access{Do: kv.RoleAdd, Role: name}, kv.Access{Do: kv.UserGrant, User: name, Role: name},
			kv.Access{Do: kv.RoleGrant, Role: name, Permission: kv.Permission{Interval: kv.Prefix([]byte(name)), Read: true, Write: true}},
			kv.Access{Do: kv.RoleGrant, Role: name, Permission: kv.Permission{Interval: kv.Prefix([]byte("public")), Read: true}})
	}
	for _, op := range append(ops, kv.Access{Do: kv.AccessEnable}) {
		_, err := s.Execute(t.Context(), op)
		must(t, err)
	}
}

// checkRights needs the users of restrict.
func checkRights(root, ann, bob api) {
	root.succeed("", `{"key":"public","value":"p"}`, `{"key":"bob0","value":"b"}`)
	got := ann.statuses([]int{0, 403, 0, 403, 403, 0}, "?ttl=600",
		`{"key":"public"}`, `{"key":"bob0"}`, `{"key":"ann0"}`, `{"key":"public1","value":""}`, `{"key":"bob1","delete":true}`, `{"key":"ann1","value":"a"}`)
	if got[0].Value != "p" || got[1].Value != "" {
		ann.Errorf("the reads get %+v", got[:2])
	}
	bob.expect("PUT /v1/keys/bob1?ttl=600", "", 200)
	ann.expect("PUT /v1/keys/bob1?ttl=600", "", 403)
	ann.expect("PUT /v1/keys/ann2?ttl=600", "", 200)
	ann.with("If-None-Match", "*").expect("GET /v1/keys/bob0", "", 403)
	ann.with("If-Match", `"other"`).expect("PUT /v1/keys/bob0", "", 403)
	got = root.succeed("", `{"key":"ann1"}`, `{"key":"ann2"}`, `{"key":"bob1"}`, `{"key":"public1"}`)
	if got[0].Lease != got[1].Lease || got[0].Lease == got[2].Lease || got[3].Key != "" {
		root.Errorf("the keys are %+v", got)
	}
}

func (a api) rights() {
	restrict(a.T, a.g.o.Client)
	root, ann := a.as(kv.Root), a.as("ann")
	checkRights(root, ann, a.as("bob"))

	checkReplacedLease(ann, a.as("bob"))

	// The open lease of ann now has keys that she may not write.
	root.expect("POST /v3/auth/role/grant", `{"name":"ann","perm":{"permType":"READWRITE","key":"eA=="}}`, 200)
	root.expect("POST /v3/auth/role/revoke", `{"role":"ann","key":"YW5u","range_end":"YW5v"}`, 200)
	ann.expect("PUT /v1/keys/x?ttl=600", "", 200)

	testcluster.Until(a, "the gateway knows of the users", func() bool { _, enabled := a.g.quorum.lastKnown(); return enabled })
	a.expect("POST /v1/batch", batchBody(`{"key":"public"}`), 400, kv.CodeNoUser.Error())
	a.with("Authorization", "expired").expect("POST /v1/batch", batchBody(`{"key":"public"}`), 401)
}

func TestBatchHasTheRightsOfItsUserInATable(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.Genesis(1), node.Options{})
	o := cluster.Options
	o.Key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	cluster.Submit(testcluster.Admin(t, cluster.Options), &directory.PutClient{Client: directory.Client{
		Key: auth.NewSigner(o.Key).Public(), Name: "gateway", Rights: directory.Write | directory.Admin | directory.Delegate}})
	c := testcluster.Connect(t, o)
	testcluster.Await(t, func() error { _, _, err := c.Get(t.Context(), []byte("k")); return err })
	table, err := c.CreateTable(t.Context(), "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	must(t, err)
	restrict(t, table)
	restrict(t, c)
	a := serveAPI(t, c)
	root, ann, bob := a.as(kv.Root), a.as("ann"), a.as("bob")
	a.table, root.table, ann.table, bob.table = "t", "t", "t", "t"
	checkRights(root, ann, bob)
	a.expect("POST /v1/batch", batchBody(`{"key":"public"}`), 400, kv.CodeNoUser.Error())
}

// One gateway writes throughout a split. The others first hear of it in the middle of a batch.
func TestBatchesSurviveASplit(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	params, genesis := message.Defaults(), testcluster.Genesis(4)
	params.Quiet = 10
	genesis.Params = files.NewGenesisParams(params)
	genesis.Settings = map[string]string{"rebalance": "on", directory.ShardBytesName: "256KiB"}
	cluster := testcluster.Start(t, genesis, node.Options{})
	table, err := testcluster.Connect(t, cluster.Options).CreateTable(t.Context(), "t", client.TableOptions{})
	must(t, err)
	serve := func() api {
		a := serveAPI(t, testcluster.Connect(t, cluster.Options))
		a.table = "t"
		return a
	}
	const keys = 50
	busy, reader, writer := serve(), serve(), serve()
	puts, reads := numbered(keys, `{"key":"k%d","value":"%[1]d"}`), numbered(keys, `{"key":"k%d"}`)
	version := int64(0)
	round := func(writer, reader api) {
		t.Helper()
		version++
		written := writer.succeed("?ttl=3600", puts...)
		for i, r := range reader.succeed("", reads...) {
			if r.Version != version || r.Mod != written[i].Revision || r.Value != fmt.Sprint(i) || r.Lease == "" {
				t.Fatalf("after %d writes, key %d is %+v", version, i, r)
			}
		}
	}
	round(writer, reader)
	busy.succeed("?ttl=3600", numbered(20, `{"key":"ballast%d","value":"`+strings.Repeat("b", 16<<10)+`"}`)...)
	testcluster.Until(t, "the shard splits", func() bool {
		round(busy, busy)
		shards, err := table.Shards(t.Context())
		must(t, err)
		return len(shards) > 1
	})
	round(writer, reader)
	round(busy, writer)
	for _, r := range reader.succeed("", numbered(20, `{"key":"ballast%d"}`)...) {
		route, err := table.Route(kv.Key([]byte(r.Key)))
		must(t, err)
		result, err := route.Execute(t.Context(), kv.TimeToLive{ID: r.leaseID(t)})
		if must(t, err); result.Reply.(kv.LeaseReply).TTL != 3660 {
			t.Errorf("after the split, %s has the lease %+v", r.Key, result.Reply)
		}
	}
}

func TestBatchWithoutAQuorumReportsEachOutcome(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	cluster := testcluster.Start(t, testcluster.Genesis(4), node.Options{})
	o := cluster.Options
	o.Timeout = time.Second
	a := serveAPI(t, testcluster.Connect(t, o))
	testcluster.Until(t, "a write", func() bool { return a.batch("", `{"key":"a","value":""}`)[0].Error == "" })
	cluster.Stop(2, 3)
	got := a.batch("?ttl=60", `{"key":"a","value":""}`, `{"key":"b"}`, `{"key":"c"}`)
	for _, r := range got {
		if r.Status != http.StatusServiceUnavailable || r.Outcome != "not done" {
			t.Errorf("the results are %+v", got)
		}
	}
}

func TestALateBatchReadsNoMoreKeys(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	read := func() []kv.KV {
		t.Error("a key is read")
		return nil
	}
	if err := (&batchReader{held: memory.NewHold(ctx)}).admit(ctx, read); !errors.Is(err, errBatchLate) {
		t.Errorf("the keys get the error %v", err)
	}
}

// FuzzBatch compares what decodeBatch accepts with the reading of package json.
func FuzzBatch(f *testing.F) {
	f.Add(batchBody(`{"key":"a"}`, `{"key":"a"}`, `{"key64":"/w==","value64":"/g=="}`, `{"key":"b","delete":true}`, `{"KEY":"c","value":""}`, `null`))
	for body := range invalidBatches {
		f.Add(strings.ReplaceAll(body, "PUT", neverPut))
	}
	f.Fuzz(func(t *testing.T, body string) {
		allocs.Decoder(t, allocs.Limit{PerByte: 256, Fixed: allocs.Text.Fixed}, body, func(body string) { _, _ = decodeBatch(strings.NewReader(body)) })
		items, err := decodeBatch(strings.NewReader(body))
		if err != nil {
			return
		}
		var want struct{ Ops []v1Op }
		if err := json.Unmarshal([]byte(body), &want); err != nil || len(want.Ops) != len(items) || len(items) > maxBatchOps {
			t.Fatalf("%d operations, want %d: %v", len(items), len(want.Ops), err)
		}
		for i, item := range items {
			op, err := want.Ops[i].op()
			if must(t, err); !slices.Equal(op.Encode(), item.op.Encode()) {
				t.Fatalf("operation %d is %+v, want %+v", i, item.op, op)
			}
			if slices.ContainsFunc(items[:i], func(o *batchItem) bool { return slices.Equal(o.key, item.key) && (!o.reads() || !item.reads()) }) {
				t.Fatalf("%q is changed and named again", item.key)
			}
		}
	})
}
