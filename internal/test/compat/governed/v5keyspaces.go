package governed

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/kv"
)

// shortOutages has two leases end during an outage. One is renewed in the grace period, and the other expires after it.
func shortOutages(t *w.Transcript) {
	c := start(t, 1, 1)
	c.in("default", "grant", kv.Grant{ID: 1, TTL: 5}, leased("renewed", 1), kv.Grant{ID: 2, TTL: 5}, leased("left", 2))
	for _, millis := range []int64{1000, 1000, 3400} {
		c.wait(millis)
	}
	c.in("default", "after the outage", all, kv.KeepAlive{ID: 1}, kv.TimeToLive{ID: 2})
	for _, millis := range []int64{1699, 1} {
		c.wait(millis)
		c.in("default", "the grace period ends", all)
	}
	for range 6 {
		c.wait(2500)
		c.in("default", "outages in a row", all)
	}
}

// duePasses has leases expire in more keyspaces than one slot serves.
func duePasses(t *w.Transcript) {
	c := start(t, 1, 1)
	for i := range 70 {
		c.Use(w.Caller, fmt.Sprint("leases", i))
		c.Post(kv.Grant{ID: 1, TTL: 2}.Encode(), leased("held", 1).Encode())
		c.Reply()
	}
	c.Note("granted")
	for _, millis := range []int64{1000, 250, 250, 250, 250, 2000} {
		c.wait(millis)
	}
	c.in("leases69", "expired", all)
}

// challenge asks for one in the keyspace "default".
func (c *cluster) challenge() [16]byte {
	reply, _ := c.in("default", "challenge", kv.LoginChallenge{}).Reply.(kv.AccessReply)
	return reply.Salt
}

// signLogin completes a login to the keyspace "default" of a cluster.
func signLogin(op kv.SingleUseLogin, by auth.Signer, cluster wire.Digest) kv.SingleUseLogin {
	copy(op.Signature[:], by.Sign(op.Statement(cluster, []byte("default"), w.Caller.Public())))
	return op
}

// freshLogin is a login of root with a new challenge. It is valid after protect.
func (c *cluster) freshLogin() kv.SingleUseLogin {
	return signLogin(kv.SingleUseLogin{User: kv.Root, Challenge: c.challenge()}, w.Stranger, c.Config.Cluster)
}

func singleUseLogins(t *w.Transcript) {
	c := start(t, 1, 1)
	read := kv.As{User: kv.Root, Op: all}
	c.protect()
	test := kv.SingleUseLogin{User: kv.Root}
	c.in("default", "test the right and a wrong password", signLogin(test, w.Stranger, c.Config.Cluster), signLogin(test, second, c.Config.Cluster))
	login := c.freshLogin()
	c.in("default", "signed for another cluster", signLogin(login, w.Stranger, wire.Digest{2}))
	c.in("default", "log in, and replay that", login, login)

	inTime, late := c.freshLogin(), c.freshLogin()
	c.wait(59_999)
	c.in("default", "in time", inTime)
	c.wait(1)
	c.in("default", "too late", late)
	displaced, kept := c.freshLogin(), c.freshLogin()
	c.many("more challenges", 255, func(int) kv.Op { return kv.LoginChallenge{} })
	c.in("default", "displaced, and the oldest that is kept", displaced, kept)

	for _, value := range []string{"maybe", "off", "on"} {
		c.set(directory.LegacyLoginsName, value)
		c.in("default", "the earlier login, and a legacy one", read, rootLogin())
		c.in("default", "a new one", c.freshLogin(), read)
	}
}

// authPeriods disables authentication, which ends tokens and the salts of earlier logins.
func authPeriods(t *w.Transcript) {
	c := start(t, 1, 1)
	asRoot := func(op kv.Op) kv.Op { return kv.As{User: kv.Root, Op: op} }
	useToken := func(name string, token auth.Signer) {
		c.in("default", name, signLogin(kv.SingleUseLogin{Token: token.Public(), Challenge: c.challenge()}, token, c.Config.Cluster))
	}
	c.protect()
	for _, token := range []auth.Signer{w.Signer(110), w.Signer(111)} {
		reply, _ := c.in("default", "log in", c.freshLogin()).Reply.(kv.AccessReply)
		read := kv.As{User: kv.Root, Salt: reply.Salt, Op: all}
		c.in("default", "use the salt, and share the login", read, asRoot(kv.ShareLogin{Key: token.Public()}))
		useToken("the token", token)
		c.in("default", "disable and enable", asRoot(kv.Access{Do: kv.AccessDisable}), kv.Access{Do: kv.AccessEnable})
		c.in("default", "the old salt after a new login", c.freshLogin(), read)
		useToken("the old token", token)
	}
}
