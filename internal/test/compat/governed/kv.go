package governed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/storage"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

var all = kv.Range{Interval: w.Everything}

func leased(key string, id int64) kv.Put { return kv.Put{Key: []byte(key), Lease: id} }

// many records requests of count operations in all.
func (g *replicas) many(name string, count int, op func(i int) kv.Op) {
	var ops [][]byte
	for i := range count {
		ops = append(ops, op(i).Encode())
	}
	g.sendAll(name, ops)
}

func (g *replicas) fill(count, size int) {
	g.many("fill", count, func(i int) kv.Op { return w.Put(fmt.Sprint("key", i), strings.Repeat("v", size)) })
}

func limits(t *w.Transcript) {
	c := start(t, 1, 1)
	gets := func(n int) kv.Txn { return kv.Txn{Then: slices.Repeat([]kv.Op{w.Get("a")}, n)} }
	c.Do("defaults", kv.GetLimits{}, kv.Txn{Then: []kv.Op{gets(128), gets(128)}})
	c.set("max-txn-ops", "4")
	c.set("max-request-bytes", "1KiB")
	c.Do("lowered", kv.GetLimits{}, gets(4), gets(5), w.Put("a", strings.Repeat("v", 1000)), w.Put("a", strings.Repeat("v", 1024)))
	c.set("max-request-bytes", "3200KiB")
	c.Do("raised", w.Put("a", strings.Repeat("v", 3<<20)))
}

func quota(t *w.Transcript) {
	c := start(t, 1, 1)
	c.set("keyspace-quota", "4KiB")
	value := strings.Repeat("v", 1500)
	c.Do("larger than the quota", w.Put("a", strings.Repeat("v", 5000)))
	c.Do("up to the quota", kv.Grant{ID: 1, TTL: 60}, w.Put("a", value), w.Put("b", value), w.Put("c", value), w.Put("d", value))
	remove := kv.DeleteRange{Interval: kv.Prefix([]byte("a"))}
	c.Do("at the quota", w.Put("a", ""), w.Get("a"), kv.Grant{ID: 2, TTL: 60}, kv.KeepAlive{ID: 1}, kv.Revoke{ID: 1},
		kv.Txn{Then: []kv.Op{remove, w.Put("e", "")}}, kv.Txn{Then: []kv.Op{remove}, Else: []kv.Op{w.Put("e", "")}}, kv.Txn{Then: []kv.Op{remove}},
		kv.Access{Do: kv.UserAdd, User: "ann"}, kv.Access{Do: kv.UserDelete, User: "ann"}, kv.Access{Do: kv.AccessDisable}, kv.Replay{Revision: 50})
	c.control("list", w.Caller, &control.ListKeyspaces{})
	c.Do("free space", kv.DeleteRange{Interval: w.Everything}, w.Put("a", ""), kv.Compact{Revision: 6}, kv.Sweep{}, kv.Sweep{Defragment: true}, w.Put("a", ""))
	c.Use(w.Caller, "other")
	c.Do("another keyspace", w.Put("a", value))
}

