package governed

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

// fourSessions gives a key room for four sessions in a keyspace, and for 32 KiB of their results.
func fourSessions(o *host.Options) { o.Sessions.Bytes = 64 << 10 }

// manySessions opens sessions beyond a key's budget, while the others are in use and once they are idle.
func manySessions(t *w.Transcript) {
	c := startWith(t, 1, 1, fourSessions)
	var opened []w.Client
	for i := range 4 {
		c.in("default", "within the budget", w.Put("a", fmt.Sprint(i)))
		opened = append(opened, c.Client)
		c.wait(1)
	}
	limits := host.DefaultSessions()
	c.Note("the default limits are %d ms, %d numbers and %d cached bytes", limits.Expiry, limits.Window, limits.Cached)
	for _, millis := range []int64{0, 59_996, 999, 1} {
		c.wait(millis)
		c.in("default", "beyond it", w.Put("b", ""))
	}
	c.in("other", "in another keyspace", w.Put("b", ""))
	for i, session := range opened {
		c.Client = session
		c.Repeat("repeated", w.Put("a", fmt.Sprint(i)))
	}
}

// sessionResults has the results of a key's sessions exceed its budget.
func sessionResults(t *w.Transcript) {
	c := startWith(t, 1, 1, fourSessions)
	c.Do("fill", w.Put("a", strings.Repeat("v", 20<<10)))
	var opened []w.Client
	for range 3 {
		c.wait(1)
		c.in("default", "a long result", w.Get("a"))
		opened = append(opened, c.Client)
	}
	for _, session := range opened {
		c.Client = session
		c.Repeat("repeated", w.Get("a"))
	}
}

// admissionReports changes no replicated state. It pins the messages, and that tools may send them.
func admissionReports(t *w.Transcript) {
	c := start(t, 1, 1)
	c.control("version", w.Caller, &control.Version{})
	c.Note("tools ask: %t", protocol.Has(c.directory().Protocol(), protocol.AdmissionReports))
	c.noteMessages(&control.GetAdmission{}, &control.Admission{}, &control.Admission{Connections: 1, MaxConnections: 2, Waiting: 3,
		Reached: []string{control.ConnectionLimit, control.HandshakeLimit, control.CPULimit}})
}

// clientKeys returns a command for so many keys, whose names are numbered from first.
func clientKeys(first, count int, keyspaces ...string) *directory.PutClients {
	x := &directory.PutClients{Rights: directory.Write, Keyspaces: keyspaces}
	for i := range count {
		name := fmt.Sprint("host-", first+i)
		x.Keys = append(x.Keys, directory.NamedKey{Key: sha256.Sum256([]byte(name)), Name: name})
	}
	return x
}

func manyClients(t *w.Transcript) {
	c := start(t, 1, 2)
	with := func(second directory.NamedKey) *directory.PutClients {
		x := clientKeys(9, 1, "app/*")
		x.Keys = append(x.Keys, second)
		return x
	}
	app := w.Signer(110)
	c.run("refused", with(clientKeys(9, 1).Keys[0]), with(directory.NamedKey{Key: w.Node(0).Key, Name: "node"}),
		with(directory.NamedKey{Key: app.Public(), Name: "caller"}), clientKeys(0, 4200, strings.Repeat("k", 250)))
	c.run("two keys", with(directory.NamedKey{Key: app.Public(), Name: "app"}))
	for _, keyspace := range []string{"app/a", "other"} {
		c.Use(app, keyspace)
		c.Do("in "+keyspace, w.Put("a", "1"))
	}
	c.run("more than 4,096", clientKeys(0, 4096))
	c.relay()
	c.groups[1].Note("%d clients", len(c.groups[1].state().Policy.Clients))
}
