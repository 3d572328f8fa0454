package live

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/auditlog"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const (
	secret     = "hunter2"
	hostileKey = "a\nb\x1b[2J\u009b\u202e"
	escapedKey = `"key":"a\\nb\\u001b\[2J\\u009b\\u202e"`
)

// logs are those of four nodes.
type logs struct {
	t   *testing.T
	dir string
}

func (l logs) path(id int) string { return filepath.Join(l.dir, fmt.Sprint(id, ".log")) }

// text includes the rotated files.
func (l logs) text(ids ...int) (all string) {
	for _, id := range ids {
		for _, suffix := range []string{".1", ""} {
			text, _ := os.ReadFile(l.path(id) + suffix) // it may not exist yet
			all += string(text)
		}
	}
	return all
}

// await waits until one of the nodes has a matching line.
func (l logs) await(pattern string, ids ...int) {
	l.t.Helper()
	wanted := regexp.MustCompile(pattern)
	testcluster.Await(l.t, func() error {
		if text := l.text(ids...); !wanted.MatchString(text) {
			return fmt.Errorf("no line matches %s:\n%s", pattern, text[max(0, len(text)-16<<10):])
		}
		return nil
	})
}

func (l logs) compare() {
	var copies []*auditlog.Copy
	for id := range 4 {
		text := l.text(id)
		if found := regexp.MustCompile(fmt.Sprintf(`[^\n -~]|%s|%[1]x|"kind":"unknown"`, secret)).FindString(text); found != "" {
			l.t.Errorf("the log of node %d contains %q", id, found)
		}
		c, err := auditlog.ReadCopy(l.path(id), strings.NewReader(text))
		check(l.t, err)
		copies = append(copies, c)
	}
	equal, err := auditlog.Compare(copies...)
	if l.t.Logf("%d pairs of lines are equal", equal); err != nil || equal == 0 {
		l.t.Fatal(err)
	}
}

var expected = []string{
	`"slot":\d+,"n":\d+,"client":"\w{64}","keyspace":"default","kind":"put",` + escapedKey + `,"outcome":"ok","revision":2}`,
	`"kind":"put","key_hex":"ff","lease":"0+7"`,
	`"keyspace":"default","kind":"lease-expire","lease":"0+7"`,
	`"keyspace":"other","kind":"txn-prepare","txn":"\w{64}".*"key":"part"`,
	`"keyspace":"other","kind":"txn-decide","txn":"\w{64}","branch":"then","outcome":"committed"`,
	`"keyspace":"shop/tables/t/[^"]+","kind":"put","key":"row"`,
	`"kind":"get","key":"plain-read","outcome":"ok"`,
	`"verified":true,"kind":"get","key":"proven-read","outcome":"ok"`,
	`"kind":"watch","key":"part"`,
	`"kind":"user-grant","target":"root","role":"root"`,
	`"user":"root","kind":"login","single_use":true,"outcome":"ok"`,
	`"user":"root","kind":"login-check","outcome":"login-failed"`,
	`"user":"victim","kind":"login-check","outcome":"login-failed"`,
	`"claimed_user":"victim","kind":"logout","outcome":"ok"`,
	`"kind":"put","key":"anonymous","outcome":"no-user"`,
	`"kind":"get","key":"anonymous","outcome":"no-user"`,
	`"verified":true,"kind":"get","key":"anonymous","outcome":"no-user"`,
	`"command":"Delete keyspace \\"other\\".*"outcome":"ok".*"operator"`,
	`"keyspace":"other","kind":"keyspace-delete"`,
	`"kind":"connect","address":"127[^"]+","outcome":"client-denied"`,
}