func rights(t *w.Transcript) {
	c := start(t, 1, 1)
	reader, tenant, gateway, token := w.Signer(110), w.Signer(111), w.Signer(112), w.Signer(113)
	c.run("add client", &directory.PutClient{Client: directory.Client{Key: reader.Public(), Name: "reader"}},
		&directory.PutClient{Client: directory.Client{Key: tenant.Public(), Name: "tenant", Rights: directory.Write, Keyspaces: []string{"app/*"}}},
		&directory.PutClient{Client: directory.Client{Key: gateway.Public(), Name: "gateway", Rights: directory.Write | directory.Delegate}})
	c.Do("put", w.Put("a", "1"))
	c.Use(reader, "default")
	c.Do("reader", w.Get("a"), w.Put("a", "2"), kv.Txn{Then: []kv.Op{w.Get("a")}}, kv.Compact{Revision: 2}, kv.Grant{ID: 1, TTL: 9}, kv.Sweep{})
	for _, keyspace := range []string{"default", "app", "app/one"} {
		c.Use(tenant, keyspace)
		c.Do("tenant in "+keyspace, w.Put("a", "1"))
	}
	c.control("tenant lists", tenant, &control.ListKeyspaces{})
	c.run("revoke", &directory.RevokeClient{Key: tenant.Public(), Name: "tenant"})
	c.Do("revoked", w.Get("a"))

	root := func(op kv.Op) kv.As { return kv.As{User: kv.Root, Op: op} }
	delegated := kv.As{User: kv.Root, Salt: kv.DelegatedSalt(), Op: w.Get("a")}
	login, tokenLogin := kv.Access{Do: kv.Login, User: kv.Root}, kv.TokenLogin{Key: token.Public()}
	copy(login.Signature[:], w.Stranger.Sign(kv.LoginStatement([]byte("default"), gateway.Public(), kv.Root)))
	copy(tokenLogin.Signature[:], token.Sign(kv.LoginStatement([]byte("default"), w.Caller.Public(), "")))
	share := root(kv.ShareLogin{Key: token.Public()})
	c.Use(gateway, "default")
	c.Do("gateway", share, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: w.Stranger.Public()}}, kv.Access{Do: kv.RoleAdd, Role: kv.Root},
		kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable}, delegated, root(w.Get("a")), share, login, share, share)
	c.Use(w.Caller, "default")
	c.Do("token", delegated, root(w.Get("a")), kv.GetLimits{}, kv.TokenLogin{Key: token.Public()}, tokenLogin, root(w.Get("a")))
	c.wait(300_000)
	c.Do("expired token", tokenLogin)
}

// largeDeletes removes more keys than one slot does, so the rest is deleted in the background.
func largeDeletes(t *w.Transcript) {
	c := start(t, 1, 1)
	c.fill(3000, 1)
	c.Do("grant", kv.Grant{ID: 1, TTL: 60})
	c.many("attach", 3000, func(i int) kv.Op { return leased(fmt.Sprint("held", i), 1) })
	c.Do("read", kv.LeaseKeys{ID: 1, From: []byte("held998")}, kv.LeaseKeys{ID: 2}, kv.TimeToLive{ID: 1, Keys: true},
		kv.KeyChanges{Changes: kv.Changes{From: kv.Position{Revision: 2}, To: 3000}, Keys: kv.Prefix([]byte("key77"))})
	count := kv.Range{Interval: w.Everything, CountOnly: true}
	c.Send("delete and write", kv.DeleteRange{Interval: kv.Prefix([]byte("key"))}.Encode(), w.Put("key999", "again").Encode(), count.Encode())
	c.Send("revoke and reuse", kv.Revoke{ID: 1}.Encode(), kv.Grant{ID: 1, TTL: 60}.Encode(), count.Encode())
	c.Do("compact", kv.Changes{From: kv.Position{Revision: 6002}, To: 6003, PrevKV: true}, kv.Compact{Revision: 6004}, kv.Sweep{})
	c.wait(5000)
	c.Do("swept", kv.Sweep{Defragment: true}, all)
}

// outages includes a second outage while extensions from the first are still owed.
func outages(t *w.Transcript) {
	c := start(t, 1, 1)
	ttls := []int64{3, 10, 30, 100, 600}
	for _, ttl := range ttls {
		c.Do("grant", kv.Grant{ID: ttl, TTL: ttl}, leased(fmt.Sprint(ttl), ttl))
	}
	c.Do("without keys", kv.Grant{ID: 1, TTL: 5})
	for _, millis := range []int64{1000, 20_000, 1000, 3999, 1000, 5000, 5001, 60_000, 2000, 30_000, 1000, 100_000, 700_000} {
		c.wait(millis)
		c.many("time to live", len(ttls), func(i int) kv.Op { return kv.TimeToLive{ID: ttls[i]} })
		c.Do("alive", kv.KeepAlive{ID: 10}, all)
	}
	c.wait(600_000)
	c.wait(-600_000)
	c.Do("after the clocks were ahead", kv.Grant{ID: 2, TTL: 2}, leased("late", 2))
	c.wait(3000)
	c.Do("after its TTL", kv.TimeToLive{ID: 2}, all)
}

