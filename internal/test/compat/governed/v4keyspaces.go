package governed

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// stagedRestores ends a restore in each way. Only the last one replaces its target.
func stagedRestores(t *w.Transcript) {
	c := start(t, 1, 1)
	saved := c.saveSource()
	upload := func(premise directory.RestorePremise, pages int) {
		c.run("approve", &directory.StageRestore{RestoreKeyspaces: *saved.command(), Premise: premise, Keyspaces: []directory.ShardKey{directory.KeyOf(saved.target)}})
		steps := []control.Restore{{Step: control.RestoreBegin, Link: saved.plan[0].Digest, Proof: saved.plan.Prove(0)},
			{Step: control.RestoreLoad, Link: saved.link, Page: saved.first}, {Step: control.RestoreLoad, Page: saved.last}}
		for _, step := range steps[:1+pages] {
			step.Keyspace, step.ID = saved.target, c.directory().Head.LastCommand
			c.restoreStep("by a client", w.Caller, &control.Stage{Restore: step})
			c.restoreStep("upload", w.Operator, &control.Stage{Restore: step})
		}
		c.in("default", "meanwhile", w.Put("c", "served"))
	}
	steer := func(action directory.RestoreAction, waits ...int64) {
		c.control(fmt.Sprint("action ", action), w.Operator, &control.SteerRestore{ID: c.directory().Head.LastCommand, Action: action})
		for _, millis := range waits {
			c.wait(millis)
			c.Note("the restore is %v %q", c.directory().Restore.Phase, c.directory().Restore.Reason)
		}
	}
	upload(directory.NoPremise, 2)
	steer(directory.CancelRestore, 0)
	upload(directory.NoPremise, 1)
	steer(directory.RenewRestore, 599_999, 1)
	upload(directory.NoPremise, 1)
	steer(directory.CompleteRestore, 119_999, 1)
	for _, premise := range []directory.RestorePremise{directory.EmptyTarget, directory.SameAccess} {
		upload(premise, 2)
		steer(directory.CompleteRestore, 0)
	}
	upload(directory.NoPremise, 2)
	x := c.begin(setIfAbsent("k"), "default", "b")
	c.in("default", "a lock", x.prepare())
	steer(directory.CompleteRestore, 0)
	c.in("b", "the lock ends", x.prepare())
	steer(directory.CompleteRestore, 1000)
	c.in("default", "restored", all, kv.TimeToLive{ID: 1}, w.Put("d", "new"))
}

// splitLeases divides a lease of one route, and one with keys of many.
func splitLeases(t *w.Transcript) {
	c := start(t, 1, 1)
	header, _ := root(1)
	parent, route := c.onlyShard(1, 1), header.Locate([]byte("ann/")).Bits
	routed := func(op kv.Op) kv.Op { return kv.TableLease{Op: op, Route: route} }
	c.in(parent, "grant", routed(kv.Grant{ID: 1, TTL: 60}), routed(kv.Grant{ID: 2, TTL: 60}), leased("ann/1", 1))
	c.many("attach", 8, func(i int) kv.Op { return leased(fmt.Sprint("route", i, "/"), 2) })
	c.startSplit(parent, 1)
	for _, leaf := range c.leaves(parent) {
		c.in(leaf, "renew", routed(kv.KeepAlive{ID: 1}), routed(kv.KeepAlive{ID: 2}), kv.TableLease{Op: kv.KeepAlive{ID: 2}, Copy: true, Origin: 1})
		c.many("attach to a copy", 4, func(i int) kv.Op { return kv.InShard{Op: leased(fmt.Sprint("late", i, "/"), 1)} })
		c.in(leaf, "revoke", routed(kv.Revoke{ID: 2}), all, kv.TableLease{Op: kv.Revoke{ID: 2}, Copy: true}, all)
	}
}

// cheapPages empties most of a queue, writes into the deleted stretch, and compacts it.
func cheapPages(t *w.Transcript) {
	c := start(t, 1, 1)
	job := func(i int) string { return fmt.Sprintf("job%03d", i) }
	head := kv.Range{Interval: w.Everything, Limit: 1, NoCount: true}
	c.many("enqueue", 400, func(i int) kv.Op { return w.Put(job(i), "") })
	c.many("dequeue", 200, func(i int) kv.Op { return kv.DeleteRange{Interval: kv.Key([]byte(job(i)))} })
	c.in("default", "head", head, kv.Range{Interval: w.Everything, Limit: 1}, kv.Range{Interval: w.Everything, Limit: 1, NoCount: true, Revision: 450})
	c.in("default", "delete a range", kv.DeleteRange{Interval: kv.Prefix([]byte("job2"))}, head)
	last := c.in("default", "return", w.Put(job(100), "again"), head, w.Put(job(40), "again"), head)
	c.in("default", "compact", kv.Compact{Revision: last.Revision}, kv.Sweep{}, head)
}

// rootLogin is valid in the keyspace "default" after protect.
func rootLogin() kv.Access {
	op := kv.Access{Do: kv.Login, User: kv.Root}
	copy(op.Signature[:], w.Stranger.Sign(kv.LoginStatement([]byte("default"), w.Caller.Public(), kv.Root)))
	return op
}

// protect enables authentication in the keyspace "default", and logs in.
func (g *replicas) protect() {
	g.in("default", "protect", w.Put("a", "1"), kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: kv.Secret{Key: w.Stranger.Public()}},
		kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, kv.Access{Do: kv.AccessEnable}, rootLogin())
}

func loginExpiry(t *w.Transcript) {
	c := start(t, 1, 1)
	read := kv.As{User: kv.Root, Op: all}
	c.protect()
	for _, ttl := range []string{"1ms", "20s", "30s", "0", "20s", "10s"} {
		c.set("login-ttl", ttl)
		c.in("default", "the earlier login", read)
		c.in("default", "a new one", kv.Access{Do: kv.LoginSalt, User: kv.Root}, rootLogin(), read)
	}
	token := kv.TokenLogin{Key: second.Public()}
	copy(token.Signature[:], second.Sign(kv.LoginStatement([]byte("default"), w.Caller.Public(), "")))
	c.in("default", "share it", kv.As{User: kv.Root, Op: kv.ShareLogin{Key: token.Key}})
	for _, millis := range []int64{9999, 1, 10_000} {
		c.wait(millis)
		c.in("default", "later", read, token)
	}
}