func TestOperationsOfEveryKind(t *testing.T) {
	t.Parallel()
	l, cluster := logs{t, t.TempDir()}, testcluster.Create(t, testcluster.Genesis(4))
	for id := range 4 {
		cluster.Start(id, node.Options{AuditLog: l.path(id), AuditReads: true})
	}
	c, admin := testcluster.Connect(t, cluster.Options), testcluster.Admin(t, cluster.Options)
	useData(t, c)
	useAccessRules(t, c)
	impersonate(t, c)
	cluster.Submit(admin, &directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("other")})
	stranger, err := transport.NewIdentity(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	check(t, err)
	defer transport.Dial(transport.DialOptions{Address: cluster.Genesis.Nodes[0].Address, Want: c.Config().Members[0], Identity: stranger, Inbox: transport.NewInbox(0)}).Close()
	for _, pattern := range expected {
		l.await(pattern, 0, 1, 2, 3)
	}
	s, err := admin.Directory(t.Context())
	check(t, err)
	if got := health.AskAudits(t.Context(), admin, s, health.AskVitals(t.Context(), admin, s, time.Minute), time.Minute); !got[0].Enabled || !got[3].Reads {
		t.Errorf("the nodes report %+v", got)
	}
	cluster.StopAll()
	l.compare()
	if line := regexp.MustCompile(`"user":"victim".*"outcome":"ok"`).FindString(l.text(0, 1, 2, 3)); line != "" {
		t.Errorf("a user who has never logged in has the line %s", line)
	}
}

// impersonate does what succeeds in the name of a user without the password, and tries the empty one.
func impersonate(t *testing.T, c *client.Client) {
	const victim = "victim"
	ctx := t.Context()
	_, err := c.As(kv.Root).Execute(ctx, kv.Access{Do: kv.UserAdd, User: victim, Secret: kv.Secret{Key: c.Config().Members[0]}})
	check(t, err)
	for _, op := range []kv.Op{kv.Access{Do: kv.LoginSalt, User: victim}, kv.Access{Do: kv.Logout, User: victim}, kv.Access{Do: kv.AccessStatus}, kv.GetLimits{}, kv.GetShard{}} {
		_, err := c.AsLogin(victim, kv.DelegatedSalt()).Execute(ctx, op)
		check(t, err)
	}
	if _, err := c.Login(ctx, victim, ""); !errors.Is(err, kv.CodeLoginFailed) {
		t.Fatal("the empty password:", err)
	}
}

func put(key string) kv.Put { return kv.Put{Key: []byte(key), Value: []byte(secret)} }

func useData(t *testing.T, c *client.Client) {
	ctx := t.Context()
	for _, op := range []kv.Op{put(hostileKey), kv.Range{Interval: kv.Key([]byte("plain-read"))}, kv.Grant{ID: 7, TTL: 2}} {
		_, err := c.Execute(ctx, op)
		check(t, err)
	}
	if _, _, err := c.Put(ctx, kv.Put{Key: []byte{0xff}, Lease: 7}); !errors.Is(err, kv.CodeLeaseNotFound) {
		check(t, err)
	}
	part := kv.Txn{Then: []kv.Op{put("part")}}
	_, err := c.Transact(ctx, c.Part(part), c.Keyspace("other").Part(part))
	check(t, err)
	table, err := c.Keyspace("shop").CreateTable(ctx, "t", client.TableOptions{})
	check(t, err)
	_, _, err = table.Put(ctx, put("row"))
	check(t, err)
	testcluster.Await(t, func() error {
		_, _, _, err := c.GetVerified(ctx, []byte("proven-read"), client.VerifyOptions{ProofOnly: true})
		return err
	})
	for _, err := range c.Watch(ctx, kv.Key([]byte("part")), client.WatchOptions{From: 1}) {
		check(t, err)
		break
	}
}

func useAccessRules(t *testing.T, c *client.Client) {
	ctx := t.Context()
	password, err := client.NewSecret(ctx, secret)
	check(t, err)
	for _, op := range []kv.Access{{Do: kv.UserAdd, User: kv.Root, Secret: password}, {Do: kv.UserGrant, User: kv.Root, Role: kv.Root}, {Do: kv.AccessEnable}} {
		_, err := c.Execute(ctx, op)
		check(t, err)
	}
	_, err = c.Login(ctx, kv.Root, secret)
	check(t, err)
	_, errLogin := c.Login(ctx, kv.Root, secret+"?")
	_, _, errPut := c.Put(ctx, put("anonymous"))
	_, _, errGet := c.Get(ctx, []byte("anonymous"))
	if errLogin == nil || errPut == nil || errGet == nil {
		t.Fatal("not all were refused:", errLogin, errPut, errGet)
	}
	testcluster.Until(t, "a refused proof", func() bool {
		_, _, _, err := c.GetVerified(ctx, []byte("anonymous"), client.VerifyOptions{ProofOnly: true})
		return errors.Is(err, kv.CodeNoUser)
	})
}