func tasks(t *w.Transcript) {
	c := start(t, 1, 1)
	task := func(kind directory.TaskKind, keyspace string) *directory.RunTask {
		return &directory.RunTask{Kind: kind, Keyspace: []byte(keyspace)}
	}
	c.Do("lock out", kv.Grant{ID: 1, TTL: 5}, leased("a", 1), kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: w.Stranger.Public()}},
		kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable}, all)
	c.run("reset access", task(directory.ResetAccess, "default"), task(directory.ResetAccess, "missing"))
	c.Do("after the reset", all)
	c.fill(5000, 1) // several steps of deletion
	c.run("delete", task(directory.DeleteKeyspace, "default"), task(directory.DeleteKeyspace, "missing"))
	c.control("list", w.Caller, &control.ListKeyspaces{})
	c.Do("after the deletion", all, kv.Range{Interval: w.Everything, Revision: 2}, kv.Leases{}, kv.Access{Do: kv.UserList}, w.Put("a", "new"))
	c.wait(6000)
	c.control("list", w.Caller, &control.ListKeyspaces{})
}

// longDeletion records the roots between the steps of a keyspace's deletion.
func longDeletion(t *w.Transcript) {
	c := start(t, 1, 1)
	c.Do("grant", kv.Grant{ID: 1, TTL: 5}, leased("held", 1))
	c.fill(14_000, 1)
	c.stable = nil
	c.run("delete", &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("default")})
	for _, e := range c.stable {
		c.Note("slot %d had root %x", e.Seq, e.Digest[:12])
	}
	c.Do("after the deletion", all)
}

// sessionsAhead fills a client's session records, some of them while the clocks are ahead.
func sessionsAhead(t *w.Transcript) {
	c := start(t, 1, 1)
	open := func(count int) {
		for range count {
			t.Wall++
			c.NewSession(0)
			c.Post(w.Put("a", "1").Encode())
			c.Reply()
		}
		c.Note("%d sessions", count)
	}
	c.wait(600_000)
	c.Do("ahead", w.Put("a", "1"))
	oldest := c.Client
	open(100)
	c.wait(-600_000)
	open(160)
	c.Client = oldest
	c.Do("unused for longest", w.Put("a", "2"))
}

// countedRows counts the reads of a machine under protocol 2.
type countedRows struct {
	machine.Rows
	gets, scans int
}

func (*countedRows) Protocol() int { return 2 }

func (r *countedRows) Get(key []byte) ([]byte, bool) {
	r.gets++
	return r.Rows.Get(key)
}

func (r *countedRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.scans++
	r.Rows.Scan(lo, hi, yield)
}

// leaseReads pins how often lease operations read. Even a read that finds nothing adds to the
// cost of a batch, which decides whether its later requests execute in that slot.
func leaseReads(t *w.Transcript) {
	c, rows := start(t, 1, 1), storage.NewMemRows()
	call := machine.Call{Protocol: 2, Time: t.Wall}
	for _, millis := range []int64{1000, 20_000} { // the second is an outage
		for _, op := range []kv.Op{kv.Grant{ID: 1, TTL: 10}, leased("a", 1), kv.KeepAlive{ID: 1}, kv.TimeToLive{ID: 1}, kv.Leases{}, all, kv.Revoke{ID: 1}} {
			counted := &countedRows{Rows: rows}
			call.Seq, call.Time, call.Op = call.Seq+1, call.Time+millis, op.Encode()
			kv.Machine{}.Execute(counted, call)
			c.Note("%T after %d ms: %d gets, %d scans", op, millis, counted.gets, counted.scans)
		}
	}
}
